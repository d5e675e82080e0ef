/**
 * Benchmarks put and get inside the store, excluding network, WAL and disk. Run: node packages/mvcc/bench/store.ts
 *
 * Keys are 34 bytes and values 256, chosen at random from 100k keys. Each put is its own transaction, with a flush to
 * in-memory storage every 100k puts. Prints the best and the median round, since other load on the machine only adds
 * time.
 *
 * Node 24.21, 2 busy cores (load 3), best and median: put 1.9 and 2.5 µs; get 0.85 and 1.0; get and copy 1.6 and 1.7;
 * full range 0.7 and 0.9 per key. Compacting 1M revisions takes 1.05 s in 2000 steps. The key lookup dominates both put
 * and get.
 */

import { silentLog } from "@quorate/platform";
import { MemoryStorage } from "../src/backend/testing/memory-storage.ts";
import { Backend, noLeases, RecordSpan, Store } from "../src/index.ts";

const KEY_COUNT = 100_000;
const KEY_BYTES = 34;
const ROUND = 100_000;
const ROUNDS = 9;

/** All keys, concatenated. Like real keys, they share a prefix and differ in the suffix. */
const keys = Buffer.alloc(KEY_COUNT * KEY_BYTES);
for (let i = 0; i < KEY_COUNT; i++) {
  keys.write(`/registry/pods/default/${String((i * 7919) % KEY_COUNT).padStart(11, "0")}`, i * KEY_BYTES, "latin1");
}
const value = Buffer.alloc(256, "v");
const picks = Uint32Array.from({ length: ROUND }, (_, i) => Math.imul(i + 1, 2654435761) >>> 0).map(
  (x) => x % KEY_COUNT,
);

const storage = new MemoryStorage();
const backend = new Backend({ storage });
const store = Store.open({ backend, leases: noLeases, log: silentLog });
const span = new RecordSpan();
const copy = Buffer.alloc(512);
let entry = 0;
let sum = 0;

function putRound(): void {
  for (let i = 0; i < ROUND; i++) {
    const at = picks[i]! * KEY_BYTES;
    const write = store.begin();
    write.put(keys, at, at + KEY_BYTES, value, 0, value.length, 0n);
    write.commit();
    backend.applied(++entry, 1);
  }
}

function getRound(): void {
  for (let i = 0; i < ROUND; i++) {
    const at = picks[ROUND - 1 - i]! * KEY_BYTES;
    if (!store.get(keys, at, at + KEY_BYTES, 0, span)) continue;
    sum += span.buffer[span.start + 2]!;
  }
}

/** Runs gets and copies each record, as encoding a response would. */
function copyRound(): void {
  for (let i = 0; i < ROUND; i++) {
    const at = picks[ROUND - 1 - i]! * KEY_BYTES;
    if (!store.get(keys, at, at + KEY_BYTES, 0, span)) continue;
    copy.set(span.buffer.subarray(span.start, span.end));
    sum += copy[5]!;
  }
}

/** Runs a range over all keys, measures the encoded size, and copies every record out. */
function rangeRound(): void {
  const result = store.range(ALL);
  result.records.framedBytes();
  for (let i = 0; i < result.records.length; i++) sum += result.records.copy(i, copy, 0);
}

const ALL = {
  key: Buffer.from("\0"),
  rangeEnd: Buffer.from("\0"),
  limit: 0,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: true,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

function measure(name: string, per: () => number, round: () => void, between?: () => void): void {
  const times: number[] = [];
  for (let i = 0; i < ROUNDS; i++) {
    const start = performance.now();
    round();
    times.push(((performance.now() - start) * 1000) / per());
    between?.();
  }
  times.sort((a, b) => a - b);
  const [best, median] = [times[0]!, times[ROUNDS >> 1]!];
  console.log(`${name.padEnd(34)} ${best.toFixed(2)} µs best  ${median.toFixed(2)} µs median`);
}

function flush(): void {
  backend.flush((error) => {
    if (error !== null) throw error;
  });
  while (storage.step()) {
    // Each step completes one commit.
  }
}

console.log(`node ${process.version}, ${KEY_COUNT} keys`);
measure("put 256 B, own transaction", () => ROUND, putRound, flush);
putRound();
measure("get, found in memory", () => ROUND, getRound);
measure("get and copy", () => ROUND, copyRound);
measure("range of all, per key", () => store.index.liveKeyCount, rangeRound);
store.compact(store.revision);
let steps = 0;
const start = performance.now();
let longest = 0;
for (let more = true; more; steps++) {
  const stepStart = performance.now();
  more = store.compactionStep(1000);
  longest = Math.max(longest, performance.now() - stepStart);
}
const took = performance.now() - start;
console.log(
  `compaction of ${ROUND * (ROUNDS + 1)} revisions: ${took.toFixed(0)} ms in ${steps} steps, longest ${longest.toFixed(1)} ms`,
);
console.log(`index ${(store.index.memoryBytes() / store.index.keyCount).toFixed(0)} bytes a key, sum ${sum}`);
