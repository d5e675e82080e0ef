import assert from "node:assert/strict";
import { test } from "node:test";
import { CpuYielder } from "./cpu-yielder.ts";

/** Runs one request of 100 ms on a host where each yield takes `pauseMs`. */
function request(pauseMs: number): { longestRunMs: number; pausedMs: number } {
  let nowMs = 0;
  let runMs = 0;
  const seen = { longestRunMs: 0, pausedMs: 0 };
  const yielder = new CpuYielder({
    monotonicMs: () => nowMs,
    yield: () => {
      nowMs += pauseMs;
      seen.pausedMs += pauseMs;
      runMs = 0;
    },
  });
  yielder.begin();
  for (let record = 0; record < 20_000; record++) {
    nowMs += 0.005;
    runMs += 0.005;
    seen.longestRunMs = Math.max(seen.longestRunMs, runMs);
    yielder.worked(1024);
  }
  return seen;
}

test("on an idle host, the thread never keeps its core for half a millisecond", () => {
  assert.ok(request(0.08).longestRunMs < 0.5);
});

test("on a busy host, the pauses take little more than half as long as the work", () => {
  assert.ok(request(4).pausedMs <= 50 + 10 + 4);
});
