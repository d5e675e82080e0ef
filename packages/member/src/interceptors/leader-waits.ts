/**
 * Makes calls and health checks that require a leader wait for an election in progress.
 *
 * A follower forgets its leader as soon as it sees that the leader's process has exited (fast failover), and has no
 * leader until the election finishes. If it rejected calls immediately, every failover would surface as "no leader", on
 * which the Kubernetes API server drops its watch caches and all their watchers.
 *
 *   leader lost ─▶ calls wait ─┬─ a leader is known ─────────────────▶ they proceed, in arrival order
 *                              └─ two election timeouts have passed ─▶ they fail with "no leader"; later calls fail immediately
 *
 * The time counts from the loss of the leader, not from the call, so a partitioned member sends its clients elsewhere
 * without delay. A call waits at most half the time until its deadline, which leaves the client time to try another
 * member. A pause of the process counts toward that half, but not toward the election timeouts, because it halts the
 * election too.
 */
import { NO_NODE } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberOptions } from "../member-options.ts";
import { RequestBuffer } from "./request-buffer.ts";

/**
 * Calls wait for a new leader for this many election timeouts. If the first election fails, Raft starts another
 * election within that time.
 */
const ELECTION_TIMEOUTS = 2;
/**
 * The maximum number of waiting calls; further calls fail immediately. Resuming this many takes about 20 ms in one
 * event-loop turn.
 */
export const LEADER_WAITS_MAX = 10_000;

interface Wait {
  /** The waiting call; null for a health check. */
  readonly call: ServerCall | null;
  /** Monotonic time at which the wait fails, unless all waits fail earlier. */
  readonly untilMs: number;
  readonly done: (hasLeader: boolean) => void;
}

export type LeaderWaitsOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** True if the client wants the call to fail while there is no leader. */
export function requiresLeader(call: ServerCall): boolean {
  return call.metadata("hasleader") === "true";
}

export class LeaderWaits {
  readonly #consensus: Pick<Consensus, "leader">;
  readonly #options: LeaderWaitsOptions;
  readonly #flush: () => void;
  readonly #buffer = new RequestBuffer("NoLeader");
  #waits: Wait[] = [];
  /**
   * The monotonic time until which calls may wait for an election. Infinity while there is a leader. Until the first
   * leader is known, the time is in the past, so no call waits.
   */
  #untilMs = Number.NEGATIVE_INFINITY;
  /** The monotonic time at which this process was last seen to run. */
  #runningMs = 0;

  /** `flush` sends buffered client responses. It is needed for responses written outside the Raft processing loop. */
  constructor(consensus: Pick<Consensus, "leader">, options: LeaderWaitsOptions, flush: () => void) {
    this.#consensus = consensus;
    this.#options = options;
    this.#flush = flush;
  }

  /**
   * Calls `resume` with a copy of `request` once a leader is known, or fails the call with "no leader". `request` is
   * not retained.
   */
  hold(call: ServerCall, request: Uint8Array, resume: (request: Buffer) => void): void {
    const buffered = this.#buffer.open(call);
    if (!this.#mayWait || !buffered.add(request, 0, request.length)) return buffered.refuse();
    const halfwayMs = (this.#options.clock.monotonicMs() + call.deadlineMs) / 2;
    const done = (hasLeader: boolean): void => {
      const [copy] = buffered.take();
      if (!call.isOpen) return;
      if (hasLeader) resume(copy!);
      else buffered.refuse();
    };
    this.#waits.push({ call, untilMs: halfwayMs, done });
  }

  /**
   * Calls `done` with true if a leader is known, and with false otherwise. If an election might be in progress, first
   * waits until a leader is known or the wait times out. In all other cases, calls `done` immediately.
   */
  whenDecided(done: (hasLeader: boolean) => void): void {
    if (this.#consensus.leader !== NO_NODE) done(true);
    else if (this.#mayWait) this.#waits.push({ call: null, untilMs: Number.POSITIVE_INFINITY, done });
    else done(false);
  }

  /** Call when the leader or this member's role has changed. */
  leaderChanged(): void {
    const { electionTicks, heartbeatMs } = this.#options;
    const nowMs = this.#nowMs();
    if (this.#consensus.leader !== NO_NODE) this.#untilMs = Number.POSITIVE_INFINITY;
    else this.#untilMs = Math.min(this.#untilMs, nowMs + ELECTION_TIMEOUTS * electionTicks * heartbeatMs);
  }

  /**
   * Resumes the waiting calls if a leader is known. Call at the end of each event-loop turn, so that no later call
   * overtakes them.
   */
  release(): void {
    if (this.#waits.length > 0 && this.#consensus.leader !== NO_NODE) this.#endAll(true);
  }

  /** Fails the waits that have timed out. Call once per heartbeat interval. */
  tick(): void {
    const nowMs = this.#nowMs();
    if (this.#waits.length === 0) return;
    const waits = this.#waits;
    this.#waits = [];
    for (const wait of waits) {
      if (nowMs >= Math.min(wait.untilMs, this.#untilMs) || wait.call?.isOpen === false) wait.done(false);
      else this.#waits.push(wait);
    }
    this.#flush();
  }

  stop(): void {
    this.#untilMs = Number.NEGATIVE_INFINITY;
    this.#endAll(false);
  }

  get #mayWait(): boolean {
    return this.#nowMs() < this.#untilMs && this.#waits.length < LEADER_WAITS_MAX;
  }

  /** Returns the monotonic time. If a tick is overdue, it first prolongs the wait by the pause. */
  #nowMs(): number {
    const { clock, heartbeatMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const gapMs = nowMs - this.#runningMs;
    if (gapMs > 2 * heartbeatMs) this.#untilMs += gapMs - heartbeatMs;
    this.#runningMs = nowMs;
    return nowMs;
  }

  #endAll(hasLeader: boolean): void {
    for (const { done } of this.#waits.splice(0)) done(hasLeader);
  }
}
