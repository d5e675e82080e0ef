import assert from "node:assert/strict";
import { test } from "node:test";
import { cachedDataVersionTag } from "node:v8";
import type { Timers } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { paceGarbageCollection, V8Heap, withStartupFlags } from "./garbage-collection.ts";

test("releasing memory collects garbage, and leaves no gc function behind", async () => {
  let garbage: number[][] | null = Array.from({ length: 200 }, () => new Array<number>(10_000).fill(1.5));
  const before = process.memoryUsage().heapUsed;
  assert.equal(garbage.length, 200);
  garbage = null;
  await new V8Heap().releaseMemory();
  assert.ok(before - process.memoryUsage().heapUsed > 8e6, "16 MB of garbage are gone");
  assert.equal("gc" in globalThis, false);
});

test("releasing memory at once frees dead buffers before it returns", () => {
  let garbage: Uint8Array | null = new Uint8Array(32e6);
  const before = process.memoryUsage().arrayBuffers;
  assert.equal(garbage.length, 32e6);
  garbage = null;
  new V8Heap().releaseNow();
  assert.ok(before - process.memoryUsage().arrayBuffers > 30e6);
});

test("a full collection reports its end, and prints no warning", async (t) => {
  const emitWarning = t.mock.method(process, "emitWarning");
  const keepAlive = setInterval(() => {}, 10);
  await new Promise<void>((resolve) => new V8Heap().startFullCollection(resolve));
  clearInterval(keepAlive);
  assert.equal(emitWarning.mock.callCount(), 0);
});

test("code that a member caches under load is valid for the next start", () => {
  const startupTag = cachedDataVersionTag();
  const heap = new V8Heap();
  heap.expectLoad();
  heap.collectYoung();
  heap.allowGrowth(true);

  const loadedTag = cachedDataVersionTag();
  withStartupFlags(() => assert.equal(cachedDataVersionTag(), startupTag));
  assert.equal(cachedDataVersionTag(), loadedTag);
});

test("only the checks of a quiet heap wait for another timer's wake-up, and none follows a cancellation", (t) => {
  const timers = new ManualPlatform();
  const heap = new V8Heap();
  t.mock.method(heap, "sizes", () => ({ objectBytes: 1, bufferBytes: 1 }));
  const { mock } = t.mock.method(timers as Timers, "after");

  const pacing = paceGarbageCollection(heap, timers);
  timers.pass(1000);
  const slacksMs = mock.calls.map((call) => call.arguments[2]);
  assert.deepEqual([slacksMs[0], slacksMs.at(-1)], [undefined, 100]);

  pacing.cancel();
  timers.pass(1000);
  assert.equal(mock.callCount(), slacksMs.length);
});
