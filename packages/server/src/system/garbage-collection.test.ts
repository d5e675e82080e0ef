import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { cachedDataVersionTag } from "node:v8";
import { Worker } from "node:worker_threads";
import type { Timers } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { paceGarbageCollection, V8Heap, withStartupFlags } from "./garbage-collection.ts";
import { GarbagePacer } from "./garbage-pacer.ts";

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
  for (const policy of ["shrinking", "small", "large"] as const) {
    heap.setPolicy(policy);
    const loadedTag = cachedDataVersionTag();
    withStartupFlags(() => assert.equal(cachedDataVersionTag(), startupTag));
    assert.equal(cachedDataVersionTag(), loadedTag);
  }
});

test("each policy sets other V8 flags", () => {
  const heap = new V8Heap();
  const tags = (["shrinking", "small", "large", "default"] as const).map((policy) => {
    heap.setPolicy(policy);
    return cachedDataVersionTag();
  });
  assert.equal(new Set(tags).size, tags.length);
});

/** Returns the size of a new thread's young generation, after many of its objects have survived young collections. */
async function youngBytesAfterSurvivors(): Promise<number> {
  const program = `
    const survivors = Array.from({ length: 800_000 }, (_, index) => ({ index }));
    const young = require("node:v8").getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
    require("node:worker_threads").parentPort.postMessage([young.space_size, survivors.length]);
  `;
  const [[youngBytes]] = await once(new Worker(program, { eval: true, execArgv: [] }), "message");
  return youngBytes;
}

test("young generations grow under the default policy, but not under the small one", async () => {
  const heap = new V8Heap();
  heap.setPolicy("small");
  const smallBytes = await youngBytesAfterSurvivors();

  heap.setPolicy("default");
  const defaultBytes = await youngBytesAfterSurvivors();
  assert.ok(defaultBytes >= 2 * smallBytes, `${smallBytes} and ${defaultBytes} bytes`);
});

test("only the checks of a quiet heap wait for another timer's wake-up, and none follows a cancellation", (t) => {
  const timers = new ManualPlatform();
  const heap = new V8Heap();
  t.mock.method(heap, "sizes", () => ({ objectBytes: 1, bufferBytes: 1, unusedBytes: 0 }));
  const { mock } = t.mock.method(timers as Timers, "after");

  const pacing = paceGarbageCollection(heap, 2 ** 30, timers);
  timers.pass(1000);
  const slacksMs = mock.calls.map((call) => call.arguments[2]);
  assert.deepEqual([slacksMs[0], slacksMs.at(-1)], [undefined, 100]);

  pacing.cancel();
  timers.pass(1000);
  assert.equal(mock.callCount(), slacksMs.length);
});

test("a check is late by the time beyond its delay and its slack", (t) => {
  const timers = new ManualPlatform();
  const now = t.mock.method(performance, "now", () => 0);
  const { mock } = t.mock.method(GarbagePacer.prototype, "check", () => 200);
  const pacing = paceGarbageCollection(new V8Heap(), 2 ** 30, timers);

  now.mock.mockImplementation(() => 370);
  timers.pass(300);
  pacing.cancel();
  const latesMs = mock.calls.map((call) => call.arguments[0]);
  assert.deepEqual(latesMs, [0, 70]);
});
