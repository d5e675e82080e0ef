import assert from "node:assert/strict";
import { test } from "node:test";
import { SlowReadDetector } from "./slow-read-detector.ts";

/**
 * Simulates 100,000 reads and counts how many block the thread and how many are prefetched. `isSlow` selects the page
 * cache misses.
 */
function outcomeOf(isSlow: (i: number) => boolean): { heldCount: number; fetchedCount: number } {
  const waits = new SlowReadDetector();
  const outcome = { heldCount: 0, fetchedCount: 0 };
  for (let i = 0; i < 100_000; i++) {
    const isFetched = waits.shouldFetch();
    if (isFetched) outcome.fetchedCount++;
    else if (isSlow(i)) outcome.heldCount++;
    waits.read(1024, !isFetched && isSlow(i) ? 0.5 : 0.002);
  }
  return outcome;
}

test("with frequent page cache misses, almost no read blocks the thread", () => {
  assert.ok(outcomeOf(() => true).heldCount < 120);
  assert.ok(outcomeOf((i) => i % 10 === 0).heldCount < 120);
});

test("with a warm page cache nothing is prefetched, even if a read is occasionally preempted", () => {
  assert.equal(outcomeOf(() => false).fetchedCount, 0);
  assert.equal(outcomeOf((i) => i % 500 === 499).fetchedCount, 0);
});

test("prefetching stops once the page cache is warm", () => {
  assert.ok(outcomeOf((i) => i < 10_000).fetchedCount < 11_100);
});
