/**
 * Random numbers from the operating system's cryptographic generator. The process creates one instance.
 * The simulator's seeded generator has a different name, so that the two are never confused.
 */
import { randomInt } from "node:crypto";
import type { Random } from "@quorate/platform";

const BOUND_MAX = 4_294_967_296;

export class MachineRandom implements Random {
  below(bound: number): number {
    if (!Number.isInteger(bound) || bound < 1 || bound > BOUND_MAX) {
      throw new RangeError(`random bound ${bound} is not an integer from 1 to 2^32`);
    }
    return randomInt(bound);
  }
}
