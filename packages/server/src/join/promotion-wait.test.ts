import assert from "node:assert/strict";
import { test } from "node:test";
import type { Timers } from "@quorate/platform";
import { ANSWER_GRACE_MS, untilPromoted } from "./promotion-wait.ts";

/** Timers that fire in the next turn, and add their delays to `nowMs`. */
class FastTimers implements Timers {
  nowMs = 0;
  after(delayMs: number, fire: () => void) {
    const immediate = setImmediate(() => {
      this.nowMs += delayMs;
      fire();
    });
    return { cancel: () => clearImmediate(immediate) };
  }
  nextTurn = (run: () => void): void => void setImmediate(run);
}

test("a promoted member goes on, and abandons its request, if that request is never answered", async () => {
  const timers = new FastTimers();
  let isAbandoned = (): boolean => false;
  await untilPromoted(
    timers,
    () => timers.nowMs >= 10_000,
    (given) => {
      isAbandoned = given;
      return new Promise(() => {});
    },
  );
  assert.deepEqual([timers.nowMs, isAbandoned()], [10_000 + ANSWER_GRACE_MS, true]);
});

test("a refused promotion is reported", async () => {
  const refuse = () => Promise.reject(new Error("refused"));
  await assert.rejects(
    untilPromoted(new FastTimers(), () => false, refuse),
    /refused/,
  );
});
