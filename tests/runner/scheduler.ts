/**
 * Runs jobs in parallel, as many as keep the cores busy. Some tests compute and others wait for elections, so a fixed number would
 * either waste the cores or starve the members. All jobs have the same priority.
 */
import { availableParallelism, cpus } from "node:os";

/** How often the machine's load is measured. At most one job is added each time. */
const SAMPLE_MS = 500;
/** A further job starts if this many cores were idle during the last two samples. */
const IDLE_CORES_MIN = 0.3;
const JOBS_PER_CORE_MAX = 3;

/** Calls `run` for each job in order, and resolves when all calls have. One job per core always runs. */
export async function runInParallel<Job>(jobs: readonly Job[], run: (job: Job) => Promise<void>): Promise<void> {
  const cores = availableParallelism();
  const waiting = [...jobs];
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let runningCount = 0;
  const startNext = (): void => {
    runningCount++;
    run(waiting.shift()!).then(() => {
      runningCount--;
      fill();
    }, reject);
  };
  const fill = (): void => {
    while (waiting.length > 0 && runningCount < cores) startNext();
    if (runningCount === 0) resolve();
  };
  const samples = [sampleOfMachine()];
  const timer = setInterval(() => {
    samples.push(sampleOfMachine());
    if (samples.length < 3) return;
    const [first, last] = [samples.shift()!, samples.at(-1)!];
    // The samples around a pause of the machine span more time, and say nothing about the jobs.
    const spanMs = last.atMs - first.atMs;
    const hasRoom = spanMs < 3 * SAMPLE_MS && (last.idleMs - first.idleMs) / spanMs >= IDLE_CORES_MIN;
    if (hasRoom && waiting.length > 0 && runningCount < cores * JOBS_PER_CORE_MAX) startNext();
  }, SAMPLE_MS);
  fill();
  await promise.finally(() => clearInterval(timer));
}

/** Like {@link runInParallel}, with `count` jobs at a time whatever the load. */
export async function runAtMost<Job>(
  count: number,
  jobs: readonly Job[],
  run: (job: Job) => Promise<void>,
): Promise<void> {
  const waiting = [...jobs];
  const work = async (): Promise<void> => {
    while (waiting.length > 0) await run(waiting.shift()!);
  };

  await Promise.all(Array.from({ length: count }, work));
}

function sampleOfMachine(): { readonly atMs: number; readonly idleMs: number } {
  return { atMs: performance.now(), idleMs: cpus().reduce((sum, { times }) => sum + times.idle, 0) };
}
