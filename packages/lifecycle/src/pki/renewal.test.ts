import assert from "node:assert/strict";
import { test } from "node:test";
import { ALWAYS_MS, LIFETIME_MS, NEVER_MS, nextExpiryMs, planRenewal, renewalReason } from "./renewal.ts";

const DAY_MS = 86_400_000;
const NOW_MS = Date.UTC(2027, 0, 1);
const fresh = { notBeforeMs: ALWAYS_MS, notAfterMs: NOW_MS + LIFETIME_MS, namesAllHosts: true };

test("a certificate is due when it is missing, lacks a host, or has half of its lifetime left", () => {
  assert.equal(renewalReason(fresh, NOW_MS), null);
  assert.equal(renewalReason(null, NOW_MS), "missing");
  assert.equal(renewalReason({ ...fresh, namesAllHosts: false }, NOW_MS), "new address or name");
  assert.equal(renewalReason(fresh, NOW_MS + LIFETIME_MS / 2 - 1), null);
  assert.equal(renewalReason(fresh, NOW_MS + LIFETIME_MS / 2), "half of its lifetime");
  assert.equal(renewalReason(fresh, NOW_MS + 10 * LIFETIME_MS), "half of its lifetime");
});

test("a certificate of an earlier release is due whatever the clock says", () => {
  for (const notBeforeMs of [NOW_MS - DAY_MS, NOW_MS + 2 * DAY_MS, -DAY_MS]) {
    for (const nowMs of [0, NOW_MS, NOW_MS + 3 * DAY_MS]) {
      assert.equal(renewalReason({ ...fresh, notBeforeMs }, nowMs), "issued by an earlier release");
    }
  }
});

test("a clock that is behind makes no certificate due, and moves no expiry to an earlier time", () => {
  for (const nowMs of [0, NOW_MS - 2 * LIFETIME_MS, NOW_MS - 3 * DAY_MS]) {
    assert.equal(renewalReason(fresh, nowMs), null);
    assert.equal(nextExpiryMs(fresh, nowMs), fresh.notAfterMs);
  }
});

test("a renewed certificate is not due again at the same time, and one of 1970 is due once the clock is right", () => {
  for (const nowMs of [0, NOW_MS, NOW_MS + 50 * LIFETIME_MS]) {
    for (const previous of [null, fresh]) {
      assert.equal(renewalReason({ ...fresh, notAfterMs: nextExpiryMs(previous, nowMs) }, nowMs), null);
    }
  }
  assert.equal(renewalReason({ ...fresh, notAfterMs: nextExpiryMs(null, 0) }, NOW_MS), "half of its lifetime");
  assert.equal(nextExpiryMs(null, NEVER_MS), Date.UTC(9999, 11, 31, 23, 59, 59));
});

test("a member with the CA key reissues what is due or requested, and a CA certificate of an earlier release first", () => {
  const facts = { ca: fresh, isRequested: false, reason: () => null };
  assert.equal(planRenewal(facts), "none");
  assert.equal(planRenewal({ ...facts, reason: () => "missing" }), "leaf");
  assert.equal(planRenewal({ ...facts, isRequested: true, reason: () => assert.fail("corrupt") }), "leaf");
  assert.equal(planRenewal({ ...facts, ca: { ...fresh, notBeforeMs: NOW_MS } }), "caAndLeaf");
  assert.equal(planRenewal({ ...facts, ca: null }), "none");
  assert.equal(planRenewal({ ...facts, ca: null, reason: () => "missing" }), "noKey");
});
