/**
 * Asks and answers the questions of inquiry.ts for one open member. It settles which of two histories goes on, and testifies for members
 * that move. The host calls {@link IdentityMonitor.tick} about twice a second once the member has started.
 *
 * Invariants (the simulator's oracle `no-silent-loss` checks the second):
 *  - a member yields only on an answer from a URL that it has chosen itself, never on a caller's word;
 *  - the history that goes on has recorded the other's writes before it answers, so no member yields with writes that nobody knows of.
 */
import { compareEnds, type UnmergedWrites } from "@quorate/health";
import type { Member, MemberParts } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert, Backoff } from "@quorate/world";
import { MoveWitness } from "../address/witness.ts";
import { lineageOf } from "../disaster-recovery/lineage.ts";
import { hasRescuedMore, positionOf, unmergedOfRival, withCaller } from "../disaster-recovery/unmerged-writes.ts";
import type { Interruption } from "../supervisor/actions.ts";
import { timeText } from "../time-text.ts";
import { areRivals, type History, originText, useAgainst, yieldsTo } from "./history.ts";
import { HistoryKeeper } from "./history-keeper.ts";
import type { Answer, Inquire, InquiryOutcome, MoveRequest, Profile, Question } from "./inquiry.ts";
import type { MemberIdentity } from "./member-identity.ts";
import { PeerGate } from "./peer-gate.ts";
import { rivalAmong } from "./stranded-member.ts";

export interface IdentityMonitorOptions {
  readonly identity: MemberIdentity;
  /** Is not called before the member is made, which needs the gate. */
  readonly member: () => Member;
  readonly inquire: Inquire;
  /** As in MemberParts. */
  readonly firstPeers: MemberParts["firstPeers"];
  /** Whether the member updates its peer URL by itself, as with the cluster's own CA. */
  readonly canMove: boolean;
  /** Makes the record durable before it returns. */
  readonly unmerged: (record: UnmergedWrites) => void;
  /** May be called more than once. The host cuts off the member's clients at once. */
  readonly interrupt: (interruption: Interruption) => void;
}

/** A question may take an election timeout for each round trip, and at least this long. */
const ANSWER_MS_MIN = 1000;
/** Peer traffic shows a conflict many times a second. One URL is asked once in this time. */
const ASK_EVERY_MS = 1000;
/** Two recoveries of one cluster have no peer traffic with each other. So each asks at the former members' URLs, for this long. */
const FORMER_MS = 7 * 24 * 60 * 60_000;
const FORMER_BACKOFF = new Backoff({ minMs: 1000, maxMs: 15_000 });

export class IdentityMonitor {
  readonly gate: PeerGate;
  readonly witness: MoveWitness;
  readonly #options: IdentityMonitorOptions;
  readonly #keeper: HistoryKeeper;
  /** The last comparison with each URL. */
  readonly #comparisons = new Map<string, { readonly done: Promise<void>; endedMs: number }>();
  #isReady = false;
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
    this.#keeper = new HistoryKeeper({ ...options, gate: this.gate, ask: (url) => this.ask(url) });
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
      history: record.history,
      use: this.#keeper.use,
      // A learner remembers a leader that is gone.
      hasLeader: this.#isReady && (isLeader || member.network.activeSinceMs(leader) !== null),
      claim,
      position: positionOf(member),
    };
  }

  /**
   * Call when the member is ready. Resolves when clients may come: each member without a connection has answered or failed to, and so
   * has each former member if nobody has written to this history yet.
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
      ...(this.#keeper.use === "used" ? [] : this.#formerUrls),
    ];
    // An earlier comparison has not known whether this history is used.
    await Promise.all(urls.map((url) => this.#compare(url)));
    this.tick();
  }

  /** Resolves when the comparisons that are under way have ended. */
  async settled(): Promise<void> {
    await Promise.all([...this.#comparisons.values()].map(({ done }) => done));
  }

  tick(): void {
    if (this.#member.isStopping) return;
    void this.#checkStranded();
    if (!this.#isReady) return;
    void this.#keeper.learn();
    const nowMs = this.#member.options.clock.monotonicMs();
    if (nowMs < this.#formerDueMs) return;
    this.#formerDueMs = nowMs + FORMER_BACKOFF.delayMs(++this.#formerRoundCount);
    for (const url of this.#formerUrls) void this.#compareSoon(url);
  }

  /** May be called before the member starts, and not once it is stopping. */
  async answer({ from, move }: Question): Promise<Answer> {
    const own = this.profile;
    if (areRivals(own, from)) this.#answerRival(own, from);
    else if (move !== undefined && from.clusterId === own.clusterId && from.memberId !== own.memberId)
      return { from: own, testimony: await this.witness.testify(from, move) };
    return { from: own };
  }

  /** `roundTripCount`: how long the other member may work before it answers. */
  ask(url: string, move?: MoveRequest, roundTripCount = 1): Promise<InquiryOutcome> {
    const { heartbeatMs, electionTicks } = this.#member.options;
    if (this.#member.isStopping) return Promise.resolve({ kind: "unreachable" });
    const limitMs = roundTripCount * Math.max(ANSWER_MS_MIN, heartbeatMs * electionTicks);
    return this.#options.inquire(url, { from: this.profile, move }, limitMs);
  }

  /** The process that answers as `memberId` of this cluster at `url`; "" for an earlier release, and null if there is none. */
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

  /** Only the cluster's own CA shows that the process at a member's address belongs to this lineage. */
  async #checkStranded(): Promise<void> {
    const { canMove, firstPeers, identity, interrupt } = this.#options;
    const member = this.#member;
    const { consensus, network, options } = member;
    const isLost = (): boolean =>
      !member.isStopping &&
      !consensus.isLeader &&
      network.activeSinceMs(consensus.leader) === null &&
      (identity.record.history === null || this.#keeper.use === "undecided");
    if (!canMove || !isLost() || options.clock.monotonicMs() < this.#strandedDueMs) return;
    const listed = member.state.membership.members();
    const members = listed.some(({ id }) => id === member.id) ? listed : firstPeers;
    const urls = members.flatMap(({ id, peerUrls }) => (id === member.id ? [] : peerUrls.slice(0, 1)));
    this.#strandedDueMs = Number.POSITIVE_INFINITY;
    const outcomes = await Promise.all(urls.map((url) => this.ask(url)));
    this.#strandedDueMs = options.clock.monotonicMs() + ASK_EVERY_MS;
    const isLearner = members.some((each) => each.id === member.id && each.isLearner);
    const url = isLost() ? rivalAmong(this.profile, isLearner, outcomes) : null;
    if (url !== null)
      interrupt({
        kind: "historyReplaced",
        text: `the cluster that this member has joined has stopped, and another goes on at ${url}. Keep its data directory`,
      });
  }

  #completeRecord(): void {
    const { identity, canMove } = this.#options;
    const { record, peerUrl } = identity;
    const history = this.#keeper.completed();
    const incarnation = record.incarnation ?? (canMove ? ({ number: 0, peerUrl, stage: "listed" } as const) : null);
    if (history !== record.history || incarnation !== record.incarnation || record.forced !== null)
      identity.update({ history, incarnation, forced: null });
  }

  #answerRival(own: Profile, caller: Profile): void {
    const { clusterId, memberId, position } = caller;
    // A member that was restarted without its first flags advertises a default URL.
    const { membership } = this.#member.state;
    const listed = clusterId === own.clusterId ? membership.member(BigInt(`0x${memberId}`))?.peerUrls[0] : undefined;
    const former = own.history?.formerUrls.find((url) => url === caller.claim.peerUrl);
    const knownUrl = listed ?? own.history?.fork?.removedUrls[own.history.fork.removedIds.indexOf(memberId)] ?? former;
    // The caller may yield by this answer. If it was unused when it asked and has been used since, it asks again.
    const hasWrites = useAgainst(caller, own) === "used" || hasRecoveredMore(caller, own);
    const holder = { ...position, clusterId, peerUrl: knownUrl || caller.claim.peerUrl };
    const record = hasWrites && yieldsTo(caller, own) ? unmergedOfRival(own, caller, holder) : null;
    if (record !== null) this.#options.unmerged(record);
    if (knownUrl && yieldsTo(own, caller)) void this.#compareSoon(knownUrl);
  }

  /** The members of a replaced cluster are fenced only at the addresses that they know, which this cluster may have left. */
  #metReplaced({ clusterId, position, hasLeader }: Profile, peerUrl: string): void {
    const { options, state } = this.#member;
    const [record] = withCaller([], lineageOf(state)!, { ...position, clusterId, peerUrl });
    if (record !== undefined) this.#options.unmerged(record);
    if (!hasLeader) return;
    options.log.warn(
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

  /** Resolves with false if nobody answers at `url`. */
  async #compare(url: string): Promise<boolean> {
    if (this.#member.isStopping) return false;
    const told = this.#keeper.use;
    const outcome = await this.ask(url);
    if (outcome.kind === "unreachable" || this.#member.isStopping) return false;
    if (outcome.kind !== "answered") return true;
    const own = this.profile;
    const other = outcome.answer.from;
    if (own.replaces.includes(other.clusterId)) this.#metReplaced(other, url);
    if (!areRivals(own, other)) return true;
    if (own.use !== told) return this.#compare(url);
    const { log } = this.#member.options;
    if (yieldsTo(own, other)) this.#options.interrupt({ kind: "historyReplaced", text: yieldText(own, other, url) });
    else if (own.history?.fork?.removedIds.includes(other.memberId) !== true) {
      const fields = { "remote-peer-url": url, "history-id": own.history?.id, "remote-history-id": other.history?.id };
      log.warn(
        "another member has a different history, as after a restore or a forced start; the two do not talk",
        fields,
      );
    }
    return true;
  }
}

export function duplicateOf(memberId: bigint, peerUrl: string): Interruption {
  const text = `member ${idText(memberId)} runs at ${JSON.stringify(peerUrl)}, and this data directory is a copy of it, as on a cloned machine`;
  return { kind: "duplicate", text };
}

/** Whether a recovery that nobody has written to may have kept acknowledged writes that its rival `own` lacks. */
function hasRecoveredMore(caller: Profile, own: Profile): boolean {
  if (caller.clusterId !== own.clusterId) return hasRescuedMore(caller, own);
  const [theirs, ours] = [caller.history?.fork, own.history?.fork];
  return theirs !== undefined && ours !== undefined && compareEnds(theirs.upTo, ours.upTo) > 0;
}

function yieldText(own: Profile, other: Profile, url: string): string {
  const since = (history: History): string => `${originText(history)} at ${timeText(history.atMs)}`;
  if (useAgainst(own, other) === "used") {
    assert(other.history !== null, "a used history yields only to a later one");
    return (
      `the cluster has had ${since(other.history)}, as ${url} says, and goes on without this member. ` +
      "Keep its data directory, which may have writes that the cluster lacks"
    );
  }
  assert(own.history !== null, "an unknown history counts as used");
  return `this member's data is from ${since(own.history)}, but the cluster goes on at ${url}, with a leader and another history`;
}
