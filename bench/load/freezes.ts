/**
 * Notices when the whole machine stands still, as a shared virtual one sometimes does for seconds. A thread that only
 * sleeps does that, because the benchmark's own event loop may be busy.
 */
import { isMainThread, Worker, workerData } from "node:worker_threads";

const SLEEP_MS = 50;
/** A busy machine wakes a sleeping thread within a tenth of this. */
const FROZEN_MS = 500;
const ATTEMPTS_MAX = 5;

/** The number of freezes so far, and of the thread's wake-ups. */
const counts: Int32Array = isMainThread ? new Int32Array(new SharedArrayBuffer(8)) : workerData;
const [FREEZES, WAKE_UPS] = [0, 1];

if (isMainThread) new Worker(import.meta.filename, { workerData: counts, execArgv: [] }).unref();
else {
  for (let lastMs = performance.now(); ;) {
    Atomics.wait(counts, FREEZES, counts[FREEZES]!, SLEEP_MS);
    const nowMs = performance.now();
    if (nowMs - lastMs > FROZEN_MS) Atomics.add(counts, FREEZES, 1);
    lastMs = nowMs;
    Atomics.add(counts, WAKE_UPS, 1);
    Atomics.notify(counts, WAKE_UPS);
  }
}

/** Returns the number of freezes that have ended before this call. Blocks until the thread has next woken up. */
function freezeCount(): number {
  Atomics.wait(counts, WAKE_UPS, Atomics.load(counts, WAKE_UPS));
  return Atomics.load(counts, FREEZES);
}

/**
 * Runs `measure`, and repeats it if the machine has frozen meanwhile, even if that has made it fail. Rejects after five
 * such attempts.
 */
export async function unfrozen<Seen>(measure: () => Promise<Seen>): Promise<Seen> {
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    const before = freezeCount();
    const seen = measure();
    const [outcome] = await Promise.allSettled([seen]);
    if (freezeCount() === before) return seen;
    console.log(`bench: the machine froze for over ${FROZEN_MS} ms, so that measurement is discarded`);
    if (outcome.status === "rejected") console.error(outcome.reason);
  }
  throw new Error(`the machine froze in ${ATTEMPTS_MAX} measurements in a row`);
}
