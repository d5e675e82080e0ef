/**
 * Long work in slices, so that no request holds up the event loop for all others. Work that may touch millions of keys is a
 * generator that yields whenever its pace is used up; its driver calls it again in a later turn.
 *
 *     pace.left = 4096 ─▶ work.next() ─▶ … ─▶ yield        others get their turn
 *     pace.left = 4096 ─▶ work.next() ─▶ … ─▶ return       done
 *
 * A pace is counted in keys, not in time, so that the same work pauses at the same places on every run, which the simulator
 * needs. Work subtracts what it has done and yields only between two steps, so a pace may fall a little below zero.
 */
import type { Timers } from "./io-interfaces.ts";

export class WorkBudget {
  /** Keys that may still be touched before the next pause. Set by the driver before each `next`, above zero. */
  left: number;

  constructor(left: number) {
    this.left = left;
  }
}

/** Work that yields whenever its pace is used up. Any `next` may throw; the function that makes it says what. */
export type SlicedWork<Result> = Generator<undefined, Result, undefined>;

/** Does all the work at once. `budget` is the one that the work was made with. */
export function runToCompletion<Result>(work: SlicedWork<Result>, budget: WorkBudget): Result {
  for (;;) {
    // Set before each step, because work may set a number of its own.
    budget.left = Number.POSITIVE_INFINITY;
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** A new pace for work that is done at once, by {@link runToCompletion} or in one step. */
export function unlimitedBudget(): WorkBudget {
  return new WorkBudget(Number.POSITIVE_INFINITY);
}

/**
 * Work that is done a slice in each turn of the loop, from the turn after {@link begin} on until nothing is left:
 *
 *     begin ─▶ next turn: slice ─┬─ true: there is more ─▶ next turn: slice …
 *                                └─ false: it rests until `begin` is called again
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

  /** A slice will be done in the next turn. */
  get isDue(): boolean {
    return this.#isDue;
  }

  /** Call when there may be something to do, however often. */
  begin(): void {
    if (this.#isDue || this.#isStopped) return;
    this.#isDue = true;
    this.#timers.nextTurn(this.#next);
  }

  /** No slice is done any more. */
  stop(): void {
    this.#isStopped = true;
  }

  readonly #next = (): void => {
    this.#isDue = false;
    if (!this.#isStopped && this.#slice()) this.begin();
  };
}
