/** Times small single-threaded operations and prints their cost, for the microbenchmarks in the packages. */

/** A sink for results, so that V8 does not optimize the measured work away. */
let used = 0;

/**
 * Returns the nanoseconds per call of `run`, which is called `count` times with 0, 1, 2, …: the median of fifty
 * batches, and the tenth percentile, which other load on the machine affects least.
 */
export function timesOf(
  count: number,
  run: (i: number) => unknown,
): { readonly median: number; readonly best: number } {
  const batch = Math.ceil(count / 50);
  const batches: number[] = [];
  for (let i = 0; i < count;) {
    const end = Math.min(count, i + batch);
    const first = i;
    const start = process.hrtime.bigint();
    for (; i < end; i++) used += run(i) === undefined ? 0 : 1;
    batches.push(Number(process.hrtime.bigint() - start) / (end - first));
  }
  batches.sort((a, b) => a - b);
  return { median: median(batches), best: batches[Math.floor(batches.length / 10)]! };
}

export function measure(what: string, count: number, run: (i: number) => unknown): void {
  const { median, best } = timesOf(count, run);
  report(what, median, `ns  (${best.toFixed(0)})`);
}

export function report(what: string, value: number, unit: string): void {
  console.log(`${what.padEnd(62)} ${value.toFixed(value < 10 ? 2 : 0).padStart(8)} ${unit}`);
}

export function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)]!;
}

process.on("exit", () => {
  if (used < 0) console.log(used);
});
