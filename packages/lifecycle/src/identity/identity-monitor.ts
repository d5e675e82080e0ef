/**
 * Finds out whether a recovery, --force-new-cluster or a second bootstrap has left a second cluster in the place of
 * this member's cluster. If so, one of the two must "yield", which means that its members stop; history-comparison.ts
 * decides. This file also confirms other members' address changes.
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
 * - a member queries a URL named by a sender only if the built-in CA authenticates both sides, or if the member may
 *   have lost its disk, and so knows no other URL. Raft's transport sends to such URLs too;
 * - no member yields with writes that the surviving cluster has not recorded (the simulator's check `no-silent-loss`).
 */
import type { ObserverHello } from "@quorate/api/messages";
import { compareLogEnds, type ForeignCluster, type UnmergedWrites } from "@quorate/health";
import type { Member, MemberResources } from "@quorate/member";
import { idText, type Member as ListedMember } from "@quorate/membership";
import { assert, Backoff } from "@quorate/platform";
import { isoTimeText } from "@quorate/platform/formats";
import { AddressFence } from "../address/address-fence.ts";
import { lineageOf, type Supersession, supersessionFor } from "../disaster-recovery/lineage.ts";
import {
  positionIn,
  positionOf,
  positionText,
  unmergedOfRival,
  unmergedOfSecondRecovery,
  withCaller,
} from "../disaster-recovery/unmerged-writes.ts";
import type { Interruption } from "../supervisor/actions.ts";
import { idOf } from "./compatibility.ts";
import { trackFounder } from "./founder-watch.ts";
import { areRivals, type History, isSecondBootstrap, originText, useAgainst } from "./history.ts";
import { type Comparison, compareHistories, leavesOut, rivalAmong } from "./history-comparison.ts";
import { HistoryTracker } from "./history-tracker.ts";
import type {
  IdentityRequest,
  IdentityResponse,
  Inquire,
  InquiryOutcome,
  MoveRequest,
  Profile,
  Sender,
} from "./identity-protocol.ts";
import type { MemberIdentity } from "./member-identity.ts";
import { type NonceAgreement, startedIdsOf } from "./nonce-agreement.ts";
import { PeerGate } from "./peer-gate.ts";
import { disconnectedFrom, type Unfenced } from "./split-brain-detector.ts";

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

/** Stands for an address that only an untrusted caller has named, to which no operator must be sent. */
const UNLISTED = "an old member at an unlisted address";
/**
 * The minimum timeout for each round trip of an identity request. The election timeout is used instead if it is longer
 * than this.
 */
const TIMEOUT_MS_MIN = 1000;
/** The minimum interval between requests to one URL. Peer traffic can reveal the same conflict many times a second. */
const ASK_EVERY_MS = 1000;
/**
 * How long a recovered cluster keeps polling the URLs of the old cluster's members, and any cluster that of its removed
 * founder. If a second cluster has begun there, polling is the only way for the two clusters to discover each other.
 */
const FORMER_MS = 7 * 24 * 60 * 60_000;
const COPIES_MAX = 64;
const FORMER_BACKOFF = new Backoff({ minMs: 1000, maxMs: 15_000 });

export class IdentityMonitor {
  readonly gate: PeerGate;
  readonly fence: AddressFence;
  readonly nonce: Pick<NonceAgreement, "committed" | "termBegan">;
  readonly #options: IdentityMonitorOptions;
  readonly #tracker: HistoryTracker;
  /**
   * For each peer URL, the latest request that checks whether the peer there belongs to a second cluster that descends
   * from the same data as this one.
   */
  readonly #comparisons = new Map<string, { readonly done: Promise<void>; endedMs: number }>();
  /** The URLs at which a server of another history may still accept writes, and whether it could be verified. */
  readonly #unfenced = new Map<string, { readonly isTrusted: boolean }>();
  #finalReport: Promise<unknown> = Promise.resolve();
  #isReady = false;
  #isStranded = false;
  /** True once a running history has said that this member has never started in it. */
  #isKnownAsNew = false;
  #formerRoundCount = 0;
  #formerDueMs = 0;
  #strandedDueMs = 0;

  constructor(options: IdentityMonitorOptions) {
    this.#options = options;
    this.gate = new PeerGate(options.identity, {
      isRemoved: (id) => this.#member.state.membership.isRemoved(id),
      processAt: (url, id) => this.processAt(url, idText(id)),
      metHistory: (url) => void this.#compareSoon(url),
      mayJoinHistory: (id, claimedUrl) => this.#mayJoinHistory(id, claimedUrl),
      duplicate: (peerUrl) => options.interrupt(duplicateOf(this.#member.id, peerUrl)),
    });
    this.#tracker = new HistoryTracker({ ...options, gate: this.gate, ask: (url) => this.ask(url) });
    this.nonce = this.#tracker.nonce;
    this.fence = new AddressFence({ ...options, gate: this.gate, processAt: (url, id) => this.processAt(url, id) });
  }

  /** True if a recovery or a forced start began this member's history, so that old members may call. */
  get isRecovered(): boolean {
    const { history } = this.#options.identity.record;
    if (this.#member.isStopping) return false;
    return (history !== null && history.by !== "bootstrap") || lineageOf(this.#member.state) !== null;
  }

  /** For the member's status report: what responds at the addresses of former members, and cannot be verified. */
  get foreignClusters(): ForeignCluster[] {
    const urls = this.#unfencedUrls.filter((url) => !this.#unfenced.get(url)!.isTrusted);
    return urls.map((url) => ({ clusterId: "", peerUrl: url, claimedUrl: url, isCaller: false, isFormer: true }));
  }

  /** The former members that have not stopped, so that the split-brain detector must tell them of this cluster. */
  get unfenced(): Unfenced[] {
    if (this.#member.isStopping) return [];
    const { clusterId, memberId, history } = this.#options.identity.record;
    return this.#unfencedUrls.map((claimedUrl) => {
      // A forced start keeps both IDs.
      const lineage = history?.by === "force" ? null : lineageOf(this.#member.state);
      return {
        claimedUrl,
        clusterId: lineage?.replaces[0] ?? clusterId,
        memberId: lineage ? lineage.originalId : memberId,
      };
    });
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
      startedIds: startedIdsOf(member).map(idText),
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
    const urls = [...this.#disconnectedUrls, ...(this.#tracker.use === "used" ? [] : this.#formerUrls)];
    // Query these peers even if they were queried during startup. If one of them belongs to a second cluster with the
    // same origin, which cluster must stop depends on whether clients have written to ours, and that was unknown during
    // startup.
    // Clients are told the history when they connect, so a new member learns it first.
    await Promise.all([...urls.map((url) => this.#compare(url)), this.#tracker.learn()]);
    this.tick();
  }

  /** Compares histories with each disconnected peer. Resolves when all pending comparisons have completed. */
  async askOthers(): Promise<void> {
    for (const url of this.#disconnectedUrls) void this.#compareSoon(url);
    await Promise.all([...this.#comparisons.values()].map(({ done }) => done));
  }

  /**
   * Handles a Raft request that the peer `id` has rejected as coming from a removed member. `news` is null unless the
   * peer has said that its cluster replaces this one, which the build of commit f942494b says only when asked.
   */
  rejectedBy(id: bigint, news: Supersession | null): void {
    const url = this.#member.state.membership.member(id)?.peerUrls[0];
    if (url === undefined) return;
    if (news === null) void this.#compareSoon(url);
    else this.#superseded(url, news);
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
    this.#trackFounder();
    const nowMs = this.#member.options.clock.monotonicMs();
    if (nowMs < this.#formerDueMs) return;
    if (this.foreignClusters.length > 0) this.#formerRoundCount = 0;
    this.#formerDueMs = nowMs + FORMER_BACKOFF.delayMs(++this.#formerRoundCount);
    for (const url of this.#formerUrls) void this.#compareSoon(url);
    // The response is ignored, because that machine is free for other uses, such as a test restore. A second bootstrap
    // asks back.
    for (const url of this.#founderUrls) void this.ask(url);
  }

  /**
   * Handles POST /members/identity, in which a peer describes itself and its cluster, and gets this member's
   * description in return. May be called before the member starts. Resolves with null once it is stopping.
   */
  async answer({ from, move }: IdentityRequest): Promise<IdentityResponse | null> {
    if (this.#member.isStopping) return null;
    const own = this.profile;
    this.#meetCaller(own, from, true);
    const isPeer = from.clusterId === own.clusterId && from.memberId !== own.memberId && !areRivals(own, from);
    return move !== undefined && isPeer
      ? { from: own, testimony: await this.fence.testify(from, move) }
      : { from: own };
  }

  /** Like {@link answer}, for a caller whose certificate is revoked or expired. Null unless its history is related. */
  answerUntrusted({ from }: IdentityRequest): IdentityResponse | null {
    const own = this.profile;
    return this.#meetCaller(own, from, false).isRelated ? { from: own } : null;
  }

  /**
   * Returns the notice for the sender of any peer request, if this cluster has replaced the sender's; otherwise null.
   * The writes that only the sender holds are recorded first. An untrusted sender is offered no place in the cluster.
   */
  noticeFor(sender: Sender, isTrusted: boolean): Supersession | null {
    const news = supersessionFor(this.#member, sender.clusterId, isTrusted ? sender.memberId : "");
    if (news === null) return null;
    const [text = "", clusterId = sender.clusterId] = sender.position.split("@");
    const position = positionIn(text);
    if (position === null || sender.peerUrl === "") return news;
    if (idOf(clusterId) === null || clusterId === news.clusterId) return news;
    const peerUrl = isTrusted ? sender.peerUrl : (this.#knownUrlOf(sender, sender.peerUrl) ?? UNLISTED);
    const caller = { ...sender, ...position, clusterId, peerUrl };
    const lineage = lineageOf(this.#member.state)!;
    const isOld = lineage.replaces.includes(clusterId);
    this.#record(isOld ? withCaller([], lineage, caller)[0] : unmergedOfSecondRecovery(caller), isTrusted);
    return news;
  }

  /** Records the writes that a diverged observer has from the members that --force-new-cluster removed. */
  observerDiverged({ id, historyId, clientUrls, position, revision }: ObserverHello): void {
    const { record } = this.#options.identity;
    const history = record.forced === null ? record.history : this.#tracker.completed();
    const [own, peerUrl] = [{ ...this.profile, history }, clientUrls[0]];
    if (history?.fork === undefined || history.id === idText(historyId) || !position || !peerUrl) return;
    const other = { ...own, history: historyId === 0n ? null : { ...history, id: idText(historyId), fork: undefined } };
    // The observer may have entries that it has not applied, and does not say whether they change users or roles.
    const holds = {
      revision,
      lastEntry: { term: position.term, index: position.index },
      appliedIndex: 0,
      authVersion: 0,
    };
    const holder = { ...holds, clusterId: own.clusterId, memberId: idText(id), peerUrl };
    this.#record(unmergedOfRival(own, other, holder), true);
  }

  /**
   * Sends this member's description of itself (POST /members/identity) to the peer at `url`. `roundTripCount`
   * multiplies the timeout, to allow for work that the peer does before it responds.
   */
  ask(url: string, move?: MoveRequest, roundTripCount = 1, sender?: Sender): Promise<InquiryOutcome> {
    const { heartbeatMs, electionTicks } = this.#member.options;
    if (this.#member.isStopping) return Promise.resolve({ kind: "unreachable" });
    const limitMs = roundTripCount * Math.max(TIMEOUT_MS_MIN, heartbeatMs * electionTicks);
    return this.#options.inquire(url, { from: this.profile, move }, limitMs, sender);
  }

  /**
   * Resolves with the ID of the process that responds at `url` as member `memberId` of this cluster. Resolves with
   * null if that member runs etcd, or does not respond at `url`.
   */
  async processAt(url: string, memberId: string): Promise<string | null> {
    const outcome = await this.ask(url);
    if (outcome.kind !== "answered") return null;

    const { from } = outcome.answer;
    const isMember = from.clusterId === this.#options.identity.record.clusterId && from.memberId === memberId;
    return isMember ? from.claim.process : null;
  }

  get #member(): Member {
    return this.#options.member();
  }

  get #disconnectedUrls(): string[] {
    return disconnectedFrom(this.#member).flatMap(({ peerUrls }) => peerUrls);
  }

  get #unfencedUrls(): string[] {
    return [...this.#unfenced.keys()].filter((url) => this.#formerUrls.includes(url));
  }

  get #formerUrls(): string[] {
    const { history } = this.#options.identity.record;
    const { options, state, upstream } = this.#member;
    if (history === null || upstream !== null || options.clock.wallMs() > history.atMs + FORMER_MS) return [];
    const current = state.membership.members().flatMap(({ peerUrls }) => peerUrls);
    return history.formerUrls.filter((url) => !current.includes(url));
  }

  /**
   * True while the log has only the entries of a bootstrap or restore, and no election was seen. Such a member is new,
   * or has forgotten its votes and entries with its disk. Its start could not tell, if no peer responded then.
   */
  get #mayHaveLostDisk(): boolean {
    const { term, lastEntry } = this.#member.consensus;
    return !this.#isKnownAsNew && term === 1 && lastEntry.term === 1;
  }

  #mayJoinHistory(id: bigint, claimedUrl: string): boolean {
    if (!this.#mayHaveLostDisk) return true;
    void this.#compareSoon(this.#member.state.membership.member(id)?.peerUrls[0] ?? claimedUrl);
    return false;
  }

  #checkForLostDisk(own: Profile, other: Profile): void {
    const isOwnHistory = other.clusterId === own.clusterId && !areRivals(own, other);
    if (!this.#mayHaveLostDisk || !isOwnHistory || other.claim.nonce === undefined) return;

    if (other.startedIds?.includes(own.memberId)) this.#options.interrupt({ kind: "rolledBack" });
    else this.#isKnownAsNew = true;
  }

  get #founderUrls(): string[] {
    const { founder } = this.#options.identity.record;
    if (founder?.leftAtMs === undefined) return [];
    return this.#member.options.clock.wallMs() > founder.leftAtMs + FORMER_MS ? [] : [founder.peerUrl];
  }

  /** With the built-in CA, a second bootstrap makes a CA of its own, which neither members nor clients accept. */
  #trackFounder(): void {
    const { canMove, identity } = this.#options;
    const { id: ownId, options, state, upstream } = this.#member;
    if (canMove || upstream !== null) return;

    const { clusterId } = state.membership;
    const facts = { ownId, clusterId, members: state.membership.members(), wallMs: options.clock.wallMs() };
    const founder = trackFounder(identity.record.founder, facts);
    if (founder === identity.record.founder) return;

    identity.update({ founder });
    this.#formerRoundCount = 0;
    this.#formerDueMs = 0;
  }

  /**
   * Stops this member if it has been left behind (`rivalAmong`): while it was new or down, the other members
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
    // Any entry counts, because the member cannot find out which of its entries were committed.
    if (url !== null && consensus.lastEntry.index > 0) {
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

  /** Compares histories with a caller. If this member loses, it asks back, because it yields only on a response. */
  #meetCaller(own: Profile, caller: Profile, isTrusted: boolean): Comparison {
    const claimedUrl = caller.claim.peerUrl;
    const knownUrl = this.#knownUrlOf(caller, claimedUrl);
    const comparison = this.#meet(own, caller, knownUrl ?? (isTrusted ? claimedUrl : UNLISTED), isTrusted);
    if (comparison.loser !== "own") return comparison;
    if (this.#isLeftOutBy(own, caller) || isSecondBootstrap(own, caller)) void this.#compareSoon(claimedUrl);
    if (knownUrl !== undefined && areRivals(own, caller)) void this.#compareSoon(knownUrl);
    return comparison;
  }

  #meet(own: Profile, other: Profile, peerUrl: string, isTrusted: boolean): Comparison {
    const isLeftOut = isTrusted && this.#isLeftOutBy(own, other);
    const lineage = lineageOf(this.#member.state);
    const comparison = compareHistories({ own, other, lineage, peerUrl, isTrusted, isLeftOut });
    this.#record(comparison.unmerged, isTrusted);
    return comparison;
  }

  #record(record: UnmergedWrites | null | undefined, isTrusted: boolean): void {
    if (record) this.#options.unmerged(isTrusted ? record : { ...record, isUnverified: true });
  }

  /**
   * Returns a caller's peer URL according to this member's own records. They come first, because a member that was
   * restarted without its original flags advertises a default URL.
   */
  #knownUrlOf({ clusterId, memberId }: Pick<Sender, "clusterId" | "memberId">, claimedUrl: string): string | undefined {
    const { clusterId: ownId, history } = this.#options.identity.record;
    const listed = clusterId === ownId ? this.#member.state.membership.member(BigInt(`0x${memberId}`)) : undefined;
    const removedUrl = history?.fork?.removedUrls[history.fork.removedIds.indexOf(memberId)];
    return listed?.peerUrls[0] || removedUrl || history?.formerUrls.find((url) => url === claimedUrl);
  }

  /**
   * True if a recovery has left this member out of the cluster of `other`. False if the member whose data it used is
   * still running in this cluster, or was when the two first met: `other` is then only a copy, such as a test restore.
   */
  #isLeftOutBy(own: Profile, other: Profile): boolean {
    const { canMove, identity } = this.#options;
    if (!canMove || !leavesOut(other, own)) return false;
    const { id, formerUrls } = other.history!;
    const { copies = [] } = identity.record;
    if (copies.includes(id)) return false;
    const { network, state } = this.#member;
    // The original is the member that the recovery did not leave out. The member ID in `other` is no help, because
    // `other` may have joined the recovered cluster later.
    const isOriginal = ({ peerUrls }: ListedMember): boolean => !peerUrls.some((url) => formerUrls.includes(url));
    const hasOriginal = state.membership
      .members()
      .some((each) => isOriginal(each) && network.activeSinceMs(each.id) !== null);
    // The copy keeps polling for days, and this member may restart before the original after a power failure.
    if (hasOriginal) identity.update({ copies: [...copies, id].slice(-COPIES_MAX) });
    return !hasOriginal;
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
   * Compares histories with the member at `url`, and stops this member if it loses. Resolves with false if nothing
   * responds there.
   */
  async #compare(url: string, isRepeated = false): Promise<boolean> {
    if (this.#member.isStopping) return false;
    const told = this.profile;
    const outcome = await this.#exchange(url);
    if (this.#member.isStopping) return false;
    if (outcome.kind === "superseded") this.#superseded(url, outcome.news);
    const isTrusted = outcome.kind !== "untrusted";
    const other = "answer" in outcome ? outcome.answer?.from : undefined;
    const own = this.profile;
    if (other !== undefined && isTrusted) this.#checkForLostDisk(own, other);
    const comparison = other && this.#meet(own, other, url, isTrusted);
    const shouldStop = isTrusted ? comparison?.loser === "other" : (comparison?.isRelated ?? true);
    if (shouldStop && other?.hasLeader !== false) this.#unfenced.set(url, { isTrusted });
    else this.#unfenced.delete(url);
    if (other === undefined || !comparison!.isRelated) return outcome.kind !== "unreachable";
    // The peer has recorded our writes from the request. If we have acknowledged more since, it must hear of them first.
    const isLost = comparison!.loser === "own";
    const isOutdated = !isRepeated && compareLogEnds(own.position.lastEntry, told.position.lastEntry) !== 0;
    if (own.use !== told.use || (isOutdated && isLost)) return this.#compare(url, true);
    if (isLost) this.#yield(url, { kind: "historyReplaced", text: yieldText(own, other, url) });
    else this.#warnOf(own, other, url);
    return true;
  }

  /**
   * Sends the identity request of a comparison. A successor at a listed peer's address fences this member at once. One
   * at another address may be a copy, so it is only asked for its profile.
   */
  #exchange(url: string): Promise<InquiryOutcome> {
    const { id, state } = this.#member;
    if (!state.membership.members().some(({ peerUrls }) => peerUrls.includes(url))) return this.ask(url);
    const { clusterId, memberId } = this.#options.identity.record;
    const peerUrl = state.membership.member(id)?.peerUrls[0] ?? "";
    return this.ask(url, undefined, 1, { clusterId, memberId, peerUrl, position: positionText(this.#member) });
  }

  #superseded(peerUrl: string, news: Supersession): void {
    // A member whose Raft log goes beyond the recovered one would silently lose those writes if it joined.
    const hasMore = news.upTo !== undefined && compareLogEnds(this.#member.consensus.lastEntry, news.upTo) > 0;
    this.#yield(peerUrl, { ...news, memberId: hasMore ? null : news.memberId, kind: "superseded", peerUrl });
  }

  #warnOf(own: Profile, other: Profile, url: string): void {
    const { log } = this.#member.options;
    const fields = { "remote-peer-url": url, "history-id": own.history?.id, "remote-history-id": other.history?.id };
    // Members with etcd's flags are fenced only at the addresses that they know, from which this cluster may have moved.
    if (own.replaces.includes(other.clusterId) && other.hasLeader) {
      log.warn(
        "the cluster that this one has replaced still takes writes: stop its members, unless this one is only a copy for a test",
        fields,
      );
    } else if (areRivals(own, other) && own.history?.fork?.removedIds.includes(other.memberId) !== true) {
      log.warn(
        "another member has a different history, as after a restore, a forced start or a lost disk; the two do not talk",
        fields,
      );
    }
  }

  /**
   * Stops this member so that the cluster at `url`, which descends from the same data, can continue. Also sends this
   * member's final log position to that surviving cluster.
   *
   * The surviving cluster keeps a record of the writes that it lacks, until an operator imports them with `cluster
   * merge`. The record must include this member's last acknowledged write. Otherwise merging another member's older
   * data would close the record too early.
   */
  #yield(url: string, interruption: Interruption): void {
    if (!this.#member.isStopping) this.#finalReport = Promise.all([this.#finalReport, this.#exchange(url)]);
    this.#options.interrupt(interruption);
  }
}

export function duplicateOf(memberId: bigint, peerUrl: string): Interruption {
  const text = `member ${idText(memberId)} runs at ${JSON.stringify(peerUrl)}, and this data directory is a copy of it, as on a cloned machine`;
  return { kind: "duplicate", text };
}

function since(history: History): string {
  return `${originText(history)} at ${isoTimeText(history.atMs)}`;
}

function yieldText(own: Profile, other: Profile, url: string): string {
  if (isSecondBootstrap(own, other)) {
    return (
      `it began a new cluster with an empty disk, but was a member of the cluster at ${url}, which has the same cluster ID and other data ` +
      "(a separate cluster needs another --initial-cluster-token and --data-dir). " +
      'Keep its data directory: "quorate cluster status" at that cluster tells how to merge its writes'
    );
  }
  if (other.replaces.includes(own.clusterId) || useAgainst(own, other) === "used") {
    assert(other.history !== null, "a used history yields only to a later one");
    return (
      `the cluster has had ${since(other.history)}, as ${url} says, and goes on without this member. ` +
      "Keep its data directory, which may have writes that the cluster lacks"
    );
  }
  assert(own.history !== null, "an unknown history counts as used");
  return `this member's data is from ${since(own.history)}, but the cluster goes on at ${url}, with a leader and another history`;
}
