/** The environment variables that change the number of rounds and the size of the benchmarks. */

const SCALE = positive("BENCH_SCALE") ?? 1;
export const ROUNDS: number = roundsOr(5);

/** Returns the number of rounds: BENCH_ROUNDS if it is set, else the benchmark's `usual` number. */
export function roundsOr(usual: number): number {
  const rounds = positive("BENCH_ROUNDS") ?? usual;
  if (!Number.isInteger(rounds)) throw new Error("BENCH_ROUNDS must be a whole number");
  return rounds;
}

/** Returns a count or a duration, multiplied by BENCH_SCALE. */
export function scaled(usual: number): number {
  return Math.max(1, Math.round(usual * SCALE));
}

/** Returns the number in the environment variable `name`, or else the scaled `usual` one. */
export function setting(name: string, usual: number): number {
  return positive(name) ?? scaled(usual);
}

function positive(name: string): number | undefined {
  const text = process.env[name];
  if (text === undefined) return undefined;
  if (!(Number(text) > 0)) throw new Error(`${name} must be a number above 0, not "${text}"`);
  return Number(text);
}
