import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type History,
  isBad,
  leasesLost,
  percentOf,
  sentDuring,
  watchLagMs,
  writesDuplicated,
  writesLost,
} from "./history.ts";

const WRITER: History = {
  name: "writer",
  requests: [
    { sentMs: 0, endedMs: 10, putKey: "a" },
    { sentMs: 100, endedMs: 110, putKey: "ab", error: "timeout" },
    { sentMs: 200, endedMs: 1300, putKey: "c" },
    { sentMs: 300, endedMs: 310 },
  ],
  watches: [],
  leases: [],
};

test("a request is bad if it fails or is slow, and counts when it was sent", () => {
  assert.equal(percentOf(WRITER.requests, isBad), 50);
  assert.equal(percentOf(sentDuring(WRITER, { fromMs: 100, toMs: 300 }), isBad), 100);
});

test("a watch lags for as long as it lacks an acknowledged put of its prefix", () => {
  const lagOf = (receivedMs: Record<string, number>): number => {
    const watcher = { ...WRITER, requests: [], watches: [{ prefix: "a", receivedMs, closeCount: 0 }] };
    return watchLagMs(watcher, [WRITER], { fromMs: 5000, toMs: 9000 });
  };
  assert.equal(lagOf({ a: 4000 }), 0);
  assert.equal(lagOf({ a: 6000 }), 5990);
  assert.equal(lagOf({}), 8990);
});

test("only an acknowledged write can be lost, but any can be duplicated", () => {
  assert.equal(writesLost(WRITER, new Map([["a", 1]])), 1);
  assert.equal(writesDuplicated(WRITER, new Map(Object.entries({ a: 1, ab: 2 }))), 1);
});

test("lost leases are those of the worst stream", () => {
  const leases = [0, 1, 1].map((stream) => ({ key: "", stream, isGivenUp: true }));
  assert.equal(
    leasesLost({ ...WRITER, leases }, ({ isGivenUp }) => isGivenUp),
    2,
  );
});
