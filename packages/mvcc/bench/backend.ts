/**
 * Benchmarks the backend: commit throughput for batches of 10,000 records of 300 bytes, event-loop stalls during a
 * commit, and reads and scans from memory and from storage.
 *
 *     node packages/mvcc/bench/backend.ts [directory]
 *
 * The directory (default: a temporary one) should be on the disk to be measured. Results are recorded at the end of
 * this file.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { measure, median, report } from "../../../bench/timing.ts";
import { storageMachine } from "../../host/src/storage/storage-threads.ts";
import { Backend } from "../src/backend/backend.ts";
import { RecordSpan } from "../src/backend/storage.ts";
import { RevisionStorage } from "../src/storage/revision-storage.ts";

const BATCH = 10_000;
const BATCHES = 20;
const RECORD_BYTES = 300;

const directory = process.argv[2] ?? mkdtempSync(join(tmpdir(), "quorate-bench-"));
const started = performance.now();
let storage = new RevisionStorage({ platform: storageMachine(), directory: join(directory, "storage") });
report("create and open", performance.now() - started, "ms");
let backend = new Backend({ storage });

const record = Buffer.alloc(RECORD_BYTES, 7);
let main = 1;
/** Accumulates the bytes read, so that the compiler cannot optimize the reads away. */
let sink = 0;

let appendMs = 0;
const flushCallMs: number[] = [];
const commitMs: number[] = [];
const stallMs: number[] = [];
for (let batch = 0; batch < BATCHES; batch++) {
  const before = performance.now();
  for (let i = 0; i < BATCH; i++) {
    const span = backend.reserve(++main, 0, false, RECORD_BYTES);
    record.copy(span.buffer, span.start);
  }
  backend.applied(main, 1);
  appendMs += performance.now() - before;
  const requestedMs = performance.now();
  const committed = flush();
  flushCallMs.push(performance.now() - requestedMs);
  stallMs.push(await longestTurnUntil(committed));
  commitMs.push(performance.now() - requestedMs);
}
const warm = commitMs.slice(1);
report("append", (appendMs / (BATCH * BATCHES)) * 1000, "µs a record");
report("first commit, starts the worker", commitMs[0]!, "ms");
report("commit of 10,000 records, median", median(warm), "ms");
report("commit throughput", (BATCH / median(warm)) * 1000, "records/s");
report("flush(), its synchronous part, median", median(flushCallMs.slice(1)), "ms");
report("longest turn of the loop during a commit, median", median(stallMs.slice(1)), "ms");
report("longest turn of the loop during a commit, worst", Math.max(...stallMs.slice(1)), "ms");
const idleMs: number[] = [];
for (let i = 0; i < BATCHES; i++) {
  idleMs.push(await longestTurnUntil(new Promise((resolve) => setTimeout(resolve, median(warm)))));
}
report("the same with no commit, median", median(idleMs), "ms");
report("the same with no commit, worst", Math.max(...idleMs), "ms");

const held = main - 1;
const span = new RecordSpan();
measure("read from storage, sequential", BATCH * 10, (i) => {
  storage.readRecord(2 + i, 0, false, span);
  sink += span.buffer[span.end - 1]!;
});
measure("read from storage, random", BATCH * 10, (i) => {
  storage.readRecord(2 + ((i * 7919) % held), 0, false, span);
  sink += span.buffer[span.end - 1]!;
});
const first = backend.append(++main, 0, false, record, 0, RECORD_BYTES);
const newest = main;
measure("read from memory", 1_000_000, () => {
  backend.read(first, newest, 0, false, span);
  sink += span.buffer[span.end - 1]!;
});
const visitor = {
  visit(_main: number, _sub: number, _isTombstone: boolean, bytes: Uint8Array, _start: number, end: number): boolean {
    sink += bytes[end - 1]!;
    return true;
  },
};
backend.scanRecords(held - BATCH, 0, visitor);
const scanned = performance.now();
backend.scanRecords(0, 0, visitor);
report("scan", ((performance.now() - scanned) / (BATCH * BATCHES)) * 1000, "µs a record");
measure("scan of one record", 20_000, (i) => {
  storage.scanRecords(2 + ((i * 7919) % held), 0, {
    visit(_main, _sub, _isTombstone, bytes) {
      sink += bytes[0]!;
      return false;
    },
  });
});

const dropped = performance.now();
for (let i = 0; i < BATCH; i++) backend.drop(2 + ((i * 7919) % held), 0, false);
backend.applied(main, 1);
await flush();
report("drop and delete 10,000 scattered records", performance.now() - dropped, "ms");
const defragmented = performance.now();
await new Promise<void>((resolve) => storage.defragment(() => resolve()));
report(`defragment ${Math.round(storage.sizeBytes() / 1e6)} MB`, performance.now() - defragmented, "ms");

await new Promise<void>((resolve) => storage.close(() => resolve()));
const reopening = performance.now();
storage = new RevisionStorage({ platform: storageMachine(), directory: join(directory, "storage") });
backend = new Backend({ storage });
report("open again", performance.now() - reopening, "ms");
report("resident set", process.memoryUsage.rss() / 1e6, "MB");
await new Promise<void>((resolve) => storage.close(() => resolve()));
if (process.argv[2] === undefined) rmSync(directory, { recursive: true });
if (sink === 0) throw new Error("nothing was read");

function flush(): Promise<void> {
  return new Promise((resolve, reject) => {
    backend.flush((error) => (error === null ? resolve() : reject(error)));
  });
}

/** Spins the event loop until the promise settles. Returns the longest iteration, in milliseconds. */
async function longestTurnUntil(settled: Promise<void>): Promise<number> {
  let isSettled = false;
  void settled.then(() => {
    isSettled = true;
  });
  let longest = 0;
  while (!isSettled) {
    const before = performance.now();
    await new Promise((resolve) => setImmediate(resolve));
    longest = Math.max(longest, performance.now() - before);
  }
  return longest;
}

/*
 * Results. Node 24.21, 2 virtual cores, virtio disk; medians of three runs. The records are identical, so they compress
 * to a few bytes and all fit in the storage's cache. bench/cold-reads.ts measures cache misses.
 *
 *     create and open a new directory                  4.5 ms
 *     open an existing one                             4.0 ms
 *     append a record of 300 bytes                     0.70 µs
 *     first commit, which starts the worker          298 ms      (in the worker, off the event loop)
 *     commit of 10,000 records                         7.6 ms    1.3 million records/s, synced
 *     flush(), its synchronous part                    0.14 ms
 *     longest turn of the loop during a commit         0.41 ms   without a commit 0.23 ms
 *     read from memory                                 0.024 µs
 *     read from storage, sequential / random           0.45 / 0.74 µs
 *     scan                                             0.26 µs a record
 *     scan of one record                               2.6 µs
 *     drop 10,000 scattered records                   68 ms
 *     defragment 63 MB                               371 ms
 */
