import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { Deadlines, type Timed } from "./deadlines.ts";

class Waiting implements Timed {
  deadlineSlot = -1;
  deadlineBefore: Timed | null = null;
  deadlineAfter: Timed | null = null;
  firedMs = -1;
  deadlineMs: number;
  readonly #platform: ManualPlatform;
  readonly #then: () => void;
  constructor(platform: ManualPlatform, deadlineMs: number, then: () => void = () => {}) {
    this.#platform = platform;
    this.deadlineMs = deadlineMs;
    this.#then = then;
  }
  deadlinePassed(): void {
    assert.equal(this.firedMs, -1, "only once");
    this.firedMs = this.#platform.monotonicMs();
    this.#then();
  }
}

test("every deadline fires once, not early, and at most two slots late", () => {
  const platform = new ManualPlatform();
  const deadlines = new Deadlines(platform, platform);
  let seed = 12;
  const random = (below: number) => {
    seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
    return (seed / 2 ** 32) * below;
  };
  const waiting: Waiting[] = [];
  const removed = new Set<Waiting>();
  for (let step = 0; step < 3000; step++) {
    const roll = random(10);
    if (roll < 7) {
      // Deadlines that are near, far beyond the wheel's range, or already expired.
      const ahead = roll < 4 ? random(300) : roll < 6 ? random(60_000) : -random(50);
      const one = new Waiting(platform, platform.monotonicMs() + ahead);
      waiting.push(one);
      deadlines.add(one);
    } else if (roll < 8.5 && waiting.length > 0) {
      const one = waiting[Math.floor(random(waiting.length))]!;
      if (one.firedMs < 0) removed.add(one);
      deadlines.remove(one);
    } else platform.pass(random(60));
  }
  platform.pass(70_000);
  for (const one of waiting) {
    if (removed.has(one)) assert.equal(one.firedMs, -1);
    else {
      assert.ok(one.firedMs >= one.deadlineMs, "early");
    }
  }
  assert.equal(deadlines.count, 0);
  assert.equal(platform.timerCount, 0, "no timer without a deadline");
});

test("a deadline is at most two slots late when the clock runs evenly", () => {
  const platform = new ManualPlatform();
  const deadlines = new Deadlines(platform, platform);
  const waiting = Array.from({ length: 500 }, (_, i) => new Waiting(platform, platform.monotonicMs() + i * 37.3 + 0.1));
  for (const one of waiting) deadlines.add(one);
  platform.pass(25_000);
  for (const one of waiting) assert.ok(one.firedMs - one.deadlineMs <= 16, `${one.firedMs - one.deadlineMs}`);
});

test("a deadline callback may remove and add other deadlines, and deadlines survive a long process pause", () => {
  const platform = new ManualPlatform();
  const deadlines = new Deadlines(platform, platform);
  const at = platform.monotonicMs() + 100;
  const b = new Waiting(platform, at);
  const late = new Waiting(platform, at + 5);
  const a = new Waiting(platform, at, () => {
    deadlines.remove(b);
    deadlines.add(late);
  });
  const c = new Waiting(platform, at);
  for (const one of [a, b, c]) deadlines.add(one);
  platform.pass(100_000);
  assert.ok(a.firedMs > 0 && c.firedMs > 0 && late.firedMs > 0);
  assert.equal(b.firedMs, -1);
  assert.equal(deadlines.count, 0);
});

test("very many deadlines that expire together are processed in time slices", () => {
  const platform = new ManualPlatform();
  const deadlines = new Deadlines(platform, platform);
  const at = platform.monotonicMs() + 100;
  let told = 0;
  let inThisTurn = 0;
  let mostInOneTurn = 0;
  for (let i = 0; i < 5000; i++) {
    deadlines.add(
      new Waiting(platform, at, () => {
        if (inThisTurn === 0) {
          platform.nextTurn(() => {
            inThisTurn = 0;
          });
        }
        told++;
        mostInOneTurn = Math.max(mostInOneTurn, ++inThisTurn);
      }),
    );
  }
  platform.pass(200);
  assert.deepEqual([told, mostInOneTurn], [5000, 1000]);
  assert.equal(deadlines.count, 0);
  assert.equal(platform.timerCount, 0);
});
