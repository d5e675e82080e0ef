/**
 * Connects CA rotation (lifecycle/src/pki/rotation-controller.ts) to a member's process: its files, its TLS credentials,
 * the routes of its peer port, and its health report.
 */
import { createPublicKey } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { peerCertificateOf } from "@quorate/certificates/machine";
import type { CaReport, UnreadableFile } from "@quorate/health";
import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import { json, text } from "@quorate/host/http/responses";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { ROUTES } from "@quorate/host/peers/routes";
import { keyFingerprintOf } from "@quorate/host/pki/ca-certificates";
import type { OldClientList } from "@quorate/host/pki/rotation-requests";
import type { PortCredentials } from "@quorate/host/tls/credentials";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import { handoverOf } from "@quorate/lifecycle/pki/key-handover";
import { MemberCa } from "@quorate/lifecycle/pki/member-ca";
import { type OldClient, oldClientsOf } from "@quorate/lifecycle/pki/old-clients";
import type { Pins } from "@quorate/lifecycle/pki/rotation-admin";
import { presentedOf } from "@quorate/lifecycle/pki/verdict";
import type { Member } from "@quorate/member";
import { type Clock, type Log, nullOnError, throwIfBroken } from "@quorate/platform";
import type { PeerCall, RouteHandlers } from "../peers/router.ts";
import { jsonRoute } from "./own-key-routes.ts";
import type { RegistryController } from "./registry-controller.ts";

export interface MemberRotationDeps {
  readonly config: BuiltInCaConfig;
  readonly member: Member;
  readonly client: PeerClient;
  readonly registry: RegistryController;
  readonly tls: PortCredentials;
  readonly clock: Clock;
  readonly log: Log;
}

const PEER_TIMEOUT_MS = 5000;
/** How long a removed member delays its exit for each request about the CA key to which no voter responds. */
const CONFIRM_TIMEOUT_MS = 5000;
/** How long a voter that is down delays a removed member's exit. `cluster remove` waits 10 s for the key's deletion. */
const REPORT_TIMEOUT_MS = 3000;

export class MemberRotation extends MemberCa {
  readonly #deps: MemberRotationDeps;
  #isLeaving = false;

  /** Writes nothing before {@link start}. */
  constructor(deps: MemberRotationDeps) {
    const { config, member, client, registry, tls, clock, log } = deps;
    const { files } = registry;
    super(member, registry, fingerprintOf(createPublicKey(files.memberKey())).toString("hex"), {
      installed: () => {
        const outcome = files.renew(config.host, clock, false, config.names);
        if (outcome === "renewed") log.info("issued this member's certificate");
        for (const each of [tls.client, tls.peer]) each.reload();
      },
      fetchKey: async (urls, fingerprint) => {
        const answer = await client.caKey(urls, fingerprint, PEER_TIMEOUT_MS);
        return answer.kind === "answered" ? answer.keyPem : null;
      },
    });
    this.#deps = deps;
  }

  /**
   * Call when this member has been removed. Resolves with true if it should delete its keys: it has applied its removal
   * or a voter says that it was removed a moment ago, and a remaining voter holds the CA key. Never rejects.
   */
  async mayDeleteKeys(hasAppliedRemoval: boolean): Promise<boolean> {
    const { config, log } = this.#deps;
    // This is set before the others are asked, so that two removed voters cannot each rely on the other's key.
    this.#isLeaving = true;
    const own = this.caReport();
    // A key that cannot be seen may be the only copy.
    const mayHaveKey = nullOnError(() => this.#deps.registry.files.hasKey) ?? true;
    // During a rotation, a new voter may hold only the next CA's key.
    if (!mayHaveKey && !Object.values(own.heldKeys ?? {}).includes(true)) return hasAppliedRemoval;
    const [isRemovalCertain, remaining] = await Promise.all([
      hasAppliedRemoval || this.#askVoters("GET"),
      this.#reportsOfVoters(),
    ]);
    const handover = handoverOf(own, remaining);
    if (handover === "incomplete" || (handover === "unknown" && isRemovalCertain)) {
      log.warn(
        "this removed member keeps the CA key, because no remaining voter is known to hold it: if none has the file " +
          "authority/authority.key in its data directory, copy these files into that directory of one voter, and then wipe this disk",
        { files: `${config.directory}/authority*.key` },
      );
    } else if (!isRemovalCertain) log.warn("this member keeps the CA key, because no voter has confirmed its removal");
    return isRemovalCertain && handover === "complete";
  }

  async #reportsOfVoters(): Promise<CaReport[]> {
    const { member, client } = this.#deps;
    const { membership } = member.state;
    const others = membership.voters().filter(({ id }) => id !== member.id);
    const outcomes = await Promise.all(
      others.map((each) => client.report(each, membership.clusterId, REPORT_TIMEOUT_MS)),
    );
    return outcomes.flatMap((each) => (each.kind === "reported" ? (each.report.ca ?? []) : []));
  }

  /**
   * Call when this member has been removed, and has deleted its keys. Resolves when a voter has recorded that, or when
   * none has responded in time. Never rejects.
   */
  async confirmDeletion(): Promise<void> {
    this.controller.stop();
    for (const each of [this.#deps.tls.client, this.#deps.tls.peer]) each.stopWatching();
    if (!(await this.#askVoters("POST")))
      this.#deps.log.warn("no voter has recorded that this member has deleted the CA key");
  }

  /** Calls the route `keyDeleted` of all other voters. Resolves with true as soon as one agrees. */
  #askVoters(method: "GET" | "POST"): Promise<boolean> {
    const { id, clusterId } = this.host;
    const headers = { "X-Server-From": id, "X-Etcd-Cluster-ID": clusterId };
    const request = { method, path: ROUTES.keyDeleted.path, headers, timeoutMs: CONFIRM_TIMEOUT_MS };
    const others = this.host.members().filter((each) => each.id !== id && !each.isLearner);
    const answers = others.map(async ({ peerUrls }) => {
      const answer = await this.#deps.client.http.request(peerUrls, request, ({ status }) =>
        status === 200 ? ({ kind: "answered" } as const) : null,
      );
      if (answer.kind !== "answered") throw new Error(answer.message);
    });
    return Promise.any(answers).then(
      () => true,
      () => false,
    );
  }

  /** Returns its part of the health report. */
  report(): { readonly ca: CaReport } {
    const ca = this.caReport();
    if (!this.#isLeaving) return { ca };
    return { ca: { ...ca, heldKeys: Object.fromEntries(Object.keys(ca.heldKeys ?? {}).map((key) => [key, false])) } };
  }

  /** Tells a CA key that cannot be read from a missing one. {@link report} counts neither as held. */
  unreadableFiles(): UnreadableFile[] {
    const { files } = this.#deps.registry;
    try {
      for (const ca of Object.keys(this.controller.heldKeys())) files.keyOf(ca);
      return [];
    } catch (error) {
      throwIfBroken(error);
      return [{ holds: "ca-key", path: `${files.directory}/authority*.key`, problem: (error as Error).message }];
    }
  }

  /** Returns the handlers of its routes on the peer port. */
  handlers(): RouteHandlers {
    return {
      caKey: (call) => this.#sendKey(call),
      keyDeleted: ({ request, respond }) => {
        const { key } = this.#callerOf(request);
        if (request.method === "GET") {
          const isAwaited = this.controller.awaitsDeletion(headerOf(request.headers, "x-server-from"), key);
          return respond(text(isAwaited ? 200 : 409, ""));
        }
        this.controller.confirmDeletion(key).then(
          () => respond(text(200, "")),
          () => respond(text(503, "")),
        );
      },
      oldClients: ({ respond }) => respond(json(200, JSON.stringify(this.#deps.registry.oldClients()))),
      rotateCa: jsonRoute((request, { audit }) => {
        const [action, ca, user] = [request.action, request.ca, request.user].map((value) =>
          typeof value === "string" ? value : undefined,
        );
        audit?.({ fields: { action, ca, local_user: user }, isRoutine: action === "status" });
        return this.#answer(request);
      }),
    };
  }

  #sendKey({ request, respond }: PeerCall): void {
    const ca = /[?&]ca=([0-9a-f]+)/.exec(request.url ?? "")?.[1] ?? "";
    const keyPem = this.controller.keyFor(ca, this.#callerOf(request));
    respond(keyPem === null ? text(404, "") : text(200, keyPem));
  }

  #callerOf({ socket }: IncomingMessage): { readonly signer: string | null; readonly key: string } {
    const certificate = peerCertificateOf(socket);
    if (certificate === null) return { signer: null, key: "none" };
    return { signer: this.#deps.registry.files.signerOf(certificate.toString()), key: keyFingerprintOf(certificate) };
  }

  async #answer({ action, pins, ca }: Readonly<Record<string, unknown>>): Promise<object> {
    const { admin } = this;
    if (action === "plan") return { pins: await admin.plan() };
    if (action === "status") return { status: admin.status() };
    if (action === "oldClients") return this.#oldClients();
    if (action === "drop") return admin.dropOldClients(String(ca));
    if (action === "begin") await admin.begin(pins as Pins);
    else if (action === "finish") await admin.finish(String(ca));
    else throw new Error("the running member does not know this request: restart it with this release");
    return {};
  }

  async #oldClients(): Promise<OldClientList> {
    const { client, registry, clock } = this.#deps;
    const others = this.host.members().filter(({ id }) => id !== this.host.id);
    const request = { method: "GET", path: ROUTES.oldClients.path, timeoutMs: PEER_TIMEOUT_MS } as const;
    const ask = async ({ id, peerUrls }: (typeof others)[number]): Promise<OldClient[] | null> => {
      if (!this.host.isConnected(id)) return null;
      const answer = await client.http.request(peerUrls, request, ({ status, body }) =>
        status === 200 ? ({ kind: "answered", seen: JSON.parse(body.toString()) as OldClient[] } as const) : null,
      );
      return answer.kind === "answered" ? answer.seen : null;
    };
    // Refreshing merges the records of client files that were renewed a moment ago. The list is useful without that too.
    const [answers] = await Promise.all([
      Promise.all(others.map(ask)),
      registry.service.refresh().catch(throwIfBroken),
    ]);
    const sightings = [...registry.oldClients(), ...answers.flatMap((each) => each ?? [])];
    const { current } = registry.service;
    return {
      clients: oldClientsOf(current, sightings, clock.wallMs()),
      silentMembers: others.filter((_, at) => answers[at] === null).map(({ id, name }) => name || id),
      hasObservers: current.issued.some(
        (each) => each.kind === "observer" && registry.verdict(presentedOf(each)) === null,
      ),
    };
  }
}
