/**
 * Exchanges identity requests (identity-protocol.ts) with the peers of one open member. A recovery or
 * --force-new-cluster can leave two competing clusters, each with its own line of Raft logs (its history). This file
 * decides which of the two continues and which yields (stops). It also confirms other members' address changes. The
 * server calls {@link IdentityMonitor.tick} about twice a second once the member has started.
 *
 * Invariants (the simulator's check `no-silent-loss` verifies the second):
 * - a member yields only on a response to its own request, never on an incoming request. A member queries a URL named
 *   by a sender only if the built-in CA authenticates both sides;
 * - before the surviving cluster responds, it records which writes only the yielding member holds. So no member yields
 *   with untracked writes. A member reports its log position once more when it yields, because it has acknowledged
 *   writes until that moment.
 */
import { compareLogEnds, type UnmergedWrites } from "@quorate/health";
import type { Member, MemberResources } from "@quorate/member";
import { idText, type Member as ListedMember } from "@quorate/membership";
import { assert, Backoff } from "@quorate/platform";
import { MoveWitness } from "../address/address-change-witness.ts";
import { lineageOf } from "../disaster-recovery/lineage.ts";
import { hasRescuedMore, positionOf, unmergedOfRival, withCaller } from "../disaster-recovery/unmerged-writes.ts";
import type { Interruption } from "../supervisor/actions.ts";
import { timeText } from "../time-text.ts";
import { areRivals, type History, originText, useAgainst, yieldsTo } from "./history.ts";
import { HistoryTracker } from "./history-tracker.ts";
import type {
  IdentityRequest,
  IdentityResponse,
  Inquire,
  InquiryOutcome,
  MoveRequest,
  Profile,
} from "./identity-protocol.ts";
import type { MemberIdentity } from "./member-identity.ts";
import { PeerGate } from "./peer-gate.ts";
import { mayHoldWrites, rivalAmong } from "./stranded-member.ts";

export interface IdentityMonitorOptions {
  readonly identity: MemberIdentity;
  /**
   * Returns the member that this monitor belongs to. This is a function because the member is created after the
   * monitor: the member needs the monitor's `gate`. It is not called before the member exists.
   */
  readonly member: () => Member;
  readonly inquire: Inquire;
  /** The peers to connect to while the Raft log does not list any members yet. */
  readonly firstPeers: MemberResources["initialPeers"];
  /** True if the member updates its peer URL automatically, as it does with the built-in CA. */
  readonly canMove: boolean;
  /**
   * Durably stores a record of writes that a member of another cluster holds and this cluster lacks. The record is on
   * disk when the call returns.
   */
  readonly unmerged: (record: UnmergedWrites) => void;
  /**
   * Makes the member stop serving, and may be called more than once. The server disconnects the member's clients
   * immediately.
   */
  readonly interrupt: (interruption: Interruption) => void;
}

/**
 * The minimum timeout for each round trip of an identity request. The election timeout is used instead if it is longer
 * than this.
 */
const TIMEOUT_MS_MIN = 1000;
/** The minimum interval between requests to one URL. Peer traffic can reveal the same conflict many times a second. */
const ASK_EVERY_MS = 1000;
/**
 * How long a recovered cluster keeps polling the URLs of the old cluster's members. Polling is the only way for two
 * separate recoveries of one cluster to discover each other.
 */
const FORMER_MS = 7 * 24 * 60 * 60_000;
const COPIES_MAX = 64;
const FORMER_BACKOFF = new Backoff({ minMs: 1000, maxMs: 15_000 });

export class IdentityMonitor {
  readonly gate: PeerGate;
  readonly witness: MoveWitness;
  readonly #options: IdentityMonitorOptions;
  readonly #tracker: HistoryTracker;
  /**
   * For each peer URL, the latest request that checks whether that peer belongs to a competing cluster, such as a
   * separate recovery of the same data.
   */
  readonly #comparisons = new Map<string, { readonly done: Promise<void>; endedMs: number }>();
  #finalReport: Promise<unknown> = Promise.resolve();
  #isReady = false;
  #isStranded = false;
  #formerRoundCount = 0;
  #formerDueMs = 0;
  #strandedDueMs = 0;

  constructor(options: IdentityMonitorOptions) {
    this.#options = options;
    this.gate = new PeerGate(options.identity, {
      isRemoved: (id) => this.#member.state.membership.isRemoved(id),
      processAt: (url, id) => this.processAt(url, idText(id)),
      metHistory: (url) => void this.#compareSoon(url),
      duplicate: (peerUrl) => options.interrupt(duplicateOf(this.#member.id, peerUrl)),
    });
    this.#tracker = new HistoryTracker({ ...options, gate: this.gate, ask: (url) => this.ask(url) });
    this.witness = new MoveWitness({ ...options, gate: this.gate, processAt: (url, id) => this.processAt(url, id) });
  }

  get profile(): Profile {
    const member = this.#member;
    const { record, claim } = this.#options.identity;
    const { isLeader, leader } = member.consensus;
    const lineage = lineageOf(member.state);
    return {
      clusterId: record.clusterId,
      memberId: record.memberId,
      replaces: lineage?.replaces ?? [],
      upTo: lineage?.upTo,
      isForked: lineage?.fork && true,
      isStranded: this.#isStranded || undefined,
      history: record.history,
      use: this.#tracker.use,
      // Require an active connection to the leader, because a learner keeps reporting a leader that is gone.
      hasLeader: this.#isReady && (isLeader || member.network.activeSinceMs(leader) !== null),
      claim,
      position: positionOf(member),
    };
  }

  /**
   * Checks that no competing cluster exists before this member serves clients. Call when the member is ready. Resolves
   * when the identity requests to all disconnected members have completed or failed. If no client has written since a
   * recovery, also waits for the requests to the old cluster's members.
   */
  async ready(): Promise<void> {
    const member = this.#member;
    this.#isReady = true;
    this.#completeRecord();
    if (member.upstream !== null) return this.tick();
    const others = member.state.membership.members().filter(({ id }) => id !== member.id);
    const unconnected = others.filter(({ id }) => member.network.activeSinceMs(id) === null);
    const urls = [
      ...unconnected.flatMap(({ peerUrls }) => peerUrls),
      ...(this.#tracker.use === "used" ? [] : this.#formerUrls),
    ];
    // Check these peers again for a competing cluster. Which cluster must stop depends on whether clients have written
    // to this one, and that was not yet known during the earlier checks.
    await Promise.all(urls.map((url) => this.#compare(url)));
    this.tick();
  }

  /** Resolves when all pending requests that check peers for a competing cluster have completed. */
  async settled(): Promise<void> {
    await Promise.all([...this.#comparisons.values()].map(({ done }) => done));
  }

  /**
   * Call when this member is stopping in favor of a competing cluster. Resolves when that cluster has received this
   * member's final log position, or the request has failed.
   */
  async reported(): Promise<void> {
    await this.#finalReport;
  }

  tick(): void {
    if (this.#member.isStopping) return;
    void this.#checkStranded();
    if (!this.#isReady) return;
    void this.#tracker.learn();
    const nowMs = this.#member.options.clock.monotonicMs();
    if (nowMs < this.#formerDueMs) return;
    this.#formerDueMs = nowMs + FORMER_BACKOFF.delayMs(++this.#formerRoundCount);
    for (const url of this.#formerUrls) void this.#compareSoon(url);
  }

  /**
   * Handles POST /members/identity, in which a peer describes itself and its cluster, and gets this member's
   * description in return. May be called before the member starts, but not once it is stopping.
   */
  async answer({ from, move }: IdentityRequest): Promise<IdentityResponse> {
    const own = this.profile;
    if (own.replaces.includes(from.clusterId)) this.#recordReplaced(from, from.claim.peerUrl);
    else if (from.isStranded && from.clusterId !== own.clusterId) this.#record(own, from, from.claim.peerUrl);
    if (this.#isLeftOutBy(own, from)) void this.#compareSoon(from.claim.peerUrl);
    if (areRivals(own, from)) this.#answerRival(own, from);
    else if (move !== undefined && from.clusterId === own.clusterId && from.memberId !== own.memberId)
      return { from: own, testimony: await this.witness.testify(from, move) };
    return { from: own };
  }

  /**
   * Sends this member's description of itself (POST /members/identity) to the peer at `url`. `roundTripCount`
   * multiplies the timeout, to allow for work that the peer does before it responds.
   */
  ask(url: string, move?: MoveRequest, roundTripCount = 1): Promise<InquiryOutcome> {
    const { heartbeatMs, electionTicks } = this.#member.options;
    if (this.#member.isStopping) return Promise.resolve({ kind: "unreachable" });
    const limitMs = roundTripCount * Math.max(TIMEOUT_MS_MIN, heartbeatMs * electionTicks);
    return this.#options.inquire(url, { from: this.profile, move }, limitMs);
  }

  /**
   * Resolves with the ID of the process that responds at `url` as member `memberId` of this cluster. Resolves with ""
   * if that member runs an earlier release, and with null if that member does not respond at `url`.
   */
  async processAt(url: string, memberId: string): Promise<string | null> {
    const outcome = await this.ask(url);
    if (outcome.kind !== "answered")
      return outcome.kind === "earlierRelease" && outcome.memberId === memberId ? "" : null;
    const { from } = outcome.answer;
    const isMember = from.clusterId === this.#options.identity.record.clusterId && from.memberId === memberId;
    return isMember ? from.claim.process : null;
  }

  get #member(): Member {
    return this.#options.member();
  }

  get #formerUrls(): string[] {
    const { history } = this.#options.identity.record;
    const { options, state, upstream } = this.#member;
    if (history === null || upstream !== null || options.clock.wallMs() > history.atMs + FORMER_MS) return [];
    const current = state.membership.members().flatMap(({ peerUrls }) => peerUrls);
    return history.formerUrls.filter((url) => !current.includes(url));
  }

  /**
   * Stops this member if the other members have left its cluster for a competing one, such as a separate recovery of
   * the same data (stranded-member.ts). Does nothing without the built-in CA. Only a certificate from that CA proves
   * that the process at a member's address descends from the same cluster.
   */
  async #checkStranded(): Promise<void> {
    const { canMove, firstPeers, identity, interrupt } = this.#options;
    const member = this.#member;
    const { consensus, network, options } = member;
    const isLost = (): boolean =>
      !member.isStopping &&
      !consensus.isLeader &&
      network.activeSinceMs(consensus.leader) === null &&
      (identity.record.history === null || this.#tracker.use === "undecided");
    if (!canMove || !isLost() || options.clock.monotonicMs() < this.#strandedDueMs) return;
    const listed = member.state.membership.members();
    const members = listed.some(({ id }) => id === member.id) ? listed : firstPeers;
    const urls = members.flatMap(({ id, peerUrls }) => (id === member.id ? [] : peerUrls.slice(0, 1)));
    this.#strandedDueMs = Number.POSITIVE_INFINITY;
    const isLearner = members.some((each) => each.id === member.id && each.isLearner);
    const findRival = async (): Promise<string | null> => {
      const outcomes = await Promise.all(urls.map((url) => this.ask(url)));
      return isLost() ? rivalAmong(this.profile, isLearner, outcomes) : null;
    };
    let url = await findRival();
    // This member may be the last one that holds some acknowledged writes. Send a second round of requests with
    // `isStranded` set, which makes the competing cluster record those writes before it responds.
    if (url !== null && mayHoldWrites(this.profile)) {
      this.#isStranded = true;
      url = await findRival();
      this.#isStranded = false;
    }
    this.#strandedDueMs = options.clock.monotonicMs() + ASK_EVERY_MS;
    if (url !== null)
      interrupt({
        kind: "historyReplaced",
        text: `the cluster that this member has joined has stopped, and another goes on at ${url}. Keep its data directory`,
      });
  }

  #completeRecord(): void {
    const { identity, canMove } = this.#options;
    const { record, peerUrl } = identity;
    const history = this.#tracker.completed();
    const incarnation = record.incarnation ?? (canMove ? ({ number: 0, peerUrl, stage: "listed" } as const) : null);
    if (history !== record.history || incarnation !== record.incarnation || record.forced !== null)
      identity.update({ history, incarnation, forced: null });
  }

  #answerRival(own: Profile, caller: Profile): void {
    const { clusterId, memberId } = caller;
    // Prefer the sender's URL from the member list, because a member that was restarted without its original flags
    // advertises a default URL.
    const { membership } = this.#member.state;
    const listed = clusterId === own.clusterId ? membership.member(BigInt(`0x${memberId}`))?.peerUrls[0] : undefined;
    const former = own.history?.formerUrls.find((url) => url === caller.claim.peerUrl);
    const knownUrl = listed ?? own.history?.fork?.removedUrls[own.history.fork.removedIds.indexOf(memberId)] ?? former;
    // This response may make the sender stop, so first record any writes that the sender holds and this cluster lacks.
    // If the sender has accepted more writes since it sent this request, it will send another request.
    if (losesWrites(caller, own)) this.#record(own, caller, knownUrl || caller.claim.peerUrl);
    if (knownUrl && yieldsTo(own, caller)) void this.#compareSoon(knownUrl);
  }

  #record(own: Profile, rival: Profile, peerUrl: string): void {
    const record = unmergedOfRival(own, rival, { ...rival.position, clusterId: rival.clusterId, peerUrl });
    if (record !== null) this.#options.unmerged(record);
  }

  #recordReplaced({ clusterId, memberId, position }: Profile, peerUrl: string): void {
    const [record] = withCaller([], lineageOf(this.#member.state)!, { ...position, clusterId, memberId, peerUrl });
    if (record !== undefined) this.#options.unmerged(record);
  }

  /**
   * Returns true if `other` belongs to a cluster that excludes this member, and that disaster recovery created on
   * another member's machine. That cluster might have changed its address since, in which case this member's Raft
   * requests do not reach it.
   *
   * Returns false if the old member whose data was recovered is still running. The new cluster is then only a copy,
   * such as a test restore.
   */
  #isLeftOutBy(own: Profile, other: Profile): boolean {
    const { history } = other;
    if (!this.#options.canMove || history?.formerUrls.includes(own.claim.peerUrl) !== true) return false;
    const isForced = history.fork !== undefined && other.clusterId === own.clusterId;
    if (!(isForced ? areRivals(own, other) && yieldsTo(own, other) : other.replaces.includes(own.clusterId)))
      return false;
    const { network, state } = this.#member;
    // Identify the original member, whose data the recovery used: none of its URLs is in `formerUrls`, which lists the
    // members that the recovery left out. The sender's ID cannot identify the original member, because the sender might
    // have joined the recovered cluster later.
    const isOriginal = ({ peerUrls }: ListedMember): boolean =>
      !peerUrls.some((url) => history.formerUrls.includes(url));
    const hasOriginal = state.membership
      .members()
      .some((each) => isOriginal(each) && network.activeSinceMs(each.id) !== null);
    const { identity } = this.#options;
    const { copies = [] } = identity.record;
    if (copies.includes(history.id)) return false;
    // The member whose data was recovered is still running, so the sender's cluster is only a copy, such as a test
    // restore. Remember that on disk. The copy keeps polling this member for days, and after a power failure this
    // member may start before the original member does.
    if (hasOriginal) identity.update({ copies: [...copies, history.id].slice(-COPIES_MAX) });
    // Stop this member in favor of the recovered cluster only once clients have written to that cluster. Otherwise a
    // read-only test restore could stop this cluster. After a real recovery, the recovered cluster sends another
    // request once it has client writes.
    return !hasOriginal && other.use === "used";
  }

  /**
   * Handles a response from a member of the old cluster that this cluster has replaced. Records any writes that only
   * the old member holds, and warns if that member still has a leader.
   *
   * An old cluster that uses etcd's flags can keep running unnoticed. Its members are fenced only when they dial the
   * new cluster, and the new cluster may have left the addresses that they know.
   */
  #metReplaced(other: Profile, peerUrl: string): void {
    this.#recordReplaced(other, peerUrl);
    if (!other.hasLeader) return;
    this.#member.options.log.warn(
      "the cluster that this one has replaced still takes writes: stop its members, unless this one is only a copy for a test",
      {
        "remote-peer-url": peerUrl,
      },
    );
  }

  #compareSoon(url: string): Promise<void> {
    const { clock } = this.#member.options;
    const last = this.#comparisons.get(url);
    if (last !== undefined && clock.monotonicMs() < last.endedMs + ASK_EVERY_MS) return last.done;
    const done = this.#compare(url).then((isAnswered) => {
      comparison.endedMs = isAnswered ? clock.monotonicMs() : Number.NEGATIVE_INFINITY;
    });
    const comparison = { done, endedMs: Number.POSITIVE_INFINITY };
    this.#comparisons.set(url, comparison);
    return done;
  }

  /**
   * Checks whether the member at `url` belongs to a competing cluster, and stops this member if that cluster wins
   * (history.ts). Resolves with false if nothing responds there.
   */
  async #compare(url: string, isRepeated = false): Promise<boolean> {
    if (this.#member.isStopping) return false;
    const told = this.profile;
    const outcome = await this.ask(url);
    if (outcome.kind === "unreachable" || this.#member.isStopping) return false;
    if (outcome.kind !== "answered") return true;
    const own = this.profile;
    const other = outcome.answer.from;
    if (own.replaces.includes(other.clusterId)) this.#metReplaced(other, url);
    // The peer has recorded the log position that this member sent in the request. That position is outdated if this
    // member's log has changed since, because this member might then have acknowledged another write.
    const isOutdated = !isRepeated && compareLogEnds(own.position.lastEntry, told.position.lastEntry) !== 0;
    if (other.replaces.includes(own.clusterId) && this.#isLeftOutBy(own, other)) {
      if (isOutdated) return this.#compare(url, true);
      this.#yield(url, leftOutText(other.history!, url));
    }
    if (!areRivals(own, other)) return true;
    if (own.use !== told.use || (isOutdated && yieldsTo(own, other))) return this.#compare(url, true);
    // If the peer's cluster is the one that must stop, record the writes that only the peer holds. Do not wait for the
    // peer's own request, because the peer might be unable to reach this member if this member's address has changed.
    if (losesWrites(other, own)) this.#record(own, other, url);
    const { log } = this.#member.options;
    if (yieldsTo(own, other)) this.#yield(url, yieldText(own, other, url));
    else if (own.history?.fork?.removedIds.includes(other.memberId) !== true) {
      const fields = { "remote-peer-url": url, "history-id": own.history?.id, "remote-history-id": other.history?.id };
      log.warn(
        "another member has a different history, as after a restore or a forced start; the two do not talk",
        fields,
      );
    }
    return true;
  }

  /**
   * Stops this member in favor of the competing cluster at `url`, and reports this member's final log position there.
   *
   * That cluster keeps a record of the writes that it lacks, and the record must include this member's last
   * acknowledged write. Otherwise `cluster merge` of another member's older data would close the record too early.
   */
  #yield(url: string, text: string): void {
    this.#finalReport = Promise.all([this.#finalReport, this.ask(url)]);
    this.#options.interrupt({ kind: "historyReplaced", text });
  }
}

export function duplicateOf(memberId: bigint, peerUrl: string): Interruption {
  const text = `member ${idText(memberId)} runs at ${JSON.stringify(peerUrl)}, and this data directory is a copy of it, as on a cloned machine`;
  return { kind: "duplicate", text };
}

/**
 * Returns true if the competing cluster `rival` must stop in favor of `own`, and may hold acknowledged writes that
 * `own` lacks.
 */
function losesWrites(rival: Profile, own: Profile): boolean {
  return (useAgainst(rival, own) === "used" || hasRecoveredMore(rival, own)) && yieldsTo(rival, own);
}

/**
 * Returns true if the data from which the cluster of `caller` was recovered might include acknowledged writes that the
 * competing cluster `own` lacks. Assumes that no client has written to the caller's cluster since its recovery.
 */
function hasRecoveredMore(caller: Profile, own: Profile): boolean {
  if (caller.clusterId !== own.clusterId) return hasRescuedMore(caller, own);
  const [theirs, ours] = [caller.history?.fork, own.history?.fork];
  // If the cluster of `caller` split off from the cluster of `own` with --force-new-cluster, the cluster of `own`
  // already has every entry that the caller had committed.
  if (theirs?.formerId === own.history?.id) return false;
  return theirs !== undefined && ours !== undefined && compareLogEnds(theirs.upTo, ours.upTo) > 0;
}

function since(history: History): string {
  return `${originText(history)} at ${timeText(history.atMs)}`;
}

function leftOutText(history: History, url: string): string {
  return (
    `the cluster has had ${since(history)}, as ${url} says, and goes on without this member. ` +
    "Keep its data directory, which may have writes that the cluster lacks"
  );
}

function yieldText(own: Profile, other: Profile, url: string): string {
  if (useAgainst(own, other) === "used") {
    assert(other.history !== null, "a used history yields only to a later one");
    return leftOutText(other.history, url);
  }
  assert(own.history !== null, "an unknown history counts as used");
  return `this member's data is from ${since(own.history)}, but the cluster goes on at ${url}, with a leader and another history`;
}
