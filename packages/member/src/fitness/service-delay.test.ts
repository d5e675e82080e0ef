import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceDelay, type ServiceDelayDeps } from "./service-delay.ts";

/** Returns the delay of an idle leader that ticks at these times. */
function delayAfter(
  ticksMs: readonly number[],
  savingSinceMs: number | null = null,
  pendingSinceMs: number | null = null,
): ServiceDelay {
  const consensus = {
    isLeader: true,
    appliedIndex: 1,
    commitIndex: 1,
    lastEntry: { index: 1 },
    readRounds: { pendingSinceMs },
    savingSinceMs,
  };
  const delay = new ServiceDelay({ consensus, state: {} } as ServiceDelayDeps, { heartbeatMs: 100, timeoutMs: 1000 });
  for (const nowMs of ticksMs) delay.update(0, nowMs);
  return delay;
}

test("pauses in a row count once for each turn of a write, and a single pause counts once", () => {
  assert.partialDeepStrictEqual(delayAfter([0, 450, 900]), { currentMs: 4 * 350, cause: "cpu" });
  assert.partialDeepStrictEqual(delayAfter([0, 100, 900]), { currentMs: 700, cause: "cpu" });
});

test("on a busy machine a slow WAL write is blamed on the CPU, and a hanging one on the disk", () => {
  const ticksMs = Array.from({ length: 31 }, (_, i) => 250 * i);
  assert.equal(delayAfter(ticksMs, 6500).cause, "cpu");
  assert.equal(delayAfter(ticksMs, 2500).cause, "disk");
});

test("a process that hardly runs blames the CPU, however long its reads have been waiting", () => {
  const ticksMs = Array.from({ length: 31 }, (_, i) => 400 * i);
  assert.partialDeepStrictEqual(delayAfter(ticksMs, null, 0), { currentMs: 12_000, cause: "cpu" });
});
