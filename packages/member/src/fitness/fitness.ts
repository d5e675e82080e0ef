/**
 * Gathers the evidence about this member's fitness once per tick, and passes it to the judgments (decision 0021).
 *
 *   ServiceDelay ── own waits ───────────┬─▶ Judgment ───▶ report: status, /readyz, metrics; interceptors/redirection.ts
 *   LinkProbes ──── the peers' vitals ───┴─▶ SlowLeader ─▶ an election without the leader
 *
 * While nothing waits, the only messages are the probes that etcd's members exchange too. A noticeable wait at any member
 * puts all on alert: they probe more often, and after a long wait the followers test themselves with linearizable reads.
 *
 * Safety never depends on this directory. Its effects are refused requests, dropped messages and early elections.
 */
import type { FitnessReport } from "@quorate/health";
import { idText } from "@quorate/membership";
import { type Message, MessageType, NO_NODE, type NodeId } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { ReadWaiter } from "../consensus/read-index-batcher.ts";
import type { WalWriter } from "../consensus/wal-writer.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { Judgment } from "./judgment.ts";
import { LinkProbes } from "./link-probes.ts";
import { ServiceDelay } from "./service-delay.ts";
import { type LeaderEvidence, SlowLeader } from "./slow-leader.ts";
import type { Vitals } from "./vitals.ts";
import { WINDOW_TIMEOUTS } from "./wait-meters.ts";

interface FitnessDeps {
  readonly memberId: NodeId;
  readonly state: Pick<StateMachine, "confState" | "isStorageLagging" | "membership">;
  readonly consensus: Consensus;
  readonly network: Pick<PeerNetwork, "probe">;
  readonly walWriter: Pick<WalWriter, "writtenBytes">;
  readonly counters: Pick<MemberCounters, "leadersDeposed">;
}

type FitnessOptions = Pick<
  MemberOptions,
  "clock" | "electionTicks" | "grayFailover" | "heartbeatMs" | "log" | "preVote"
>;

export interface FitnessCallbacks {
  /** Returns the monotonic start time of the oldest pending proposal or request to the leader, or Infinity. */
  oldestRequestMs(): number;
  /** Called when this member begins to ignore its leader. It should campaign as if the leader had exited. */
  replaceLeader(id: NodeId): void;
}

/** A shorter election timeout counts as this long. Clients wait out a delay of less than a second better than a refusal. */
const TIMEOUT_MS_MIN = 1000;
/** A member that is cut off, or whose disk hangs, has waited for longer than this when it becomes unfit. */
const STALLED_TIMEOUTS = 3;

export class Fitness {
  /** True while clients are sent to other members. Hot path: read for each call. */
  isRedirecting = false;
  /** The election timeout, as the unit of all limits in this directory. */
  readonly timeoutMs: number;
  readonly #deps: FitnessDeps;
  readonly #options: FitnessOptions;
  readonly #callbacks: FitnessCallbacks;
  readonly #delay: ServiceDelay;
  readonly #judgment: Judgment;
  readonly #slowLeader: SlowLeader;
  readonly #links = new Map<NodeId, LinkProbes>();
  /** When a noticeable wait was last seen at this member, and at any member. */
  #ownWaitMs = Number.NEGATIVE_INFINITY;
  #anyWaitMs = Number.NEGATIVE_INFINITY;
  /** When this member was last impaired, or anything had waited for a whole election timeout. */
  #longWaitMs = Number.NEGATIVE_INFINITY;
  #wantedNewLeader = false;
  #isStarved = false;
  #isReady = false;
  #isReading = false;

  constructor(deps: FitnessDeps, options: FitnessOptions, callbacks: FitnessCallbacks) {
    const { electionTicks, heartbeatMs } = options;
    const timeoutMs = Math.max(electionTicks * heartbeatMs, TIMEOUT_MS_MIN);
    this.timeoutMs = timeoutMs;
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.#delay = new ServiceDelay(deps, { heartbeatMs, timeoutMs });
    this.#judgment = new Judgment(timeoutMs);
    this.#slowLeader = new SlowLeader(timeoutMs);
  }

  get report(): FitnessReport {
    const { cause, lagMs, longestMs } = this.#delay;
    const { deposed, isSuspected } = this.#slowLeader;
    const nowMs = this.#options.clock.monotonicMs();
    const starved = [...this.#links].filter(([, link]) => link.currentVitals(nowMs, WINDOW_TIMEOUTS)?.isStarved);
    return {
      verdict: this.#judgment.verdict,
      isRedirecting: this.isRedirecting,
      delayMs: Math.round(longestMs),
      ...(cause !== null && { cause }),
      lagMs: Math.round(lagMs),
      faultyLinks: [...this.#links].flatMap(([id, { fault }]) => (fault === null ? [] : { id: idText(id), fault })),
      ...(starved.length > 0 && { starvedPeers: starved.map(([id]) => idText(id)) }),
      suspectsLeader: isSuspected,
      ...(deposed !== null && { deposed: { id: idText(deposed.id), agoMs: Math.round(nowMs - deposed.atMs) } }),
    };
  }

  /** True if this member is fit, and nothing has been waiting for an election timeout. */
  get isFitToLead(): boolean {
    return this.#judgment.verdict === "fit" && this.#delay.currentMs < this.timeoutMs;
  }

  /** True if something has been waiting for so long that this member does not serve at all, rather than slowly. */
  get isStalled(): boolean {
    return this.#delay.currentMs >= STALLED_TIMEOUTS * this.timeoutMs;
  }

  /** True if the member `id` should not be given the leadership: it was deposed lately, or says that it is impaired. */
  distrusts(id: NodeId): boolean {
    const vitals = this.#links.get(id)?.currentVitals(this.#options.clock.monotonicMs());
    return this.#slowLeader.deposed?.id === id || vitals?.isImpaired === true;
  }

  /** True if the member `id`, which may be this one, says that its requests keep waiting. */
  isImpaired(id: NodeId): boolean {
    if (id === this.#deps.memberId) return this.#judgment.verdict !== "fit";

    // The sickest members are heard least often. A member that is still starting reports no wait.
    const vitals = this.#links.get(id)?.currentVitals(this.#options.clock.monotonicMs(), WINDOW_TIMEOUTS);
    return vitals?.isImpaired === true && vitals.isWaiting;
  }

  /** Call with each Raft message. Returns false if it must be dropped. Hot path: two comparisons for an append. */
  admits({ from, type }: Message): boolean {
    if (from === this.#slowLeader.ignored) return false;

    const isHeartbeat = type === MessageType.Heartbeat || type === MessageType.HeartbeatResp;
    if (isHeartbeat) this.#delay.heardHeartbeat(this.#options.clock.monotonicMs());
    return true;
  }

  /** Handles the vitals in a peer's probe, and returns this member's for the response. */
  exchangeVitals(id: NodeId, vitals: Vitals): Vitals {
    this.#heard(id, vitals);
    return this.#vitals(this.#options.clock.monotonicMs());
  }

  leaderChanged(leader: NodeId): void {
    if (leader === NO_NODE) return;

    const nowMs = this.#options.clock.monotonicMs();
    this.#delay.heardHeartbeat(nowMs);
    const hasDeposed = this.#slowLeader.leaderElected(leader, nowMs);
    if (hasDeposed) this.#deps.counters.leadersDeposed++;

    if (leader !== this.#deps.memberId) return;
    this.#judgment.elected();
    this.isRedirecting = false;
  }

  /** Call once per heartbeat interval, except on an observer. A member is judged only once it `isReady` for clients. */
  tick(isReady: boolean): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#isReady = isReady;
    this.#followMembership(nowMs);

    if (isReady) {
      this.#measure(nowMs);
      this.#judgeSelf(nowMs);
      this.#judgeLeader(nowMs);
    }

    const isAlert = nowMs - this.#anyWaitMs < WINDOW_TIMEOUTS * this.timeoutMs;
    for (const [id, link] of this.#links) {
      // The time until the next response counts against the leader, so it must get the chance to give one.
      const isLeaderInDoubt = id === this.#deps.consensus.leader && link.hasFailed;
      const isDue = link.tick(isAlert || isLeaderInDoubt, nowMs);
      if (isDue) this.#probe(id, link, nowMs);
    }

    const hasWaitedLong = nowMs - this.#longWaitMs < WINDOW_TIMEOUTS * this.timeoutMs;
    if (hasWaitedLong) this.#testRead();
  }

  /** A member whose files are gone lives on without ticks, and must let an operator log in to save a snapshot. */
  stop(): void {
    this.isRedirecting = false;
  }

  #followMembership(nowMs: number): void {
    const { memberId, state } = this.#deps;
    for (const id of this.#links.keys()) {
      if (state.membership.member(id) === undefined) this.#links.delete(id);
    }
    for (const { id } of state.membership.members()) {
      if (id !== memberId && !this.#links.has(id)) this.#links.set(id, new LinkProbes(this.timeoutMs, nowMs));
    }
  }

  #measure(nowMs: number): void {
    this.#delay.update(this.#leaderVitals()?.lastIndex ?? 0, nowMs);

    const longestMs = Math.max(this.#delay.currentMs, nowMs - this.#callbacks.oldestRequestMs());
    const isImpaired = this.#judgment.verdict !== "fit";
    if (longestMs >= this.timeoutMs || isImpaired) this.#longWaitMs = nowMs;
    if (longestMs < this.timeoutMs / 2 && !isImpaired) return;

    this.#ownWaitMs = nowMs;
    this.#anyWaitMs = nowMs;
  }

  #judgeSelf(nowMs: number): void {
    const { consensus, state } = this.#deps;
    const before = this.#judgment.verdict;

    // An unfit member has no clients, so the absence of long waits does not show that it has enough CPU time for them.
    const staysStarved = this.#isStarved && before === "unfit" && this.#delay.currentMs < this.timeoutMs;
    this.#isStarved = staysStarved || this.#delay.isStarved;

    const voters = this.#otherVoters().map((link) => ({
      vitals: link.currentVitals(nowMs) ?? this.#lateVitals(link, nowMs),
      isSilent: link.isSilent(nowMs),
    }));
    const dropsLargePackets = before === "unfit" && this.#links.get(consensus.leader)?.fault === "large-packets";
    const voteCount = state.confState.voters.length;
    this.#judgment.update(
      {
        delayMs: this.#delay.currentMs,
        dropsLargePackets,
        isStarved: this.#isStarved,
        isLeader: consensus.isLeader,
        voters,
        voteCount,
      },
      nowMs,
    );

    this.isRedirecting = this.#judgment.verdict === "unfit" && this.#options.grayFailover;
    if (this.#judgment.verdict !== before) this.#logVerdict();
  }

  /** A starved member reads vitals late. To become unfit it needs some since its last tick, for all may have been paused. */
  #lateVitals(link: LinkProbes, nowMs: number): Vitals | null {
    if (!this.#isStarved) return null;
    if (this.#judgment.verdict === "unfit") return link.currentVitals(nowMs, WINDOW_TIMEOUTS);

    const sinceTickMs = this.#delay.lastPauseMs + this.#options.heartbeatMs;
    return link.currentVitals(nowMs, sinceTickMs / this.timeoutMs);
  }

  #logVerdict(): void {
    const { log } = this.#options;
    const { verdict } = this.#judgment;
    const fields = { verdict, cause: this.#delay.cause };
    if (verdict === "fit") log.info("this member serves promptly again");
    else if (this.isRedirecting) log.warn("this member is unfit, and sends its clients to the others", fields);
    else log.warn("requests keep waiting at this member", fields);
  }

  #judgeLeader(nowMs: number): void {
    this.#slowLeader.update(this.#leaderEvidence(nowMs), nowMs);

    const wantsNewLeader = this.#wantsNewLeader(nowMs);
    if (wantsNewLeader && !this.#wantedNewLeader) {
      for (const each of this.#links.values()) each.hurry();
    }
    this.#wantedNewLeader = wantsNewLeader;
  }

  /** Returns null unless this member is a voter that follows a leader. */
  #leaderEvidence(nowMs: number): LeaderEvidence | null {
    const { consensus, memberId, state, walWriter } = this.#deps;
    const link = this.#links.get(consensus.leader);
    if (link === undefined || !state.confState.voters.includes(memberId)) return null;

    const { cause, forLeaderMs, longestMs, pausesOften } = this.#delay;
    const { isStarved = false, isSendingSnapshot = false } = this.#leaderVitals() ?? {};
    const isSlowItself = (cause === "cpu" || cause === "disk") && longestMs >= this.timeoutMs / 2;
    const areBothOverloaded = isStarved && pausesOften;
    const isExcused = isSlowItself || areBothOverloaded || isSendingSnapshot;

    // By their waits alone, the followers could not tell a starved leader from a distant one.
    const admitsStarvation = isStarved && link.currentVitals(nowMs)?.isImpaired === true;
    const waitMs = Math.max(forLeaderMs, link.waitMs(nowMs), admitsStarvation ? this.timeoutMs : 0);
    return { waitMs, isExcused, writtenBytes: walWriter.writtenBytes };
  }

  /** Without a pre-vote, a follower that is wrong about the others would disturb a healthy leader. */
  #wantsNewLeader(nowMs: number): boolean {
    const { grayFailover, preVote } = this.#options;
    return grayFailover && preVote && this.#slowLeader.wantsNewLeader(nowMs);
  }

  #probe(id: NodeId, link: LinkProbes, nowMs: number): void {
    this.#deps.network.probe(id, link.begin(this.#vitals(nowMs), nowMs), (outcome) => {
      link.ended(outcome);
      if (outcome.kind === "answered" && outcome.vitals !== null) this.#heard(id, outcome.vitals);
    });
  }

  #heard(id: NodeId, vitals: Vitals): void {
    const link = this.#links.get(id);
    if (link === undefined) return;

    const nowMs = this.#options.clock.monotonicMs();
    link.heard(vitals, nowMs);
    if (vitals.isWaiting) this.#anyWaitMs = nowMs;
    if (vitals.isWaitingLong) this.#testRead();

    // Both ends of a probe decide on the same exchange, so each has dropped the leader before the other asks for its vote.
    if (vitals.wantsNewLeader) this.#deposeIfAgreed(nowMs);
  }

  #deposeIfAgreed(nowMs: number): void {
    const { consensus, state } = this.#deps;
    const { leader, term } = consensus;
    if (leader === NO_NODE || leader !== consensus.leaderInRaft) return;

    const followers = this.#otherVoters().flatMap((link) => {
      const vitals = link.currentVitals(nowMs);
      return vitals?.term === term ? { vitals, longWaitsMs: link.longWaits.totalMs } : [];
    });
    if (!this.#slowLeader.isAgreed(this.#vitals(nowMs), followers, state.confState.voters.length)) return;

    this.#slowLeader.beginIgnoring(nowMs);
    this.#callbacks.replaceLeader(leader);
  }

  #vitals(nowMs: number): Vitals {
    const { consensus } = this.#deps;
    const isImpaired = this.#judgment.verdict !== "fit";
    const isWaiting = nowMs - this.#ownWaitMs < this.timeoutMs;
    return {
      term: consensus.term,
      lastIndex: consensus.lastEntry.index,
      isServing: this.#isReady && !isImpaired && this.#delay.longestMs < this.timeoutMs / 2,
      isImpaired: isImpaired || !this.#isReady,
      isWaiting,
      isWaitingLong: nowMs - this.#longWaitMs < this.timeoutMs,
      isStarved: isWaiting && this.#delay.isStarved,
      isSendingSnapshot: consensus.progress.some(({ pendingSnapshot }) => pendingSnapshot > 0),
      wantsNewLeader: this.#wantsNewLeader(nowMs),
    };
  }

  /** Starts a read on a follower. While it has no clients, nothing else shows whether it serves. */
  #testRead(): void {
    const { consensus } = this.#deps;
    const isFollower = consensus.leader !== NO_NODE && !consensus.isLeader;
    if (!isFollower || !this.#isReady || this.#isReading) return;

    this.#isReading = true;
    consensus.read(this.#testReader);
  }

  readonly #testReader: ReadWaiter = {
    readReady: () => {
      this.#isReading = false;
    },
    readFailed: () => {
      this.#isReading = false;
    },
  };

  /** Returns the last vitals of the current leader, if they are of its term. */
  #leaderVitals(): Vitals | null {
    const { leader, term } = this.#deps.consensus;
    const vitals = this.#links.get(leader)?.lastVitals;
    return vitals?.term === term ? vitals : null;
  }

  /** Returns the links to the other voters, or none if this member does not vote. */
  #otherVoters(): LinkProbes[] {
    const { memberId, state } = this.#deps;
    const { voters } = state.confState;
    if (!voters.includes(memberId)) return [];

    return voters.map((id) => this.#links.get(id)).filter((link) => link !== undefined);
  }
}
