/** Deterministic, mutually independent permutations. */
import { SeededRandom } from "@quorate/platform/simulated";

/** Returns the numbers below `count`, shuffled by `seed`. */
export function shuffled(count: number, seed: number): Uint32Array {
  const random = new SeededRandom(seed);
  const numbers = new Uint32Array(count);
  for (let i = 0; i < count; i++) {
    const other = random.below(i + 1);
    numbers[i] = numbers[other]!;
    numbers[other] = i;
  }
  return numbers;
}
