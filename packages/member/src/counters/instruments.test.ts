import assert from "node:assert/strict";
import { test } from "node:test";
import { SampledTimes } from "./instruments.ts";

test("one operation in 64 is timed on behalf of those that follow, and each is counted when it ends", () => {
  let nowMs = 0;
  let readings = 0;
  const monotonicMs = (): number => {
    readings++;
    return nowMs;
  };
  const times = new SampledTimes({ monotonicMs }, [1, 10]);
  for (let i = 0; i < 100; i++) {
    const startedMs = times.begin();
    nowMs += i === 64 ? 5000 : 500;
    times.end(startedMs);
  }
  assert.equal(readings, 4);
  assert.deepEqual([...times.histogram.counts], [64, 36, 0]);
  assert.equal(times.histogram.sum, 64 * 0.5 + 36 * 5);
  // Begun and not ended.
  times.begin();
  times.observe(20);
  assert.deepEqual([...times.histogram.counts], [64, 36, 1]);
});
