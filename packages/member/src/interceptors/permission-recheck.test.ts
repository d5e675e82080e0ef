import assert from "node:assert/strict";
import { test } from "node:test";
import type { WorkBudget } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { PermissionRecheck, type RecheckedStream } from "./permission-recheck.ts";

/** A fake stream with a given number of ranges to recheck. */
class Stream implements RecheckedStream {
  isHeld = false;
  reviewedCount = 0;
  readonly #ranges: number;
  #left = 0;

  constructor(ranges: number) {
    this.#ranges = ranges;
  }

  hold(): void {
    this.isHeld = true;
    this.#left = this.#ranges;
  }

  recheck(pace: WorkBudget): boolean {
    const judged = Math.min(this.#left, pace.left);
    this.#left -= judged;
    pace.left -= judged;
    if (this.#left > 0) return false;
    this.isHeld = false;
    this.reviewedCount++;
    return true;
  }
}

function scene(counts: readonly number[]): { world: ManualPlatform; review: PermissionRecheck; streams: Stream[] } {
  const platform = new ManualPlatform();
  const review = new PermissionRecheck(platform, () => {});
  const streams = counts.map((count) => new Stream(count));
  for (const each of streams) review.add(each);
  return { world: platform, review, streams };
}

test("all streams are held immediately, and rechecked over several turns", () => {
  const { world: platform, review, streams } = scene([600, 600, 3000, 1]);
  review.changed();
  const held: number[] = [];
  do held.push(streams.filter(({ isHeld }) => isHeld).length);
  while (platform.runTurn());
  assert.deepEqual(held, [4, 3, 2, 2, 2, 0]);
  assert.deepEqual(
    streams.map(({ reviewedCount }) => reviewedCount),
    [1, 1, 1, 1],
  );
});

test("when permissions change in every turn, all streams are still rechecked equally often", () => {
  const { world: platform, review, streams } = scene(Array.from({ length: 10 }, () => 500));
  for (let i = 0; i < 50; i++) {
    review.changed();
    platform.runTurn();
  }
  const counts = new Set(streams.map(({ reviewedCount }) => reviewedCount));
  assert.deepEqual([...counts], [10]);
});

test("a stream that closes during its recheck is dropped, and the others are rechecked", () => {
  const { world: platform, review, streams } = scene([1500, 1, 1]);
  review.changed();
  platform.runTurn();
  review.remove(streams[0]!);
  while (platform.runTurn()) {
    // Run until all streams are rechecked.
  }
  assert.deepEqual(
    streams.map(({ isHeld }) => isHeld),
    [true, false, false],
  );
  assert.equal(review.count, 2);
});

test("a stream that opens before the recheck does not take a held stream's turn", () => {
  const { world: platform, review, streams } = scene([1, 1]);
  for (let i = 0; i < 2; i++) {
    review.changed();
    review.add(new Stream(1));
    while (platform.runTurn());
    assert.ok(streams.every(({ isHeld }) => !isHeld));
  }
});
