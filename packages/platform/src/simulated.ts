/** A manually advanced clock and a seeded PRNG, for tests, benchmarks and the simulator. */
import type { Clock, Random, Timer, Timers } from "./io-interfaces.ts";

interface SetTimer extends Timer {
  readonly atMs: number;

  readonly fire: () => void;
}

/**
 * A clock, timers and event-loop turns that advance only when the caller drives them. Timers fire in order of their due
 * time, and on a tie in the order in which they were set.
 */
export class ManualPlatform implements Clock, Timers {
  nowMs = 1000;
  /** Milliseconds since the epoch when `nowMs` is 0. */
  readonly #epochMs = 1_700_000_000_000;
  readonly #timers = new Set<SetTimer>();
  #turns: (() => void)[] = [];

  monotonicMs(): number {
    return this.nowMs;
  }

  wallMs(): number {
    return this.#epochMs + this.nowMs;
  }

  after(delayMs: number, fire: () => void): Timer {
    const timer: SetTimer = {
      atMs: this.nowMs + delayMs,

      fire,
      cancel: () => {
        this.#timers.delete(timer);
      },
    };
    this.#timers.add(timer);
    return timer;
  }

  nextTurn(run: () => void): void {
    this.#turns.push(run);
  }

  /** The number of timers that are set and have not fired. */
  get timerCount(): number {
    return this.#timers.size;
  }

  /**
   * Runs all callbacks deferred to the next turn. Callbacks that they defer wait for another call. Returns false if
   * there were none.
   */
  runTurn(): boolean {
    const turns = this.#turns;
    this.#turns = [];
    for (const run of turns) run();
    return turns.length > 0;
  }

  /** Runs simulated event-loop turns until no deferred callbacks remain. */
  turn(): void {
    while (this.runTurn()) {}
  }

  /**
   * Advances the simulated time by `ms`. Fires the due timers in order, and runs all deferred callbacks after each
   * timer.
   */
  pass(ms: number): void {
    const untilMs = this.nowMs + ms;
    this.turn();
    while (this.fireNext(untilMs)) this.turn();
  }

  /**
   * Advances time to the next timer due by `untilMs` and fires it. If there is none, advances time to `untilMs` and
   * returns false.
   */
  fireNext(untilMs: number): boolean {
    let next: SetTimer | null = null;
    for (const timer of this.#timers) {
      if (timer.atMs > untilMs) continue;
      if (next === null || timer.atMs < next.atMs) next = timer;
    }
    if (next === null) {
      this.nowMs = untilMs;
      return false;
    }
    this.#timers.delete(next);
    this.nowMs = Math.max(this.nowMs, next.atMs);
    next.fire();
    return true;
  }

  /** Drops all timers and deferred callbacks, as a process exit does. */
  forget(): void {
    this.#timers.clear();
    this.#turns = [];
  }
}

/** The splitmix32 generator: every seed, also a small one, gives a well-mixed sequence. Not for secrets. */
export class SeededRandom implements Random {
  #state: number;

  constructor(seed: number) {
    this.#state = seed | 0;
  }

  below(bound: number): number {
    return Math.floor((this.#next() / 4_294_967_296) * bound);
  }

  /** Returns true with probability 1 / `times`. */
  oneIn(times: number): boolean {
    return this.below(times) === 0;
  }

  /** Returns a random element. The list must not be empty. */
  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)]!;
  }

  #next(): number {
    this.#state = (this.#state + 0x9e37_79b9) | 0;
    let mixed = this.#state ^ (this.#state >>> 16);
    mixed = Math.imul(mixed, 0x21f0_aaad);
    mixed ^= mixed >>> 15;
    mixed = Math.imul(mixed, 0x735a_2d97);
    mixed ^= mixed >>> 15;
    return mixed >>> 0;
  }
}
