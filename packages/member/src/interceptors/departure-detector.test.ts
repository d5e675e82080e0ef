import assert from "node:assert/strict";
import { test } from "node:test";
import { DepartureDetector } from "./departure-detector.ts";

const TIMEOUT_MS = 5000;

/** Sends a call until it is served, at most `attemptsMax` times. Returns when it was served, or null. */
function send(
  detector: DepartureDetector,
  { atMs = 0, fingerprint = 1, everyMs = 25, attemptsMax = 100, timeoutMs = TIMEOUT_MS },
): number | null {
  for (let waitedMs = 0; waitedMs < attemptsMax * everyMs && waitedMs < timeoutMs; waitedMs += everyMs) {
    if (!detector.refuses({ fingerprint, remainingMs: timeoutMs - waitedMs }, atMs + waitedMs)) return atMs + waitedMs;
  }
  return null;
}

function isRefused(detector: DepartureDetector, atMs: number, fingerprint = 2): boolean {
  return detector.refuses({ fingerprint, remainingMs: TIMEOUT_MS }, atMs);
}

test("other calls are refused only once the first has stayed away", () => {
  const detector = new DepartureDetector();
  assert.deepEqual(
    [isRefused(detector, 0, 1), isRefused(detector, 100), isRefused(detector, 200)],
    [true, false, true],
  );
});

test("a client that has left is refused without a break while the test is repeated", () => {
  const detector = new DepartureDetector();
  isRefused(detector, 0);
  for (let atMs = 200; atMs < 30_000; atMs += 20) assert.ok(isRefused(detector, atMs, atMs));
});

test("a call that keeps coming back is served, and only one call in four seconds is delayed", () => {
  const detector = new DepartureDetector();
  const servedMs = [0, 1000, 4000, 5000].map((atMs) => send(detector, { atMs }));
  assert.deepEqual(servedMs, [250, 1000, 4000, 5250]);
});

test("a call without a deadline is recognized too", () => {
  assert.equal(send(new DepartureDetector(), { timeoutMs: Number.POSITIVE_INFINITY }), 250);
});

test("a call is served while it still has time, however short its deadline or slow the member", () => {
  assert.equal(send(new DepartureDetector(), { timeoutMs: 100 }), 75);
  assert.equal(send(new DepartureDetector(), { everyMs: 900 }), 2700);
});

test("equal calls with fresh deadlines are not taken for one that comes back", () => {
  const detector = new DepartureDetector();
  for (let atMs = 0; atMs < 1000; atMs += 20) isRefused(detector, atMs);
  assert.ok(detector.hasLeft(1000));
});

test("a probe that comes back by chance does not interrupt the refusals", () => {
  const detector = new DepartureDetector();
  isRefused(detector, 0);
  assert.equal(send(detector, { atMs: 5000, attemptsMax: 3 }), null);
  assert.ok(isRefused(detector, 5051));
});

test("at a starved member, late returns stop the refusal of other calls", () => {
  const detector = new DepartureDetector();
  send(detector, { everyMs: 400, attemptsMax: 4 });
  assert.equal(isRefused(detector, 1600), false);
});

test("a cancelled probe locks a client with one endpoint out only until the next test", () => {
  const detector = new DepartureDetector();
  isRefused(detector, 0);
  assert.equal(send(detector, { atMs: 3000 }), 4250);

  const idle = new DepartureDetector();
  isRefused(idle, 0);
  assert.deepEqual([idle.hasLeft(7000), idle.hasLeft(8000)], [true, false]);
});
