import assert from "node:assert/strict";
import { test } from "node:test";
import { ProbeResults } from "./probe-results.ts";

test("one slow probe counts neither as high latency nor as clock skew", () => {
  const results = new ProbeResults();
  results.answered(2, 0);
  results.answered(3, 0);
  assert.equal(results.link("a", true).roundTripMs, undefined);
  results.answered(3000, 1400);
  assert.deepEqual(results.link("a", true), {
    id: "a",
    isCut: false,
    isConnected: true,
    roundTripMs: 2,
    clockAheadMs: 0,
  });
  results.answered(200, -5100);
  assert.equal(results.link("a", true).clockAheadMs, -5000);
  results.answered(2, Number.NaN);
  assert.equal(results.link("a", true).clockAheadMs, undefined);
});

test("a link counts as partitioned after two failed probes, until a connection is active again", () => {
  const results = new ProbeResults();
  results.answered(2, 5000);
  results.failed();
  assert.deepEqual(results.link("a", false), { id: "a", isCut: false });
  results.failed();
  assert.deepEqual([results.link("a", false).isCut, results.link("a", true).isCut], [true, false]);
});
