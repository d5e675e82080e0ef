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
 * A long operation, written as a generator. It yields whenever it has spent its work budget (how much it may do in one
 * event-loop turn). Any `next` call may throw the errors that are documented on the function that created the
 * generator.
 */
export type SlicedWork<Result> = Generator<undefined, Result, undefined>;

/**
 * Runs a long operation to completion synchronously, instead of over several event-loop turns. `budget` must be the
 * same object that the operation was created with.
 */
export function runToCompletion<Result>(work: SlicedWork<Result>, budget: WorkBudget): Result {
  for (;;) {
    // Reset the budget (how much work the generator may do before it yields) before each resumption, because the
    // generator may overwrite it.
    budget.left = Number.POSITIVE_INFINITY;
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Returns a work budget (how much a generator may do before it yields) without a limit. Use it for work that runs
 * synchronously: through {@link runToCompletion}, or in a single `next` call.
 */
export function unlimitedBudget(): WorkBudget {
  return new WorkBudget(Number.POSITIVE_INFINITY);
}

/**
 * A background task that does a small part of its work (a time slice) in each event-loop turn. It starts in the turn
 * after {@link begin}, and continues until no work is left:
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

  /** True if this task is scheduled to do more of its work in the next event-loop turn. */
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
