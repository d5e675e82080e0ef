import assert from "node:assert/strict";
import { test } from "node:test";
import { LinkProbes } from "./link-probes.ts";
import type { Vitals } from "./vitals.ts";

function faultAfter(...roundTripsMs: number[]): string | null {
  const link = new LinkProbes(1000, 0);
  for (const roundTripMs of roundTripsMs) {
    link.begin({} as Vitals, 0);
    link.ended({ kind: "answered", roundTripMs, vitals: null });
  }
  return link.fault;
}

test("scattered late probes show loss, a run of them a saturated link, and even ones only distance", () => {
  assert.equal(faultAfter(1, 210, 1, 1, 420, 210, 1), "loss");
  assert.equal(faultAfter(1, 350, 440, 370, 360, 30), "slow");
  assert.equal(faultAfter(300, 301, 300, 302, 300), null);
});
