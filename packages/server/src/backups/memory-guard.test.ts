import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Timers } from "@quorate/platform";
import { killCountAt, MemoryGuard, pauseMsAfterKills, withKillMarker } from "./memory-guard.ts";

const MIB = 1024 * 1024;
const NEVER = new AbortController().signal;

/**
 * Creates a guard with a limit of 1000 MiB, whose successive checks see these amounts of free memory; the last value
 * repeats. No time passes between checks.
 */
function guardWith(...freeMib: number[]): { guard: MemoryGuard; delaysMs: number[] } {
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
    return { freeBytes: mib === undefined ? null : mib * MIB, limitBytes: 1000 * MIB, limitedBy: "container" };
  });
  return { guard, delaysMs };
}

async function untilAborted(signal: AbortSignal): Promise<never> {
  await once(signal, "abort");
  throw new Error("aborted");
}

test("work that would eat into the memory reserve is not started", async () => {
  await assert.rejects(guardWith(149).guard.run(100 * MIB, NEVER, assert.fail as never), {
    message:
      "not enough memory: it needs about 100 MiB and leaves 50 MiB for the member, and 149 MiB of the container's 1000 MiB are free",
  });
  assert.equal(await guardWith(150).guard.run(100 * MIB, NEVER, async () => "made"), "made");
  assert.equal(await guardWith().guard.run(100 * MIB, NEVER, async () => "made"), "made");
});

test("work is aborted when the reserve is reached, and checks get more frequent before that", async () => {
  const { guard, delaysMs } = guardWith(850, 250, 52, 49);
  await assert.rejects(guard.run(100 * MIB, NEVER, untilAborted), /stopped to spare the member, because only 49 MiB/);
  assert.deepEqual(delaysMs, [400, 100, 10]);
});

test("stopping the member also aborts the work", async () => {
  const stopping = new AbortController();
  const running = guardWith(900).guard.run(MIB, stopping.signal, (signal) => {
    setImmediate(() => stopping.abort());
    return untilAborted(signal);
  });
  await assert.rejects(running, { message: "aborted" });
});

test("only a kill leaves the marker file, and the pause grows with each kill", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "scratch/kills");
  assert.equal(await withKillMarker(path, 2, () => killCountAt(path)), 3);
  await assert.rejects(withKillMarker(path, 2, () => Promise.reject(new Error("failed"))));
  assert.equal(await killCountAt(path), 0);
  assert.deepEqual(
    [1, 2, 3, 9999].map((count) => pauseMsAfterKills(count) / 60_000),
    [5, 20, 80, 360],
  );
});
