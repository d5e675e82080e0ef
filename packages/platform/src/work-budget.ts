/**
 * Splits long work into time slices, so that no request blocks the event loop. Work that may touch millions of keys is
 * a generator that yields whenever its budget is spent; its driver resumes it in a later event-loop turn.
 *
 *     budget.left = 4096 ─▶ work.next() ─▶ … ─▶ yield        other work runs
 *     budget.left = 4096 ─▶ work.next() ─▶ … ─▶ return       done
 *
 * A budget is counted in keys, not in time, so that the same work yields at the same points in every run, which the
 * simulator needs. The work subtracts what it has done and yields only between steps, so a budget may drop slightly
 * below zero.
 */
import type { Timers } from "./io-interfaces.ts";

export class WorkBudget {
  /**
   * The number of keys that the work may still process before it yields. The caller that drives the generator sets it
   * above zero before each `next`.
   */
  left: number;

  constructor(left: number) {
    this.left = left;
  }
}

/**
 * A long operation, as a generator that yields whenever its work budget is spent. Any `next` call may throw the errors
 * that are documented on the function that created the generator.
 */
export type SlicedWork<Result> = Generator<undefined, Result, undefined>;

/** Runs the work to completion synchronously. `budget` must be the one that the work was created with. */
export function runToCompletion<Result>(work: SlicedWork<Result>, budget: WorkBudget): Result {
  for (;;) {
    // Reset the work budget before each resumption of the generator, because the generator may overwrite the budget.
    budget.left = Number.POSITIVE_INFINITY;
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Returns an unlimited work budget, for work that runs synchronously: through {@link runToCompletion}, or in a single
 * `next` call.
 */
export function unlimitedBudget(): WorkBudget {
  return new WorkBudget(Number.POSITIVE_INFINITY);
}

/**
 * A task that runs one time slice per event-loop turn, from the turn after {@link begin} until no work is left:
 *
 *     begin ─▶ next turn: slice ─┬─ true: there is more ─▶ next turn: slice …
 *                                └─ false: idle until `begin` is called again
 */
export class SlicedTask {
  readonly #timers: Timers;
  readonly #slice: () => boolean;
  #isDue = false;
  #isStopped = false;

  constructor(timers: Timers, slice: () => boolean) {
    this.#timers = timers;
    this.#slice = slice;
  }

  /** True if a time slice of this task is scheduled for the next event-loop turn. */
  get isDue(): boolean {
    return this.#isDue;
  }

  /** Schedules the task. Call it whenever there may be work; repeated calls are harmless. */
  begin(): void {
    if (this.#isDue || this.#isStopped) return;
    this.#isDue = true;
    this.#timers.nextTurn(this.#next);
  }

  /** Stops the task permanently. */
  stop(): void {
    this.#isStopped = true;
  }

  readonly #next = (): void => {
    this.#isDue = false;
    if (!this.#isStopped && this.#slice()) this.begin();
  };
}
