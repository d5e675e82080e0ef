/**
 * All randomness of a world. Each generator has a name and draws from the seed and that name alone, so what one part of the
 * simulation draws does not change what another does. That lets a failing world lose steps and still fail.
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

  /** True once in `times`; never if that is 0. */
  oneIn(times: number): boolean {
    return times > 0 && this.#random.below(times) === 0;
  }

  /** Uniform in [low, high). */
  between(low: number, high: number): number {
    return low + ((high - low) * this.#random.below(2 ** 20)) / 2 ** 20;
  }

  /** The list must not be empty. */
  pick<T>(list: readonly T[]): T {
    return list[this.#random.below(list.length)]!;
  }

  /** Null if the list is empty. */
  pickIfAny<T>(list: readonly T[]): T | null {
    return list.length === 0 ? null : this.pick(list);
  }

  /** Picks in proportion to the weights; null if all are 0. */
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

  /** The generator of this name, the same at every call. A branch reseeds it. */
  get(name: string): Prng {
    let get = this.#named.get(name);
    if (get === undefined) {
      get = new Prng(hashOf(this.#seed, name));
      this.#named.set(name, get);
    }
    return get;
  }

  /** A new generator for the choices of one step. */
  forStep(actor: string, number: number): Prng {
    return new Prng(mix(hashOf(this.#seed, actor), number));
  }

  /** Chooses a property of the world. The same name always gives the same, also after a branch. */
  parameter<T>(name: string, choices: readonly T[]): T {
    return new Prng(hashOf(this.#runSeed, name)).pick(choices);
  }

  /** From here on all generators draw from another seed. */
  branch(seed: number): void {
    this.#seed = mix(this.#seed, seed);
    for (const [name, get] of this.#named) get.reseed(hashOf(this.#seed, name));
  }
}

/** A 32-bit hash of a number and a text. */
export function hashOf(seed: number, text: string): number {
  let hash = mix(seed, text.length);
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
  return mix(hash, seed);
}

/** A 32-bit hash of two numbers, in which their order counts. */
export function mix(a: number, b: number): number {
  let hash = Math.imul(a ^ (a >>> 16), 0x85eb_ca6b) + Math.imul(b + 1, 0x9e37_79b9);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
