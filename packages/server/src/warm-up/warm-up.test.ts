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

/** Time passes by `readingMs` whenever it is looked at. */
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

/** Turns of the starting member's loop until there are no more; how many there were. */
async function turns(run: Run, most: number = Number.POSITIVE_INFINITY): Promise<number> {
  // It opens a log in memory first, which takes promises and no turn.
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

test("a start waits no longer than it was told to, and the rest goes on only while nobody is there", async () => {
  let isIdle = true;
  const run = begin(Number.POSITIVE_INFINITY, 1, () => isIdle);
  await turns(run, 100);
  assert.ok(run.isEnded, "the start goes on");
  assert.ok(run.platform.runTurn(), "so does the warm-up");
  isIdle = false;
  assert.ok(run.platform.runTurn());
  assert.equal(run.platform.runTurn(), false, "a client has come");
});

test("a member that catches up has its turns to itself, and its start does not wait for the warm-up afterwards", async () => {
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

test("the member hears from others every few milliseconds meanwhile", async () => {
  const run = begin(400, 1, () => false);
  const count = await turns(run);
  // Each call of the clock is a millisecond, a slice is five of them, and a round of four calls looks at it once.
  assert.ok(count >= 400 / 4 / 5, `${count} slices`);
});
