/**
 * Manages joining and certificates for a member with --address or --join, from before its ports are bound until it
 * exits.
 *
 * What the first start does depends on the flags:
 * - With --join, the member gets a certificate from the cluster and joins as a learner. Once it is promoted to voter,
 *   it fetches the CA key from another voter.
 * - With --join-secret, the machine contacts its peers (bootstrap/). It either receives a join token, or they agree
 *   that this machine bootstraps the cluster.
 * - With neither, the member creates a new CA for a new cluster. It refuses to start if a member of an existing cluster
 *   dials this machine as its peer, or has done so at an earlier start.
 *
 * Afterwards the member renews its certificate whenever half of the certificate's lifetime has passed.
 */

import { rmSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { dirname, resolve } from "node:path";
import type { TLSSocket } from "node:tls";
import { peerCertificateOf } from "@quorate/certificates/machine";
import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import type { Config } from "@quorate/host/config/config";
import type { AutoBootstrapConfig } from "@quorate/host/config/join-flags";
import { text } from "@quorate/host/http/responses";
import { callerAt } from "@quorate/host/peers/lost-disk-detection";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { BuiltInCa, isObserverCertificate, isValidForHost, randomId } from "@quorate/host/pki/built-in-ca";
import { bootstrapRefusal, wasMemberPath } from "@quorate/lifecycle/bootstrap/former-member";
import { JOIN_TOKEN_ADVICE, UNREACHABLE_JOINER } from "@quorate/lifecycle/bootstrap/operator-advice";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import type { SplitDetector } from "@quorate/lifecycle/identity/split-brain-detector";
import type { JoinClientDeps } from "@quorate/lifecycle/join/join-client";
import { hostOf } from "@quorate/lifecycle/join/join-service";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { planEntry, planStart } from "@quorate/lifecycle/join/start-plan";
import { KeyFetcher } from "@quorate/lifecycle/pki/key-handover";
import { peerRoleOf } from "@quorate/lifecycle/pki/peer-role";
import type { ScaleDown } from "@quorate/lifecycle/stateful-set/scale-down";
import { type Bootstrap, BootstrapError, type Member, type WalIdentity } from "@quorate/member";
import { idText } from "@quorate/membership";
import { type Disk, type Intervals, nullOnError, sleep, throwIfBroken, warningOnce } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import type { Handshakes } from "../bootstrap/discovery-handshake.ts";
import { NOT_FOUND, type PeerAudit, type RouteHandlers } from "../peers/router.ts";
import { hasOwnKey } from "../pki/own-key-routes.ts";
import type { RegistryController } from "../pki/registry-controller.ts";
import { joinAcceptor } from "./join-listener.ts";
import { joinRegistryOf } from "./join-registry.ts";
import { JoiningMember } from "./joining-member.ts";

/**
 * How often the member checks whether its certificate needs renewal. A machine that was suspended for months, or whose
 * clock changed, has a valid certificate again within this time.
 */
const RENEW_EVERY_MS = 5_000;
const KEY_TIMEOUT_MS = 5_000;
const RETRY_MS = 200;
/** The first requests for the CA key can fail harmlessly, because the other voters may not have applied the promotion. */
const KEY_FAILURES_BEFORE_WARNING = 25;
const SYNC_POLL_MS = 20;
/**
 * A starting member usually learns of a leader within this time. If the member does not, it asks its peers whether it
 * was removed from the cluster.
 */
const LEADERLESS_POLL_MS = 3_000;

/** The join token belongs to a different cluster than this member. */
class ForeignToken extends BootstrapError {
  readonly hasForeignToken = true;
}

/** The member has deleted its keys on its removal, so it can only rejoin as a new member. */
class RemovedMember extends BootstrapError {
  readonly wasRemoved = true;
  readonly hasDeletedKeys = true;
}

export class JoinController {
  readonly #ca: BuiltInCa;
  readonly #config: BuiltInCaConfig;
  readonly #peerUrl: string;
  readonly #deps: JoinClientDeps;
  #hasWarned = false;
  #isServing = false;
  #isFetchingKey = false;
  #isRemoved = false;
  /** The handler of discovery handshakes. Null without --join-secret, in which case its module is not loaded. */
  #handshakes: Handshakes | null = null;
  /**
   * Creates the scale-down controller when the member starts. Null without --follow-stateful-set, in which case the
   * module is not loaded.
   */
  #makeScaleDown: ((member: Member, client: PeerClient) => ScaleDown) | null = null;
  #scaleDown: ScaleDown | null = null;

  private constructor(ca: BuiltInCa, config: BuiltInCaConfig, peerUrl: string, deps: JoinClientDeps) {
    this.#ca = ca;
    this.#config = config;
    this.#peerUrl = peerUrl;
    this.#deps = deps;
  }

  /**
   * Obtains the certificates that are needed to bind the ports. `makePrivate` creates a directory with mode 0700.
   * Rejects with BootstrapError if the member must not start. In that case the cluster has not been changed.
   */
  static async begin(
    all: Config & { readonly builtInCa: BuiltInCaConfig },
    makePrivate: (directory: string) => void,
    deps: JoinClientDeps & { readonly disk: Disk },
  ): Promise<JoinController> {
    const { walDirectory, advertisePeerUrls, listenPeerUrls, builtInCa: config } = all;
    const ca = new BuiltInCa(config.directory);
    const controller = new JoinController(ca, config, advertisePeerUrls[0]!, deps);
    const { joinToken, autoBootstrap } = config;
    const hasWal = Wal.exists({ disk: deps.disk, directory: walDirectory });
    const plan = planStart({ hasWal, ca, token: joinToken, hasSecret: autoBootstrap !== null });
    if (plan.kind === "rejectOtherFlags") {
      throw new BootstrapError(
        "--address and --join are for a member's first start, and this one has begun without them: start it with the flags that it had. " +
          `To give a cluster of this one member an address, move ${all.dataDirectory} to a path OLD, and run ` +
          `"quorate cluster restore OLD --address ${config.host} --data-dir ${all.dataDirectory}"`,
      );
    }
    const obtainCertificate = (token: string): Promise<void> => {
      makePrivate(config.directory);
      return controller.#joiningMember(token).obtainCertificate(ca);
    };
    const dataGone = `this machine has been a member, and its data is gone: ${dirname(config.directory)}/member was deleted or moved, or its volume is not mounted`;
    const refusalFor = (caller: string | null): string | null =>
      bootstrapRefusal(caller, resolve(all.dataDirectory), { disk: deps.disk, makeDirectory: makePrivate });
    const create = (): void => {
      if (ca.hasKey) return;
      makePrivate(config.directory);
      ca.create(deps.clock);
      deps.log.info("created a CA for this cluster's certificates", { directory: config.directory });
    };
    if (plan.kind === "rejectForeignToken") {
      throw new ForeignToken(
        `the join token is for a different cluster than that of the member in ${dirname(config.directory)}: start it without --join, ` +
          "or give the new member another --data-dir",
      );
    } else if (hasWal && ca.hasDeletedKeys && !ca.hasKey) {
      ca.finishKeyDeletion();
      throw new RemovedMember(
        `this member was removed from its cluster, and has deleted its keys; to let it in again, ${JOIN_TOKEN_ADVICE}`,
      );
    } else if (plan.kind === "rejectLostData") {
      throw new BootstrapError(
        `${dataGone}. ` +
          `If it cannot be put back and most other members are healthy, ${JOIN_TOKEN_ADVICE}. If all have lost their data, run "quorate cluster restore" with a backup. ` +
          "A new cluster begins in another --data-dir",
      );
    } else if (plan.kind === "redeemToken") {
      await obtainCertificate(plan.token).catch((error: unknown) => {
        if (!(error instanceof BootstrapError)) throw error;
        if (plan.hasFallback) return;
        // The token is probably the used one, still in the unit file, so its error is not the cause.
        if (ca.hasRun && !error.message.startsWith(UNREACHABLE_JOINER)) {
          error.message = `${dataGone}. If all members have lost theirs, run "quorate cluster restore" with a backup. It cannot rejoin: ${error.message}`;
        }
        throw error;
      });
    } else if (plan.kind === "discover") {
      const { findCluster } = await import("../bootstrap/secret-discovery.ts");
      const options = { autoBootstrap: autoBootstrap!, knowsCluster: plan.knowsCluster, redeem: obtainCertificate };
      if ((await findCluster(all, { ...options, refusalFor, storedToken: ca.invitation }, deps)) === null) create();
    } else if (plan.kind === "bootstrapUnlessDialed") {
      const refusal = refusalFor(await callerAt(listenPeerUrls[0]!, deps.timers));
      if (refusal !== null) throw new BootstrapError(refusal);
      create();
    }
    controller.#renew();
    if (autoBootstrap !== null) await controller.#load(autoBootstrap);
    return controller;
  }

  async #load({ secret, pod, followsStatefulSet }: AutoBootstrapConfig): Promise<void> {
    const { Handshakes } = await import("../bootstrap/discovery-handshake.ts");
    this.#handshakes = await Handshakes.of(secret, this.#deps.timers);
    if (!followsStatefulSet) return;
    const { ScaleDown } = await import("@quorate/lifecycle/stateful-set/scale-down");
    const { StatefulSet } = await import("../kubernetes/stateful-set.ts");
    this.#makeScaleDown = (member, client) =>
      new ScaleDown({ ...this.#deps, member, client, set: new StatefulSet(pod!.set, this.#deps) });
  }

  /**
   * Resolves with the identity and peers of a member that has no Raft entries yet. Resolves with null if the member's
   * WAL already stores its identity, and the member only has to wait for the leader to contact it.
   */
  async enter(stored: WalIdentity | null, name: string): Promise<Bootstrap | null> {
    const { invitation: joinToken } = this.#ca;
    const entry = planEntry(stored, joinToken);
    if (entry === "bootstrap") {
      // Use random member and cluster IDs. IDs derived from the address would equal those of an earlier cluster at the
      // same address, whose members would mistake this member for their peer.
      const { memberId, clusterId } = stored ?? { memberId: randomId(), clusterId: randomId() };
      const own = { id: memberId, name, peerUrls: [this.#peerUrl], clientUrls: [], isLearner: false };
      return { kind: "new", memberId, clusterId, members: [own], token: "" };
    }
    if (entry === "awaitLeader") return null;
    return { ...(await this.#joiningMember(joinToken!).enter()), ...stored };
  }

  /**
   * Returns the function that takes over the connections of new members. It admits them only once this member is serving.
   * Until then, it only tells machines that probe with --join-secret that a cluster exists.
   */
  acceptor(
    member: Member,
    client: PeerClient,
    splits: SplitDetector,
    registry: RegistryController,
    audit?: PeerAudit,
  ): (socket: TLSSocket) => void {
    return joinAcceptor({
      ...this.#deps,
      authority: this.#ca,
      registry: joinRegistryOf(registry, this.#ca),
      host: hostOf(member),
      client,
      names: this.#config.names,
      handshakes: this.#handshakes,
      splits,
      audit,
      isServing: () => this.#isServing,
    });
  }

  /**
   * Call when the member has started, which may be long before it serves clients. `removed` is called if the member
   * will never serve because it was removed from the cluster.
   */
  start(member: Member, client: PeerClient, intervals: Intervals, removed: () => void): void {
    const { joinToken } = this.#config;
    this.#ca.markAsRun([member.id, joinToken === null ? member.id : decodeJoinToken(joinToken).memberId].map(idText));
    rmSync(wasMemberPath(dirname(this.#config.directory)), { force: true });
    if (this.#config.autoBootstrap !== null) void this.#pollForRemoval(member, this.#config.autoBootstrap, removed);
    this.#scaleDown = this.#makeScaleDown?.(member, client) ?? null;
    this.#scaleDown?.start(intervals);
  }

  async #pollForRemoval(member: Member, { seeds }: AutoBootstrapConfig, removed: () => void): Promise<void> {
    const { wasRemoved } = await import("@quorate/lifecycle/bootstrap/secret-discovery");
    const isStarting = (): boolean => !this.#isServing && !member.isStopping;
    const isLeaderless = (): boolean => isStarting() && member.consensus.leader === 0n;
    while (isStarting()) {
      await sleep(this.#deps.timers, LEADERLESS_POLL_MS);
      if (
        isLeaderless() &&
        (await wasRemoved(member.id, this.#ca.fingerprint, seeds, this.#handshakes!)) &&
        isLeaderless()
      )
        return removed();
    }
  }

  /**
   * Call before the member's final shutdown. Resolves with true if the member has left its cluster because of a
   * scale-down.
   */
  async leave(): Promise<boolean> {
    return (await this.#scaleDown?.leave()) ?? false;
  }

  /**
   * Call when the member starts serving. Starts the periodic certificate renewal and, if needed, the promotion to voter
   * and the fetch of the CA key. `knowsRevocations` returns true once the certificate registry is synced.
   */
  serve(member: Member, client: PeerClient, intervals: Intervals, knowsRevocations: () => boolean): void {
    this.#isServing = true;
    intervals.every(RENEW_EVERY_MS, () => {
      this.#renew();
      if (!this.hasCaKey) void this.#fetchKey(member, client, knowsRevocations);
    });
    if (this.#ca.hasKey && this.#ca.invitation === null) return;
    // The fetch does not wait for the response to the request for promotion, which can be lost.
    void this.#requestPromotion(member, knowsRevocations);
    void this.#fetchKey(member, client, knowsRevocations);
  }

  /** True if the data directory holds the CA key, or cannot be read and so may hold it. The renewal logs that error. */
  get hasCaKey(): boolean {
    return nullOnError(() => this.#ca.hasKey) ?? true;
  }

  /** Call when the member was removed and a remaining voter holds the CA key. Deletes the CA key and its own key. */
  removed(): void {
    this.#isRemoved = true;
    this.#ca.deleteAllKeys();
  }

  /** Returns the handlers of the peer port routes that require the built-in CA. */
  handlers(): RouteHandlers {
    return {
      renew: ({ respond }) => respond(text(this.#renew(true) ? 200 : 409, "")),
      leave: ({ request: { headers }, respond }) => {
        if (this.#scaleDown === null) return respond(NOT_FOUND);
        void this.#scaleDown
          .removeLeaving(headerOf(headers, "x-server-from"), Number(headerOf(headers, "x-quorate-replicas")))
          .then((why) => respond(text(why === null ? 200 : 409, why ?? "")));
      },
    };
  }

  /** Returns the role that the caller's certificate proves. */
  roleOf(member: Member, { socket }: IncomingMessage): "observer" | "member" | "voter" {
    const presented = peerCertificateOf(socket);
    if (presented === null) return "member";
    const certificate = {
      isObserver: isObserverCertificate(presented),
      isFor: (host: string) => isValidForHost(presented, host),
    };
    return peerRoleOf(certificate, member.state.membership.voters());
  }

  /** True if the caller holds this member's private key. */
  hasOwnKey(request: IncomingMessage): boolean {
    return hasOwnKey(this.#ca, request);
  }

  #joiningMember(token: string): JoiningMember {
    return new JoiningMember(token, this.#peerUrl, { ...this.#deps, isPatient: this.#config.autoBootstrap !== null });
  }

  /** Renews the certificate if needed, and returns true if a new one was issued. */
  #renew(isDue = false): boolean {
    const { clock, log } = this.#deps;
    try {
      const isRenewed = this.#ca.renew(this.#config.host, clock, isDue, this.#config.names) === "renewed";
      if (isRenewed) log.info("issued this member's certificate", { directory: this.#config.directory });
      this.#hasWarned = false;
      return isRenewed;
    } catch (error) {
      throwIfBroken(error);
      if (!this.#hasWarned) log.warn("cannot renew this member's certificate; retrying", { error });
      this.#hasWarned = true;
      return false;
    }
  }

  async #requestPromotion(member: Member, knowsRevocations: () => boolean): Promise<void> {
    const { timers, log } = this.#deps;
    const { invitation: joinToken } = this.#ca;
    // Other machines trust a quorum of voters to know every revocation.
    while (!knowsRevocations() && !member.isStopping) await sleep(timers, SYNC_POLL_MS);
    // A member that already votes does not ask, because a rotation of the CA may have revoked its token.
    const isOver = (): boolean => member.isStopping || isVoter(member);
    try {
      // Ask only if this member joined with the stored token, that is, if the token names its member ID. A disaster
      // recovery (`cluster rescue` or `cluster restore`) gives the member a new ID and makes it a voter.
      if (isOver() || joinToken === null || decodeJoinToken(joinToken).memberId !== member.id) return;
      const joining = new JoiningMember(joinToken, this.#peerUrl, {
        ...this.#deps,
        waiting: undefined,
        isStopping: isOver,
      });
      await joining.untilVoter(member.state.membership);
    } catch (error) {
      throwIfBroken(error);
      if (!isOver()) log.warn("this member could not be promoted to a voter", { error });
    }
  }

  /** Retries until this member is a voter and has stored the CA key, which an operator may also copy here. */
  async #fetchKey(member: Member, client: PeerClient, knowsRevocations: () => boolean): Promise<void> {
    if (this.#isFetchingKey) return;
    this.#isFetchingKey = true;
    const { timers, log } = this.#deps;
    const ca = this.#ca;
    const warn = warningOnce(log, "this voter cannot get the CA key; retrying");
    let failureCount = 0;
    const fetcher = new KeyFetcher({
      host: {
        id: idText(member.id),
        members: () => member.state.membership.members().map((each) => ({ ...each, id: idText(each.id) })),
      },
      issuer: () => ca.fingerprint.toString("hex"),
      fetchKey: async (urls, fingerprint) => {
        const answer = await client.caKey(urls, fingerprint, KEY_TIMEOUT_MS);
        if (answer.kind === "answered") return answer.keyPem;
        if (++failureCount === KEY_FAILURES_BEFORE_WARNING) warn(new Error(`no voter sends it: ${answer.message}`));
        return null;
      },
    });
    const isOver = (): boolean => member.isStopping || this.#isRemoved;
    while (!knowsRevocations() && !isOver()) await sleep(timers, SYNC_POLL_MS);
    for (; !isOver(); await sleep(timers, RETRY_MS)) {
      try {
        const keyPem = ca.hasKey && isVoter(member) ? ca.keyPem : await fetcher.attempt();
        if (keyPem === null || isOver()) continue;
        ca.becomeVoter(keyPem);
        this.#renew();
        log.info("this member votes now, and can invite others");
        break;
      } catch (error) {
        warn(error);
      }
    }
    this.#isFetchingKey = false;
  }
}

function isVoter(member: Member): boolean {
  return member.state.membership.voters().some(({ id }) => id === member.id);
}
