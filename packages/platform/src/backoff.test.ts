import assert from "node:assert/strict";
import { test } from "node:test";
import { Backoff } from "./backoff.ts";

test("the delay grows by the factor with each failure, and stays at the maximum", () => {
  const delays = (backoff: Backoff): number[] => [0, 1, 2, 3, 4, 1e6].map((count) => backoff.delayMs(count));
  assert.deepEqual(delays(new Backoff({ minMs: 100, maxMs: 500 })), [0, 100, 200, 400, 500, 500]);
  assert.deepEqual(delays(new Backoff({ minMs: 100, maxMs: 500, factor: 1.5 })), [0, 100, 150, 225, 337.5, 500]);
});
