/**
 * Benchmarks the per-watcher cost of a commit, excluding socket writes. Prints nanoseconds.
 *
 *   node packages/mvcc/bench/watch.ts
 *
 * The sink accepts and counts every delivery, and the stub store always returns the same 256-byte record, so only the
 * hub is measured. The target is 300 ns per watcher. On a 2-core machine with Node 24.21, per watcher: 8 ns (100
 * streams × 100), 11 (10,000 × 1), 11 (a range, with prev_kv). Per commit: 0.6 µs with one watcher, 1.3 µs when the key
 * matches one of 10,000 ranges and 10,000 single keys are watched too.
 */
import { report, timesOf } from "../../../bench/timing.ts";
import type { RecordSpan } from "../src/backend/storage.ts";
import { recordSize, writeRecord } from "../src/store/key-value.ts";
import { type SharedEvents, type Watcher, WatchHub, type WatchSink, type WatchSource } from "../src/watch/index.ts";

const key = Buffer.from("/registry/pods/ns-77/web");
const value = Buffer.alloc(256, "x");
const record = new Uint8Array(recordSize(key.length, 2, 2, 1, value.length, 0n));
writeRecord(record, 0, key, 0, key.length, 2, 2, 1, value, 0, value.length, 0n);

const source: WatchSource = {
  revision: 1,
  compactRevision: -1,
  read(_node: number, span: RecordSpan): void {
    span.buffer = record;
    span.start = 0;
    span.end = record.length;
  },
  pin: () => {},
  unpin: () => {},
  changesFrom: () => {},
  previous: () => false,
  takeStepsBack: () => 0,
};
const onePut = { length: 1, node: () => 0, isTombstone: () => false };

class CountingSink implements WatchSink {
  count = 0;
  sizeBytes = 0;
  deliver(_watcher: Watcher, _revision: number, events: SharedEvents): boolean {
    this.count++;
    this.sizeBytes += events.sizeBytes;
    return true;
  }
  compacted(): void {}
}

interface Watchers {
  streams: number;
  perStream: number;
  rangeEnd: Uint8Array | null;
  prevKv: boolean;
}

function hubWith({ streams, perStream, rangeEnd, prevKv }: Watchers): WatchHub {
  const hub = new WatchHub({ source, turnWork: Number.POSITIVE_INFINITY });
  for (let i = 0; i < streams; i++) {
    const stream = hub.openStream(new CountingSink());
    for (let j = 0; j < perStream; j++)
      hub.create(stream, { id: 0n, key, rangeEnd, startRevision: 0, filters: 0, prevKv });
  }
  return hub;
}

/** Returns the median duration of a commit, in nanoseconds. */
function commitNs(hub: WatchHub, commitCount: number): number {
  let revision = 1;
  const commit = (): void => {
    hub.committed(++revision, onePut);
    hub.turnEnded();
  };
  return timesOf(11 * commitCount, commit).median;
}

const rangeEnd = Buffer.from("/registry/pods/ns-77/z");
report(
  "per watcher: 100 streams × 100, one key",
  commitNs(hubWith({ streams: 100, perStream: 100, rangeEnd: null, prevKv: false }), 20) / 10_000,
  "ns",
);
report(
  "per watcher: 10,000 streams × 1, one key",
  commitNs(hubWith({ streams: 10_000, perStream: 1, rangeEnd: null, prevKv: false }), 20) / 10_000,
  "ns",
);
report(
  "per watcher: 100 streams × 100, one range, prev_kv",
  commitNs(hubWith({ streams: 100, perStream: 100, rangeEnd, prevKv: true }), 20) / 10_000,
  "ns",
);
report(
  "per commit: one watcher",
  commitNs(hubWith({ streams: 1, perStream: 1, rangeEnd: null, prevKv: false }), 20_000),
  "ns",
);

const busyHub = new WatchHub({ source, turnWork: Number.POSITIVE_INFINITY });
const stream = busyHub.openStream(new CountingSink());
for (let i = 0; i < 10_000; i++) {
  const prefix = { startRevision: 0, filters: 0, prevKv: false, id: 0n };
  busyHub.create(stream, {
    ...prefix,
    key: Buffer.from(`/registry/pods/ns-${i}/`),
    rangeEnd: Buffer.from(`/registry/pods/ns-${i}0`),
  });
  busyHub.create(stream, { ...prefix, key: Buffer.from(`/registry/leases/node-${i}`), rangeEnd: null });
}
report("per commit: one of 10,000 ranges, beside 10,000 keys", commitNs(busyHub, 20_000), "ns");
