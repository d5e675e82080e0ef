import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { type ReadWaiter, ReadWaiters } from "./read-index-batcher.ts";

class Scene {
  readonly world = new ManualPlatform();
  flushes = 0;
  readonly waiters = new ReadWaiters(this.world, () => this.flushes++);
  /** "7" for one that may look, "7 Timeout" for one that may not. */
  readonly told: string[] = [];

  many(from: number, to: number): ReadWaiter[] {
    return Array.from({ length: to - from }, (_, i) => ({
      readReady: () => this.told.push(`${from + i}`),
      readFailed: (reason) => this.told.push(`${from + i} ${reason}`),
    }));
  }
}

const numbers = (from: number, to: number, suffix = ""): string[] =>
  Array.from({ length: to - from }, (_, i) => `${from + i}${suffix}`);

test("a few reads are told at once", () => {
  const scene = new Scene();
  scene.waiters.tell(scene.many(0, 3), null);
  scene.waiters.tell(scene.many(3, 4), "Timeout");
  assert.deepEqual(scene.told, ["0", "1", "2", "3 Timeout"]);
  assert.equal(scene.world.runTurn(), false);
});

test("very many reads are told over several turns, in the order they came, whether they may look or have failed", () => {
  const scene = new Scene();
  scene.waiters.tell(scene.many(0, 45_000), null);
  scene.waiters.tell(scene.many(45_000, 60_000), "LeaderChanged");
  scene.waiters.tell(scene.many(60_000, 60_001), null);
  const counts = [scene.told.length];
  while (scene.world.runTurn()) counts.push(scene.told.length);
  assert.ok(counts.every((count, i) => count - (counts[i - 1] ?? 0) <= 10_000));
  assert.deepEqual(scene.told, [...numbers(0, 45_000), ...numbers(45_000, 60_000, " LeaderChanged"), "60000"]);
  assert.equal(scene.flushes, counts.length - 1, "answers leave in each turn");
});

test("a read that comes to an end because another was told of its own comes after all before it", () => {
  const scene = new Scene();
  const [first, ...others] = scene.many(0, 15_000);
  const asking = { ...first!, readReady: () => scene.waiters.tell(scene.many(15_000, 15_001), null) };
  scene.waiters.tell([asking, ...others], null);
  while (scene.world.runTurn()) {
    // All of them.
  }
  assert.deepEqual(scene.told, numbers(1, 15_001));
});

test("reads that have not looked when the member stops may not any more", () => {
  const scene = new Scene();
  scene.waiters.tell(scene.many(0, 15_000), null);
  scene.waiters.tell(scene.many(15_000, 15_001), "Timeout");
  const looked = scene.told.length;
  scene.waiters.stop();
  assert.deepEqual(scene.told, [...numbers(0, looked), ...numbers(looked, 15_000, " Stopped"), "15000 Timeout"]);
  scene.world.runTurn();
  assert.equal(scene.told.length, 15_001);
});
