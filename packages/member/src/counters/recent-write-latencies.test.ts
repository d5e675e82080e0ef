import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentWriteLatencies } from "./recent-write-latencies.ts";

test("the last five writes are kept, stalls are kept for five minutes, and the write in progress is timed", () => {
  let nowMs = 1000;
  const writes = new RecentWriteLatencies({ monotonicMs: () => nowMs });
  assert.deepEqual(writes.times(null), { lastMs: [], idleMs: 0, pendingMs: 0, stallsMs: [] });
  for (const tookMs of [1500, 1, 2, 3, 4, 5]) writes.observe(tookMs);
  nowMs += 700;
  assert.deepEqual(writes.times(1200), { lastMs: [1, 2, 3, 4, 5], idleMs: 700, pendingMs: 500, stallsMs: [1500] });
  nowMs += 300_000;
  assert.deepEqual(writes.times(null).stallsMs, []);
  for (let i = 0; i < 100; i++) writes.observe(1000);
  assert.equal(writes.times(null).stallsMs.length, 16);
});
