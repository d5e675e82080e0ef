import assert from "node:assert/strict";
import { test } from "node:test";
import { RECORD_BYTES_MAX, RecordBuffer } from "./record-buffer.ts";
import { FRAME_HEADER_BYTES, SUB_MAX } from "./record-frame.ts";
import { RecordSpan } from "./storage.ts";

const span = new RecordSpan();

function add(log: RecordBuffer, main: number, sub: number, text: string, isTombstone = false): number {
  const bytes = Buffer.from(text);
  log.reserve(main, sub, isTombstone, bytes.length, span);
  span.buffer.set(bytes, span.start);
  return span.position;
}

function read(log: RecordBuffer, position: number, main: number, sub: number): string | null {
  if (!log.read(position, main, sub, false, span)) return null;
  return Buffer.from(span.buffer.subarray(span.start, span.end)).toString();
}

function unflushed(log: RecordBuffer, main = 0, sub = 0): string[] {
  const found: string[] = [];
  log.scanUnflushed(main, sub, {
    visit(recordMain, recordSub, isTombstone, bytes, start, end) {
      found.push(`${recordMain}/${recordSub}${isTombstone ? "t" : ""} ${Buffer.from(bytes.subarray(start, end))}`);
      return true;
    },
  });
  return found;
}

test("an empty record buffer allocates no memory", () => {
  const log = new RecordBuffer(1024, 1024);
  assert.equal(log.memoryBytes, 0);
  assert.deepEqual(log.regionsBefore(log.endPosition), []);
  assert.deepEqual(unflushed(log), []);
  assert.equal(log.firstUnflushed({ main: 0, sub: 0 }), false);
});

test("reserved spans of any size do not overlap and stay valid until the next reserve", () => {
  const log = new RecordBuffer(64, 0);
  const positions: number[] = [];
  const sizes = [0, 1, 47, 48, 49, 64, 200, 8, 5000, 3];
  for (const [i, size] of sizes.entries()) {
    log.reserve(i + 2, 0, false, size, span);
    assert.equal(span.end - span.start, size);
    span.buffer.fill(i + 1, span.start, span.end);
    positions.push(span.position);
  }
  for (const [i, size] of sizes.entries()) {
    assert.equal(log.read(positions[i]!, i + 2, 0, false, span), true);
    assert.deepEqual(Buffer.from(span.buffer.subarray(span.start, span.end)), Buffer.alloc(size, i + 1));
  }
  assert.equal(new Set(positions).size, sizes.length);
});

test("flushed chunks stay cached and are evicted oldest first", () => {
  const log = new RecordBuffer(64, 128);
  const a = add(log, 2, 0, "a".repeat(40));
  const b = add(log, 3, 0, "b".repeat(40));
  const c = add(log, 4, 0, "c".repeat(40));
  assert.equal(log.memoryBytes, 192, "nothing is flushed, so all is held beyond the cache");
  log.flushedTo(log.endPosition);
  assert.equal(log.memoryBytes, 128);
  assert.equal(read(log, a, 2, 0), null);
  assert.equal(read(log, b, 3, 0), "b".repeat(40));
  const d = add(log, 5, 0, "d".repeat(40));
  assert.equal(log.memoryBytes, 128);
  assert.equal(read(log, b, 3, 0), null);
  assert.equal(read(log, c, 4, 0), "c".repeat(40));
  assert.equal(read(log, d, 5, 0), "d".repeat(40));
});

test("a reused chunk is never mistaken for its previous contents", () => {
  const log = new RecordBuffer(64, 64);
  const old = add(log, 2, 0, "old");
  add(log, 2, 1, "o".repeat(24));
  log.flushedTo(log.endPosition);
  add(log, 3, 0, "new".padEnd(48));
  assert.equal(read(log, old, 2, 0), null);
  assert.equal(log.memoryBytes, 64);
});

test("the memory of evicted chunks is reused for records of every size", () => {
  const log = new RecordBuffer(64, 128);
  const most = 64 * 32;
  for (let main = 2; main < 5000; main++) {
    add(log, main, 0, "x".repeat((main * 37) % 700));
    if (main % 2 === 0) log.flushedTo(log.endPosition);
    assert.ok(log.memoryBytes <= most && log.reservedBytes <= most, `${log.memoryBytes} of ${log.reservedBytes}`);
  }
});

test("only flushed chunks are evicted, not those of an in-flight batch", () => {
  const log = new RecordBuffer(64, 0);
  add(log, 2, 0, "a".repeat(40));
  const info = log.endPosition;
  const regions = log.regionsBefore(info);
  for (let i = 3; i < 20; i++) add(log, i, 0, "b".repeat(40));
  const bytes = Buffer.from(regions[0]!.shared).subarray(regions[0]!.start + FRAME_HEADER_BYTES, regions[0]!.end);
  assert.equal(bytes.toString(), "a".repeat(40));
  log.flushedTo(info);
  assert.equal(unflushed(log).length, 17);
});

test("a flush boundary in the middle of a chunk separates flushed from unflushed records", () => {
  const log = new RecordBuffer(1024, 1024);
  add(log, 2, 0, "a");
  add(log, 2, 1, "b", true);
  const info = log.endPosition;
  add(log, 3, 0, "c");
  assert.deepEqual(
    log.regionsBefore(info).map((region) => [region.start, region.end]),
    [[0, 48]],
  );
  assert.deepEqual(unflushed(log), ["2/0 a", "2/1t b", "3/0 c"]);
  assert.deepEqual(unflushed(log, 2, 1), ["2/1t b", "3/0 c"]);
  log.flushedTo(info);
  assert.deepEqual(unflushed(log), ["3/0 c"]);
  const first = { main: 0, sub: 0 };
  assert.equal(log.firstUnflushed(first), true);
  assert.deepEqual(first, { main: 3, sub: 0 });
});

test("revisions must ascend, and size limits are enforced", () => {
  const log = new RecordBuffer(1024, 1024);
  add(log, 2, 1, "a");
  assert.throws(() => add(log, 2, 1, "b"), /revisions ascend/);
  assert.throws(() => add(log, 1, 7, "b"), /revisions ascend/);
  assert.throws(() => log.reserve(3, SUB_MAX + 1, false, 0, span), /sub revision/);
  assert.throws(() => log.reserve(3, 0, false, RECORD_BYTES_MAX + 1, span), /no longer than a Raft entry/);
  add(log, 3, SUB_MAX, "the largest sub", true);
  assert.deepEqual(unflushed(log), ["2/1 a", `3/${SUB_MAX}t the largest sub`]);
});

test("reading a position with the wrong revision fails an assertion", () => {
  const log = new RecordBuffer(1024, 1024);
  const position = add(log, 2, 0, "a");
  assert.throws(() => log.read(position, 2, 1, false, span), /has the requested revision/);
  assert.throws(() => log.read(position, 2, 0, true, span), /has the requested revision/);
  assert.throws(() => log.read(1024 * 50, 2, 0, false, span), /before the end/);
});

test("flushed large records fill only a part of the cache, and small ones all of it", () => {
  const cachedKib = (recordBytes: number): number => {
    const log = new RecordBuffer(64 * 1024, 1024 * 1024);
    for (let main = 1; log.endPosition < 4 * 1024 * 1024; main++) {
      add(log, main, 0, "x".repeat(recordBytes));
      log.flushedTo(log.endPosition);
    }
    return log.memoryBytes / 1024;
  };
  assert.deepEqual([cachedKib(12_000), cachedKib(300)], [128, 1024]);
});

test("the cache grows to twice the live records, between a sixteenth of its size and all of it", () => {
  const cachedKib = (liveKib: number): number => {
    const log = new RecordBuffer(16 * 1024, 1024 * 1024);
    for (let main = 1; log.endPosition < 2 * 1024 * 1024; main++) {
      add(log, main, 0, "x".repeat(300));
      log.flushedTo(log.endPosition, liveKib * 1024);
    }
    return log.memoryBytes / 1024;
  };
  assert.deepEqual([0, 128, 4096].map(cachedKib), [64, 256, 1024]);
});

test("a store that grows quickly between two flushes keeps its first records in the cache", () => {
  const log = new RecordBuffer(16 * 1024, 1024 * 1024);
  let main = 0;
  const growTo = (kib: number): void => {
    while (log.endPosition < kib * 1024) add(log, ++main, 0, "x".repeat(300));
  };

  growTo(32);
  const flushed = log.endPosition;
  growTo(256);
  log.flushedTo(flushed, flushed);
  growTo(512);

  assert.equal(log.firstPosition, 0);
});
