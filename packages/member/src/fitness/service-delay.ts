/**
 * Measures how long a request would have to wait at this member right now, and for what. It samples the member's state
 * once per tick, so it costs a request nothing. The delay is the longest of these waits:
 *
 *   event loop ── WAL write ── the leader's heartbeat ── ReadIndex round ── applying the leader's last entry
 *
 * The age of a proposal is no part of it, because one proposal may have been lost while all others succeed.
 */
import type { DelayCause } from "@quorate/health";
import { NO_NODE } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { LagTimer, LongWaits, WINDOW_TIMEOUTS } from "./wait-meters.ts";

export interface ServiceDelayDeps {
  readonly consensus: Pick<
    Consensus,
    | "appliedIndex"
    | "commitIndex"
    | "isHoldingAppends"
    | "isLeader"
    | "lastEntry"
    | "leader"
    | "readRounds"
    | "savingSinceMs"
  >;
  readonly state: Pick<StateMachine, "isStorageLagging">;
}

export interface Timing {
  readonly heartbeatMs: number;
  /** The election timeout. */
  readonly timeoutMs: number;
}

/** The event loop reads the request, the entry, the end of the WAL write, and the commit index. */
const TURNS_PER_WRITE = 4;
/** A request may first wait for the batch before its own. */
const TURNS_MAX = 2 * TURNS_PER_WRITE;
/** A process is starved if its pauses fill this share of the time. */
const STARVED_SHARE = 0.5;
/**
 * A ReadIndex round has two round trips: the follower's to the leader, and the leader's to a quorum. Under load, the
 * average read also waits for half of the round before its own.
 */
const ROUND_TRIPS_PER_READ = 3;

export class ServiceDelay {
  /** The longest wait at the last tick. */
  currentMs = 0;
  /** On a follower: the longest wait for the leader's messages, at the last tick. */
  forLeaderMs = 0;
  /** How late the last tick was. */
  lastPauseMs = 0;
  /** The cause of the last noticeable delay within the window, or null. */
  cause: DelayCause | null = null;
  readonly #deps: ServiceDelayDeps;
  readonly #timing: Timing;
  /** From the leader's log to this member's state, to this member's log, and from a commit to this member's state. */
  readonly #lag = new LagTimer(0);
  readonly #receiving = new LagTimer(0);
  readonly #applying = new LagTimer(0);
  readonly #pauses: LongWaits;
  readonly #walWrites: LongWaits;
  /** The delays of the last election timeout, oldest first. */
  readonly #recentMs: number[] = [];
  #tickMs: number | null = null;
  #heartbeatMs = Number.NEGATIVE_INFINITY;
  #noticedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ServiceDelayDeps, timing: Timing) {
    const { timeoutMs } = timing;
    this.#deps = deps;
    this.#timing = timing;
    this.#pauses = new LongWaits({ longMs: timeoutMs / 10, timeoutMs });
    this.#walWrites = new LongWaits({ longMs: timeoutMs / 4, timeoutMs });
  }

  /** The longest wait of the last election timeout. */
  get longestMs(): number {
    return Math.max(0, ...this.#recentMs);
  }

  /** True if the last noticeable delay was a wait for CPU time. */
  get isStarved(): boolean {
    return this.cause === "cpu";
  }

  /** True if the event loop is often late, however briefly. */
  get pausesOften(): boolean {
    return this.#isFrequent(this.#pauses);
  }

  /** For how long this member has known of an entry that it has not applied. */
  get lagMs(): number {
    return this.#tickMs === null ? 0 : this.#lag.lagMs;
  }

  /** Call with each heartbeat, and with each response to one. */
  heardHeartbeat(nowMs: number): void {
    this.#heartbeatMs = nowMs;
  }

  /** Call at each tick. `leaderIndex` is the last index that the current leader has reported, or 0. */
  update(leaderIndex: number, nowMs: number): void {
    const { consensus } = this.#deps;
    const { heartbeatMs, timeoutMs } = this.#timing;
    if (this.#tickMs === null) this.#heartbeatMs = nowMs;

    const pauseMs = nowMs - (this.#tickMs ?? nowMs) - heartbeatMs;
    const walMs = nowMs - (consensus.savingSinceMs ?? nowMs);
    const readMs = nowMs - (consensus.readRounds.pendingSinceMs ?? nowMs);
    const silenceMs = consensus.isLeader ? 0 : nowMs - this.#heartbeatMs - heartbeatMs;
    this.#tickMs = nowMs;
    this.#pauses.update(pauseMs, nowMs);
    this.#walWrites.update(walMs, nowMs);

    const { appliedIndex, commitIndex, lastEntry } = consensus;
    this.#lag.update({ reached: appliedIndex, latest: Math.max(lastEntry.index, leaderIndex) }, nowMs);
    this.#receiving.update({ reached: lastEntry.index, latest: leaderIndex }, nowMs);
    this.#applying.update({ reached: appliedIndex, latest: commitIndex }, nowMs);

    // While one pause follows another, each step of a request waits for one.
    const eventLoopMs = Math.max(pauseMs, TURNS_PER_WRITE * Math.min(pauseMs, this.lastPauseMs));
    this.lastPauseMs = pauseMs;

    this.currentMs = Math.max(eventLoopMs, walMs, readMs, silenceMs, this.#lag.lagMs);
    this.forLeaderMs = Math.max(silenceMs, this.#receiving.lagMs, readMs / ROUND_TRIPS_PER_READ);
    this.#recentMs.push(this.currentMs);
    if (this.#recentMs.length > timeoutMs / heartbeatMs) this.#recentMs.shift();

    if (this.currentMs >= timeoutMs / 2) {
      this.cause = this.#causeOf({ eventLoopMs, walMs, silenceMs });
      this.#noticedMs = nowMs;
    } else if (nowMs - this.#noticedMs > WINDOW_TIMEOUTS * timeoutMs) {
      this.cause = null;
    }
  }

  #isFrequent({ totalMs }: LongWaits): boolean {
    return totalMs >= (WINDOW_TIMEOUTS * this.#timing.timeoutMs) / 4;
  }

  /** A starved process sees everything else late too, and a slow disk delays replication. Hence the order. */
  #causeOf({ eventLoopMs, walMs, silenceMs }: Record<"eventLoopMs" | "walMs" | "silenceMs", number>): DelayCause {
    const { consensus, state } = this.#deps;
    const { timeoutMs } = this.#timing;
    const isChief = (waitMs: number): boolean => waitMs >= this.currentMs / 2;

    // On a busy machine pauses are always frequent, but short ones do not explain a wait of many seconds.
    const pausesExplainIt = this.pausesOften && this.currentMs <= TURNS_MAX * this.#pauses.longestMs;
    if (isChief(eventLoopMs) || pausesExplainIt) return "cpu";
    if (isChief(walMs)) return "disk";

    // A process that hardly runs falls ever further behind, so its waits outgrow any pause.
    const hardlyRuns = this.#pauses.totalMs >= STARVED_SHARE * WINDOW_TIMEOUTS * timeoutMs;
    if (hardlyRuns) return "cpu";
    if (this.#isFrequent(this.#walWrites)) return "disk";
    if (consensus.isHoldingAppends || state.isStorageLagging) return "disk";
    if (consensus.leader === NO_NODE || silenceMs >= timeoutMs) return "no-leader";
    return isChief(this.#applying.lagMs) ? "cpu" : "replication";
  }
}
