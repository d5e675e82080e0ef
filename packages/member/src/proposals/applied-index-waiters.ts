/**
 * Lets callers wait until everything that was committed when they came is applied here, for a second at most. Only then may
 * a member say that something (a lease, a learner) does not exist: what creates it may be committed and not yet applied.
 */
import type { Clock } from "@quorate/platform";
import type { Consensus } from "../consensus/consensus.ts";

/** null: everything committed when the wait began is applied. */
export type AppliedDone = (error: AppliedWaitFailure | null) => void;

export type AppliedWaitFailure = "TimeoutWaitAppliedIndex" | "Stopped";

/** etcd's limit for such a wait. */
const LIMIT_MS = 1000;

interface Wait {
  readonly index: number;
  readonly untilMs: number;
  readonly done: AppliedDone;
}

export class AppliedIndexWaiters {
  readonly #consensus: Pick<Consensus, "appliedIndex" | "commitIndex" | "isApplyBlocked">;
  readonly #clock: Clock;
  /** One for each request under way, in order of arrival, which is also the order of their indexes and of their time limits. */
  readonly #waits: Wait[] = [];
  /** Like {@link #waits}; an entry that takes many turns to apply ends these as well. */
  readonly #briefWaits: Wait[] = [];
  #isStopped = false;

  constructor(consensus: Pick<Consensus, "appliedIndex" | "commitIndex" | "isApplyBlocked">, clock: Clock) {
    this.#consensus = consensus;
    this.#clock = clock;
  }

  /** Calls back, perhaps at once, when everything committed so far is applied here, or when a second has passed. */
  whenApplied(done: AppliedDone): void {
    this.#wait(this.#waits, done);
  }

  /** As {@link whenApplied}, but an entry that takes many turns to apply ends the wait, too: ask `isApplyBlocked` then. */
  whenAppliedOrBlocked(done: AppliedDone): void {
    if (this.#consensus.isApplyBlocked && !this.#isStopped) done(null);
    else this.#wait(this.#briefWaits, done);
  }

  /** Call once a turn: ends the waits whose entries are applied. */
  release(): void {
    const { appliedIndex, isApplyBlocked } = this.#consensus;
    release(this.#waits, appliedIndex);
    release(this.#briefWaits, isApplyBlocked ? Number.POSITIVE_INFINITY : appliedIndex);
  }

  /** Call once a heartbeat: ends the waits that have lasted a second. */
  expire(): void {
    if (this.#waits.length + this.#briefWaits.length === 0) return;
    const nowMs = this.#clock.monotonicMs();
    for (const waits of [this.#waits, this.#briefWaits]) {
      while (waits.length > 0 && waits[0]!.untilMs <= nowMs) waits.shift()!.done("TimeoutWaitAppliedIndex");
    }
  }

  /** Ends every wait, also those that begin later, with "Stopped". */
  stop(): void {
    this.#isStopped = true;
    for (const { done } of [...this.#waits.splice(0), ...this.#briefWaits.splice(0)]) done("Stopped");
  }

  #wait(waits: Wait[], done: AppliedDone): void {
    const { appliedIndex, commitIndex } = this.#consensus;
    if (this.#isStopped) done("Stopped");
    else if (appliedIndex >= commitIndex) done(null);
    else waits.push({ index: commitIndex, untilMs: this.#clock.monotonicMs() + LIMIT_MS, done });
  }
}

function release(waits: Wait[], appliedIndex: number): void {
  while (waits.length > 0 && waits[0]!.index <= appliedIndex) waits.shift()!.done(null);
}
