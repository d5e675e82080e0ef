import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ReadNotifier, type ReadWaiter } from "./read-index-batcher.ts";

class Scene {
  readonly world = new ManualPlatform();
  flushes = 0;
  readonly waiters = new ReadNotifier(this.world, () => this.flushes++);
  /** "7" for one that may look, "7 Timeout" for one that may not. */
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

test("a few reads are told at once", () => {
  const scene = new Scene();
  scene.waiters.notify(scene.many(0, 3), null);
  scene.waiters.notify(scene.many(3, 4), "Timeout");
  assert.deepEqual(scene.notified, ["0", "1", "2", "3 Timeout"]);
  assert.equal(scene.world.runTurn(), false);
});

test("very many reads are told over several turns, in the order they came, whether they may look or have failed", () => {
  const scene = new Scene();
  scene.waiters.notify(scene.many(0, 45_000), null);
  scene.waiters.notify(scene.many(45_000, 60_000), "LeaderChanged");
  scene.waiters.notify(scene.many(60_000, 60_001), null);
  const counts = [scene.notified.length];
  while (scene.world.runTurn()) counts.push(scene.notified.length);
  assert.ok(counts.every((count, i) => count - (counts[i - 1] ?? 0) <= 10_000));
  assert.deepEqual(scene.notified, [...numbers(0, 45_000), ...numbers(45_000, 60_000, " LeaderChanged"), "60000"]);
  assert.equal(scene.flushes, counts.length - 1, "answers leave in each turn");
});

test("a read that comes to an end because another was told of its own comes after all before it", () => {
  const scene = new Scene();
  const [first, ...others] = scene.many(0, 15_000);
  const voteRequests = { ...first!, readReady: () => scene.waiters.notify(scene.many(15_000, 15_001), null) };
  scene.waiters.notify([voteRequests, ...others], null);
  while (scene.world.runTurn()) {
    // All of them.
  }
  assert.deepEqual(scene.notified, numbers(1, 15_001));
});

test("reads that have not looked when the member stops may not any more", () => {
  const scene = new Scene();
  scene.waiters.notify(scene.many(0, 15_000), null);
  scene.waiters.notify(scene.many(15_000, 15_001), "Timeout");
  const looked = scene.notified.length;
  scene.waiters.stop();
  assert.deepEqual(scene.notified, [...numbers(0, looked), ...numbers(looked, 15_000, " Stopped"), "15000 Timeout"]);
  scene.world.runTurn();
  assert.equal(scene.notified.length, 15_001);
});
