/**
 * Lets callers wait, for at most a second, until this member has applied everything that was committed when they
 * arrived. Only then may a member report that a lease or a learner does not exist, because the entry that creates it
 * may be committed but not yet applied.
 */
import type { Clock } from "@quorate/platform";
import type { Consensus } from "../consensus/consensus.ts";

/** Called with null once everything that was committed when the wait began is applied. */
export type AppliedDone = (error: AppliedWaitFailure | null) => void;

export type AppliedWaitFailure = "TimeoutWaitAppliedIndex" | "Stopped";

/** The timeout of a wait, as in etcd. */
const LIMIT_MS = 1000;

interface Wait {
  readonly index: number;
  readonly untilMs: number;
  readonly done: AppliedDone;
}

export class AppliedIndexWaiters {
  readonly #consensus: Pick<Consensus, "appliedIndex" | "commitIndex" | "isApplyBlocked">;
  readonly #clock: Clock;
  /** One wait per request, in arrival order, which is also the order of their indexes and deadlines. */
  readonly #waits: Wait[] = [];
  /**
   * Waits that complete either when their index is applied, like {@link #waits}, or as soon as one very slow entry
   * blocks the applying of later entries.
   */
  readonly #briefWaits: Wait[] = [];
  #isStopped = false;

  constructor(consensus: Pick<Consensus, "appliedIndex" | "commitIndex" | "isApplyBlocked">, clock: Clock) {
    this.#consensus = consensus;
    this.#clock = clock;
  }

  /**
   * Calls `done`, possibly synchronously, when everything committed so far is applied. If that takes more than a
   * second, calls `done` with a timeout error.
   */
  whenApplied(done: AppliedDone): void {
    this.#wait(this.#waits, done);
  }

  /**
   * Like {@link whenApplied}, but also calls back as soon as a long-running entry blocks the applying of later entries.
   * The callback must check `isApplyBlocked` to tell the two cases apart.
   */
  whenAppliedOrBlocked(done: AppliedDone): void {
    if (this.#consensus.isApplyBlocked && !this.#isStopped) done(null);
    else this.#wait(this.#briefWaits, done);
  }

  /** Call once per event-loop turn. Completes the waits whose entries are applied. */
  release(): void {
    const { appliedIndex, isApplyBlocked } = this.#consensus;
    release(this.#waits, appliedIndex);
    release(this.#briefWaits, isApplyBlocked ? Number.POSITIVE_INFINITY : appliedIndex);
  }

  /** Call once per heartbeat interval. Fails the waits that have timed out. */
  expire(): void {
    if (this.#waits.length + this.#briefWaits.length === 0) return;
    const nowMs = this.#clock.monotonicMs();
    for (const waits of [this.#waits, this.#briefWaits]) {
      while (waits.length > 0 && waits[0]!.untilMs <= nowMs) waits.shift()!.done("TimeoutWaitAppliedIndex");
    }
  }

  /** Fails all current and future waits with "Stopped". */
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
