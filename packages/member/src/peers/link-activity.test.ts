import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { LinkActivity } from "./link-activity.ts";

const PEER = 2n;
const CAUGHT_UP = { needsSnapshot: () => false };

test("a link is active from its first success until a failure, and reports only changes", () => {
  const clock = new ManualPlatform();
  const link = new LinkActivity(PEER, clock);
  const firstMs = clock.monotonicMs();
  assert.equal(link.activate(), true);

  clock.pass(10);
  assert.equal(link.activate(), false);
  assert.equal(link.activeSinceMs, firstMs);

  assert.equal(link.deactivate(), true);
  assert.equal(link.deactivate(), false);
  assert.equal(link.activeSinceMs, null);
});

test("a recheck activates a link only if the peer was heard after the failure, and needs no snapshot", () => {
  const clock = new ManualPlatform();
  const link = new LinkActivity(PEER, clock);
  assert.equal(link.recheck(Number.NEGATIVE_INFINITY, CAUGHT_UP), false);

  const failedMs = clock.monotonicMs();
  link.deactivate();
  clock.pass(10);
  assert.equal(link.recheck(failedMs, CAUGHT_UP), false);
  assert.equal(link.recheck(failedMs + 1, { needsSnapshot: (id) => id === PEER }), false);

  assert.equal(link.recheck(failedMs + 1, CAUGHT_UP), true);
  assert.equal(link.activeSinceMs, failedMs + 10);
});
