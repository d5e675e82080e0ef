/** Orders that have nothing to do with each other, and are the same in every run. */
import { SeededRandom } from "@quorate/platform/simulated";

/** The numbers below `count`, in the order that `seed` gives. */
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
