/** Connects the witness's administration (lifecycle/src/witness) to the real storage and the peer port. */

import type { RegistryService } from "@quorate/lifecycle/pki/registry-service";
import { PROBE_BYTES_MAX, type Probe, parseProbe, parseProbeResult } from "@quorate/lifecycle/witness/probe-protocol";
import { runProbe } from "@quorate/lifecycle/witness/probe-responder";
import { type ProbeOutcome, WitnessAdmin } from "@quorate/lifecycle/witness/witness-admin";
import type { MemberView } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { json, text } from "../http/responses.ts";
import { readSmallBody } from "../peers/dialer.ts";
import type { HttpClient, RequestSpec } from "../peers/http-client.ts";
import type { PeerCall } from "../peers/router.ts";
import { ROUTES } from "../peers/routes.ts";
import { WitnessStores, type WitnessStoresOptions } from "./witness-stores.ts";

/** Longer than the time limit of a storage operation, so that the operator gets the storage's error. */
const STORAGE_PROBE_MS = 30_000;

export class WitnessController {
  readonly stores: WitnessStores;
  readonly admin: WitnessAdmin;
  readonly #member: MemberView;
  readonly #http: HttpClient;

  constructor(
    member: MemberView,
    http: HttpClient,
    storage: Omit<WitnessStoresOptions, "timers">,
    registry?: RegistryService,
  ) {
    this.#member = member;
    this.#http = http;
    this.stores = new WitnessStores({ ...storage, timers: member.options.timers });
    this.admin = new WitnessAdmin({
      member,
      registry,
      storeAt: this.stores.at,
      probe: (to, probe) => this.#send(to, probe),
    });
  }

  /** Handles POST /members/witness. */
  handleProbe({ request, respond }: PeerCall): void {
    const member = this.#member;
    readSmallBody(request, { idleTimeoutMs: member.requestTimeoutMs, sizeBytes: PROBE_BYTES_MAX }, (body) => {
      const probe = body === null ? null : parseProbe(body.toString("utf8"));
      if (probe === null) return respond(text(400, "malformed probe\n"));
      if (member.isStopping) return respond(text(503, "this member is stopping\n"));
      void runProbe(member, this.stores.at, probe).then((result) => respond(json(200, JSON.stringify(result))));
    });
  }

  #send({ peerUrls }: Member, probe: Probe): Promise<ProbeOutcome> {
    const { state, requestTimeoutMs } = this.#member;
    const spec: RequestSpec = {
      method: "POST",
      path: ROUTES.witness.path,
      headers: { "X-Etcd-Cluster-ID": idText(state.membership.clusterId) },
      body: Buffer.from(JSON.stringify(probe)),
      timeoutMs: requestTimeoutMs + (probe.kind === "status" ? 0 : STORAGE_PROBE_MS),
      isFrequent: true,
    };
    return this.#http.request(peerUrls, spec, ({ status, body }): ProbeOutcome | null => {
      if (status === 404) return { kind: "unsupported" };
      return status === 200 ? parseProbeResult(body.toString("utf8")) : null;
    });
  }
}
