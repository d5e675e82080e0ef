import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ReadNotifier, type ReadWaiter } from "./read-index-batcher.ts";

class Fixture {
  readonly platform = new ManualPlatform();
  flushes = 0;
  readonly waiters = new ReadNotifier(this.platform, () => this.flushes++);
  /** "7" for a read that may proceed, "7 Timeout" for one that failed. */
  readonly notified: string[] = [];

  many(from: number, to: number): ReadWaiter[] {
    return Array.from({ length: to - from }, (_, i) => ({
      readReady: () => this.notified.push(`${from + i}`),
      readFailed: (reason) => this.notified.push(`${from + i} ${reason}`),
    }));
  }
}

const numbers = (from: number, to: number, suffix = ""): string[] =>
  Array.from({ length: to - from }, (_, i) => `${from + i}${suffix}`);

test("a few reads are notified immediately", () => {
  const fixture = new Fixture();
  fixture.waiters.notify(fixture.many(0, 3), null);
  fixture.waiters.notify(fixture.many(3, 4), "Timeout");
  assert.deepEqual(fixture.notified, ["0", "1", "2", "3 Timeout"]);
  assert.equal(fixture.platform.runTurn(), false);
});

test("very many reads are notified over several turns, in arrival order, whether they succeed or fail", () => {
  const fixture = new Fixture();
  fixture.waiters.notify(fixture.many(0, 45_000), null);
  fixture.waiters.notify(fixture.many(45_000, 60_000), "LeaderChanged");
  fixture.waiters.notify(fixture.many(60_000, 60_001), null);
  const counts = [fixture.notified.length];
  while (fixture.platform.runTurn()) counts.push(fixture.notified.length);
  assert.ok(counts.every((count, i) => count - (counts[i - 1] ?? 0) <= 10_000));
  assert.deepEqual(fixture.notified, [...numbers(0, 45_000), ...numbers(45_000, 60_000, " LeaderChanged"), "60000"]);
  assert.equal(fixture.flushes, counts.length - 1, "answers leave in each turn");
});

test("a read that completes from within another read's notification is notified after all earlier reads", () => {
  const fixture = new Fixture();
  const [first, ...others] = fixture.many(0, 15_000);
  const voteRequests = { ...first!, readReady: () => fixture.waiters.notify(fixture.many(15_000, 15_001), null) };
  fixture.waiters.notify([voteRequests, ...others], null);
  while (fixture.platform.runTurn()) {
    // Run all turns.
  }
  assert.deepEqual(fixture.notified, numbers(1, 15_001));
});

test("reads that are not yet notified when the member stops fail", () => {
  const fixture = new Fixture();
  fixture.waiters.notify(fixture.many(0, 15_000), null);
  fixture.waiters.notify(fixture.many(15_000, 15_001), "Timeout");
  const looked = fixture.notified.length;
  fixture.waiters.stop();
  assert.deepEqual(fixture.notified, [...numbers(0, looked), ...numbers(looked, 15_000, " Stopped"), "15000 Timeout"]);
  fixture.platform.runTurn();
  assert.equal(fixture.notified.length, 15_001);
});
