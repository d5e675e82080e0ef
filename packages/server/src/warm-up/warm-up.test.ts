import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { type Log, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { warmUp } from "./warm-up.ts";

const WAIT_MS = 150;

interface Run {
  readonly platform: ManualPlatform;
  readonly ended: Promise<void>;
  isEnded: boolean;
}

/** Starts a warm-up with a clock that advances by `readingMs` at each reading. */
function begin(
  calls: number,
  readingMs: number,
  isIdle: () => boolean,
  log: Log = silentLog,
  isCatchingUp = () => false,
): Run {
  const platform = new ManualPlatform();
  const clock = {
    monotonicMs: () => {
      platform.nowMs += readingMs;
      return platform.nowMs;
    },
    wallMs: () => platform.wallMs(),
  };
  const ended = warmUp({ clock, timers: platform, waitMs: WAIT_MS, isIdle, isCatchingUp, calls, log });
  const run: Run = { platform, ended, isEnded: false };
  ended.then(() => {
    run.isEnded = true;
  });
  return run;
}

/** Runs the starting member's event-loop turns until none are left, and returns their number. */
async function turns(run: Run, most: number = Number.POSITIVE_INFINITY): Promise<number> {
  // The warm-up first opens an in-memory WAL, which needs promise ticks but no turn.
  for (let waits = 0; waits < 1000 && !run.isEnded && !run.platform.runTurn(); waits++) await nextTick();
  let count = 1;
  while (count < most && run.platform.runTurn()) count++;
  await nextTick();
  return count;
}

function nextTick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test("a warm-up leaves no file, no timer, no open handle and no line in the log", async () => {
  const lines: string[] = [];
  const write = (message: string): void => {
    lines.push(message);
  };
  const log: Log = { isEnabled: () => true, debug: write, info: write, warn: write, error: write };
  await nextTick();
  const filesBefore = readdirSync(".");
  const handlesBefore = process.getActiveResourcesInfo().length;
  const run = begin(40, 0, () => false, log);
  await turns(run);
  await run.ended;
  assert.deepEqual(lines, []);
  assert.equal(run.platform.timerCount, 0);
  assert.equal(run.platform.runTurn(), false);
  assert.deepEqual(readdirSync("."), filesBefore);
  assert.ok(process.getActiveResourcesInfo().length <= handlesBefore);
});

test("startup waits at most waitMs, and the rest of the warm-up runs only while there are no clients", async () => {
  let isIdle = true;
  const run = begin(Number.POSITIVE_INFINITY, 1, () => isIdle);
  // A turn takes at least 5 ms.
  await turns(run, WAIT_MS / 5 + 1);
  assert.ok(run.isEnded, "the start goes on");
  assert.ok(run.platform.runTurn(), "so does the warm-up");
  isIdle = false;
  assert.ok(run.platform.runTurn());
  assert.equal(run.platform.runTurn(), false, "a client has come");
});

test("the warm-up pauses while the member catches up, and startup does not wait for it afterwards", async () => {
  let isCatchingUp = false;
  const run = begin(
    Number.POSITIVE_INFINITY,
    1,
    () => true,
    silentLog,
    () => isCatchingUp,
  );
  await turns(run, 2);
  isCatchingUp = true;
  assert.ok(run.platform.runTurn());
  assert.equal(run.platform.runTurn(), false);
  for (let i = 0; i < 20; i++) assert.ok(run.platform.fireNext(run.platform.nowMs + 100));
  assert.equal(run.platform.runTurn(), false);
  await run.ended;
  isCatchingUp = false;
  run.platform.fireNext(run.platform.nowMs + 100);
  assert.ok(run.platform.runTurn(), "it goes on");
});

test("the warm-up yields to the event loop every few milliseconds", async () => {
  const run = begin(400, 1, () => false);
  const count = await turns(run);
  // Each clock reading advances 1 ms, a time slice is 5 ms, and a round of four calls reads the clock once.
  assert.ok(count >= 400 / 4 / 5, `${count} slices`);
});
