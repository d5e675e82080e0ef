import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import type { Timers } from "@quorate/platform";
import { MemoryGuard, SMALL_WORK } from "./memory-guard.ts";

const MIB = 1024 * 1024;
const NEED = { neededBytes: 100 * MIB, reserveBytes: 50 * MIB };
const NEVER = new AbortController().signal;

/**
 * Creates a guard with a limit of 1000 MiB, whose successive checks see these amounts of free memory; the last value
 * repeats. No time passes between checks.
 */
function guardWith(...freeMib: (number | null)[]): { guard: MemoryGuard; delaysMs: number[] } {
  const delaysMs: number[] = [];
  const timers: Timers = {
    after: (delayMs, fire) => {
      delaysMs.push(delayMs);
      const immediate = setImmediate(fire);
      return { cancel: () => clearImmediate(immediate) };
    },
    nextTurn: () => {},
  };
  const guard = new MemoryGuard(timers, async () => {
    const mib = freeMib.length > 1 ? freeMib.shift() : freeMib[0];
    return { freeBytes: typeof mib === "number" ? mib * MIB : null, limitBytes: 1000 * MIB, limitedBy: "container" };
  });
  return { guard, delaysMs };
}

async function untilAborted(signal: AbortSignal): Promise<never> {
  await once(signal, "abort");
  throw new Error("aborted");
}

test("work that would eat into the memory reserve is not started", async () => {
  await assert.rejects(guardWith(149).guard.run(NEED, NEVER, assert.fail as never), {
    message:
      "not enough memory: it needs about 100 MiB and leaves 50 MiB for the member, and 149 MiB of the container's 1000 MiB are free",
  });
  assert.equal(await guardWith(150).guard.run(NEED, NEVER, async () => "made"), "made");
  assert.equal(await guardWith(null).guard.run(NEED, NEVER, async () => "made"), "made");
});

test("work is aborted when the reserve is reached, and checks get more frequent before that", async () => {
  const { guard, delaysMs } = guardWith(850, 250, 52, 49);
  await assert.rejects(guard.run(NEED, NEVER, untilAborted), /stopped to spare the member, because only 49 MiB/);
  assert.deepEqual(delaysMs, [400, 100, 10]);
});

test("stopping the member also aborts the work", async () => {
  const stopping = new AbortController();
  const running = guardWith(900).guard.run(NEED, stopping.signal, (signal) => {
    setImmediate(() => stopping.abort());
    return untilAborted(signal);
  });
  await assert.rejects(running, { message: "aborted" });
});

test("small work starts however little is free, and goes on while the gauge cannot look", async () => {
  assert.equal(await guardWith(9).guard.run(SMALL_WORK, NEVER, async () => "stored"), "stored");

  const { guard, delaysMs } = guardWith(9, null, 9, 7);
  await assert.rejects(guard.run(SMALL_WORK, NEVER, untilAborted), /because only 7 MiB/);
  assert.deepEqual(delaysMs, [10, 1000, 10]);
});

test("a backup is test-restored only if the key index fits once more", async () => {
  assert.equal(await guardWith(400).guard.fitsTestRestore(100 * MIB), true);
  assert.equal(await guardWith(400).guard.fitsTestRestore(350 * MIB), false);
  assert.equal(await guardWith(null).guard.fitsTestRestore(350 * MIB), true);
});
