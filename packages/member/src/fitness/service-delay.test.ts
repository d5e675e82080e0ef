import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceDelay, type ServiceDelayDeps } from "./service-delay.ts";

/** Returns the delay of an idle leader that ticks at these times. */
function delayAfter(ticksMs: readonly number[]): ServiceDelay {
  const consensus = {
    isLeader: true,
    appliedIndex: 1,
    commitIndex: 1,
    lastEntry: { index: 1 },
    readRounds: { pendingSinceMs: null },
    savingSinceMs: null,
  };
  const delay = new ServiceDelay({ consensus, state: {} } as ServiceDelayDeps, { heartbeatMs: 100, timeoutMs: 1000 });
  for (const nowMs of ticksMs) delay.update(0, nowMs);
  return delay;
}

test("pauses in a row count once for each turn of a write, and a single pause counts once", () => {
  assert.partialDeepStrictEqual(delayAfter([0, 450, 900]), { currentMs: 4 * 350, cause: "cpu" });
  assert.partialDeepStrictEqual(delayAfter([0, 100, 900]), { currentMs: 700, cause: "cpu" });
});
