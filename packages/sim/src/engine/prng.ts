/**
 * The source of all randomness in a simulation run. Each PRNG has a name, and is seeded only from the run's seed and
 * that name. Random draws in one part of the simulation therefore do not affect another part. This makes it possible to
 * minimize a failing run: actions can be removed without losing the failure.
 */
import type { Random } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";

export class Prng implements Random {
  #random: SeededRandom;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  reseed(seed: number): void {
    this.#random = new SeededRandom(seed);
  }

  below(bound: number): number {
    return this.#random.below(bound);
  }

  /** Returns true with probability 1 / `times`, and never if `times` is 0. */
  oneIn(times: number): boolean {
    return times > 0 && this.#random.below(times) === 0;
  }

  /** Returns a uniformly distributed number in [low, high). */
  between(low: number, high: number): number {
    return low + ((high - low) * this.#random.below(2 ** 20)) / 2 ** 20;
  }

  /** Returns a random element. The list must not be empty. */
  pick<T>(list: readonly T[]): T {
    return list[this.#random.below(list.length)]!;
  }

  /** Returns a random element, or null if the list is empty. */
  pickIfAny<T>(list: readonly T[]): T | null {
    return list.length === 0 ? null : this.pick(list);
  }

  /** Returns a random element in proportion to the weights, or null if all weights are 0. */
  weighted<T>(list: readonly T[], weightOf: (each: T) => number): T | null {
    const total = list.reduce((sum, each) => sum + weightOf(each), 0);
    let left = this.between(0, total);
    for (const each of list) {
      left -= weightOf(each);
      if (left < 0) return each;
    }
    return null;
  }
}

export class PrngRegistry {
  readonly #runSeed: number;
  #seed: number;
  readonly #named = new Map<string, Prng>();

  constructor(seed: number) {
    this.#runSeed = seed;
    this.#seed = seed;
  }

  /** Returns the PRNG with this name, creating it on first use. {@link branch} reseeds it. */
  get(name: string): Prng {
    let get = this.#named.get(name);
    if (get === undefined) {
      get = new Prng(hashOf(this.#seed, name));
      this.#named.set(name, get);
    }
    return get;
  }

  /** Returns a new PRNG for the random choices of one step (one numbered action of an actor). */
  forStep(actor: string, number: number): Prng {
    return new Prng(mix(hashOf(this.#seed, actor), number));
  }

  /**
   * Chooses a fixed parameter of the run from `choices`. The same name always gives the same choice, even after
   * {@link branch} has reseeded the PRNGs.
   */
  parameter<T>(name: string, choices: readonly T[]): T {
    return new Prng(hashOf(this.#runSeed, name)).pick(choices);
  }

  /** Reseeds all PRNGs, so that the run takes a different course from here on. */
  branch(seed: number): void {
    this.#seed = mix(this.#seed, seed);
    for (const [name, get] of this.#named) get.reseed(hashOf(this.#seed, name));
  }
}

/** Returns a 32-bit hash of a number and a string. */
export function hashOf(seed: number, text: string): number {
  let hash = mix(seed, text.length);
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
  return mix(hash, seed);
}

/** Returns an order-dependent 32-bit hash of two numbers. */
export function mix(a: number, b: number): number {
  let hash = Math.imul(a ^ (a >>> 16), 0x85eb_ca6b) + Math.imul(b + 1, 0x9e37_79b9);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
