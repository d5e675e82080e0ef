import assert from "node:assert/strict";
import { test } from "node:test";
import { SlowReadDetector } from "./slow-read-detector.ts";

/** Counts how many of 100,000 reads hold the thread, and how many are fetched. `isSlow` says which would wait for the disk. */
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

test("where the system's cache lacks much, hardly any read holds the thread", () => {
  assert.ok(outcomeOf(() => true).heldCount < 120);
  assert.ok(outcomeOf((i) => i % 10 === 0).heldCount < 120);
});

test("where it has everything, nothing is fetched, even if a read is interrupted now and then", () => {
  assert.equal(outcomeOf(() => false).fetchedCount, 0);
  assert.equal(outcomeOf((i) => i % 500 === 499).fetchedCount, 0);
});

test("fetching ends when the cache has filled", () => {
  assert.ok(outcomeOf((i) => i < 10_000).fetchedCount < 11_100);
});
