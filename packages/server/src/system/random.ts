/**
 * Random numbers from the operating system's cryptographic generator, read in blocks. The process creates one instance.
 * The simulator's seeded generator has a different name, so that the two are never confused.
 */
import { Buffer } from "node:buffer";
import { randomFillSync } from "node:crypto";
import type { Random } from "@quorate/platform";

const BLOCK_BYTES = 4096;
const BOUND_MAX = 4_294_967_296;

export class MachineRandom implements Random {
  readonly #block: Buffer = Buffer.allocUnsafeSlow(BLOCK_BYTES);
  #at: number = BLOCK_BYTES;

  below(bound: number): number {
    if (!Number.isInteger(bound) || bound < 1 || bound > BOUND_MAX) {
      throw new RangeError(`random bound ${bound} is not an integer from 1 to 2^32`);
    }
    // Rejection sampling: discard values at or above the last multiple of `bound`, because they would bias the result
    // toward small numbers.
    const complete = BOUND_MAX - (BOUND_MAX % bound);
    for (;;) {
      const value = this.#next();
      if (value < complete) return value % bound;
    }
  }

  #next(): number {
    if (this.#at === BLOCK_BYTES) {
      randomFillSync(this.#block);
      this.#at = 0;
    }
    const value = this.#block.readUInt32LE(this.#at);
    this.#at += 4;
    return value;
  }
}
