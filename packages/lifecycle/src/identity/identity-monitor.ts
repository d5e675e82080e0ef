/**
 * Finds out whether a recovery or --force-new-cluster has left a second cluster that descends from the same data as
 * this member's cluster. If so, one of the two must "yield", which means that its members stop; history.ts has the
 * rule. This file also confirms other members' address changes.
 *
 * Both jobs use identity requests (identity-protocol.ts), in which two members describe themselves to each other. The
 * server calls {@link IdentityMonitor.tick} about twice a second once the member has started.
 *
 * When the cluster of member A must yield to the cluster of member B:
 * 1. A sends B an identity request, which includes A's log position.
 * 2. B records which writes only A holds, and then responds.
 * 3. A sees from the response that its cluster must yield, and stops.
 * 4. A sends its log position once more, because it may have acknowledged writes until it stopped.
 *
 * Invariants:
 * - a member yields only on a response to its own request, never on an incoming request;
 * - a member queries a URL named by a sender only if the built-in CA authenticates both sides;
 * - no member yields with writes that the surviving cluster has not recorded (the simulator's check `no-silent-loss`).
 */
import { compareLogEnds, type UnmergedWrites } from "@quorate/health";
import type { Member, MemberResources } from "@quorate/member";
import { idText, type Member as ListedMember } from "@quorate/membership";
import { assert, Backoff } from "@quorate/platform";
import { AddressFence } from "../address/address-fence.ts";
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
 * How long a recovered cluster keeps polling the URLs of the old cluster's members. If someone has recovered a second
 * cluster from one of those members, polling is the only way for the two clusters to discover each other.
 */
const FORMER_MS = 7 * 24 * 60 * 60_000;
const COPIES_MAX = 64;
const FORMER_BACKOFF = new Backoff({ minMs: 1000, maxMs: 15_000 });

export class IdentityMonitor {
  readonly gate: PeerGate;
  readonly fence: AddressFence;
  readonly #options: IdentityMonitorOptions;
  readonly #tracker: HistoryTracker;
  /**
   * For each peer URL, the latest request that checks whether the peer there belongs to a second cluster that descends
   * from the same data as this one.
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
    this.fence = new AddressFence({ ...options, gate: this.gate, processAt: (url, id) => this.processAt(url, id) });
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
   * Before this member serves clients, checks whether a recovery has left a second cluster that descends from the same
   * data. Call when the member is ready.
   *
   * Queries every disconnected member. If this cluster was recovered and no client has written to it since, also
   * queries the members that the recovery left out. Resolves when all these requests have completed or failed.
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
    // Query these peers even if they were queried during startup. If one of them belongs to a second cluster with the
    // same origin, which cluster must stop depends on whether clients have written to ours, and that was unknown during
    // startup.
    await Promise.all(urls.map((url) => this.#compare(url)));
    this.tick();
  }

  /**
   * Resolves when all pending identity checks have completed. Each check asks whether a peer belongs to a second
   * cluster that descends from the same data as this one.
   */
  async settled(): Promise<void> {
    await Promise.all([...this.#comparisons.values()].map(({ done }) => done));
  }

  /**
   * Waits for this member's last report before it exits. A member that stops so that a second cluster with the same
   * origin can continue sends its final log position to that cluster. Resolves when that request has completed or
   * failed.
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
      return { from: own, testimony: await this.fence.testify(from, move) };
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
   * if that member runs etcd or an older Quorate release, and with null if that member does not respond at `url`.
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
   * Stops this member if it has been left behind (stranded-member.ts): while it was new or down, the other members
   * abandoned its cluster for a second cluster that was recovered from the same data.
   *
   * Does nothing without the built-in CA, because only a certificate from that CA proves that the process at a peer's
   * address descends from the same cluster.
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
    // This member is about to stop, and it may be the last one that holds some acknowledged writes. So repeat the
    // requests with `isStranded` set. That flag makes the surviving cluster record those writes before it responds.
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
   * Returns true if this member must stop because a disaster recovery has left it out. For example, this member is B,
   * and an operator has recovered a new cluster, without B, from the data of member A. `other` is a member of that new
   * cluster. The new cluster may have changed its address since, so B's Raft requests might never reach it.
   *
   * Returns false if A is still running in B's cluster. The new cluster is then only a copy, such as a test restore.
   */
  #isLeftOutBy(own: Profile, other: Profile): boolean {
    const { history } = other;
    if (!this.#options.canMove || history?.formerUrls.includes(own.claim.peerUrl) !== true) return false;
    const isForced = history.fork !== undefined && other.clusterId === own.clusterId;
    if (!(isForced ? areRivals(own, other) && yieldsTo(own, other) : other.replaces.includes(own.clusterId)))
      return false;
    const { network, state } = this.#member;
    // The recovery used the data of one member of this cluster, called the original here. `formerUrls` lists the
    // members that the recovery left out, so the original is the member with no URL in that list. The member ID in
    // `other` is no help, because `other` may have joined the recovered cluster later.
    const isOriginal = ({ peerUrls }: ListedMember): boolean =>
      !peerUrls.some((url) => history.formerUrls.includes(url));
    const hasOriginal = state.membership
      .members()
      .some((each) => isOriginal(each) && network.activeSinceMs(each.id) !== null);
    const { identity } = this.#options;
    const { copies = [] } = identity.record;
    if (copies.includes(history.id)) return false;
    // The other cluster was recovered from the data of one of our members, A. If A is still connected to us, that
    // cluster is only a copy, such as a test restore. Store this fact on disk, because the copy keeps polling us for
    // days. Otherwise, if we restarted before A after a power failure, we would mistake the copy for a real recovery.
    if (hasOriginal) identity.update({ copies: [...copies, history.id].slice(-COPIES_MAX) });
    // Stop this member only once clients have written to the recovered cluster. Otherwise a read-only test restore
    // could stop a working cluster. A real recovery is not missed: the recovered cluster keeps polling this member, and
    // a later request reports its client writes.
    return !hasOriginal && other.use === "used";
  }

  /**
   * Handles a response from a member of the old cluster, which disaster recovery has replaced with this cluster.
   * Records any writes that only that old member holds, and warns if it still has a leader.
   *
   * The warning is needed because an old cluster that is configured with etcd's flags can keep running unnoticed. Its
   * members are fenced only when they connect to this cluster, and this cluster may have moved away from the addresses
   * that they know.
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
   * Asks the member at `url` whether it belongs to a second cluster that descends from the same data as this one. If
   * so, only one cluster may continue, chosen by client writes and then by which began later (history.ts). Stops this
   * member if the second cluster is chosen. Resolves with false if nothing responds at `url`.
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
    // Our request included our log position, from which the peer records the writes that its cluster lacks. If our log
    // has changed since we sent it, we may have acknowledged a write that the peer does not know about. The request is
    // then repeated once before this member stops.
    const isOutdated = !isRepeated && compareLogEnds(own.position.lastEntry, told.position.lastEntry) !== 0;
    if (other.replaces.includes(own.clusterId) && this.#isLeftOutBy(own, other)) {
      if (isOutdated) return this.#compare(url, true);
      this.#yield(url, leftOutText(other.history!, url));
    }
    if (!areRivals(own, other)) return true;
    if (own.use !== told.use || (isOutdated && yieldsTo(own, other))) return this.#compare(url, true);
    // If the peer's cluster must stop and ours continues, record the writes that only the peer holds. We also do this
    // when the peer sends us a request, but that request may never arrive if our address has changed.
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
   * Stops this member so that the cluster at `url`, which descends from the same data, can continue. Also sends this
   * member's final log position to that surviving cluster.
   *
   * The surviving cluster keeps a record of the writes that it lacks, until an operator imports them with `cluster
   * merge`. The record must include this member's last acknowledged write. Otherwise merging another member's older
   * data would close the record too early.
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
 * Of two clusters that descend from the same data, one must stop. Returns true if both of these hold: `rival` must
 * stop, and `rival` might hold acknowledged writes that `own` lacks.
 */
function losesWrites(rival: Profile, own: Profile): boolean {
  return (useAgainst(rival, own) === "used" || hasRecoveredMore(rival, own)) && yieldsTo(rival, own);
}

/**
 * Compares the data from which two clusters were recovered. Returns true if the cluster of `caller` may have started
 * with acknowledged writes that this member's cluster (`own`) lacks. Assumes that no client has written to the cluster
 * of `caller` since its recovery.
 */
function hasRecoveredMore(caller: Profile, own: Profile): boolean {
  if (caller.clusterId !== own.clusterId) return hasRescuedMore(caller, own);
  const [theirs, ours] = [caller.history?.fork, own.history?.fork];
  // If `caller` left our cluster with --force-new-cluster, our cluster already has every entry that `caller` had
  // committed before it left.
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
