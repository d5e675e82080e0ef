import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { Drain, type PeerReport } from "./drain.ts";

/** Starts the drain of a writer that has stored everything, beside one other member. */
function drainBeside(report: () => PeerReport) {
  const timers = new ManualPlatform();
  const ends: (string | null)[] = [];
  new Drain({
    timers,
    askOthers(onReport, done) {
      onReport(report());
      done({ holdsNow: true, outlastsStop: true });
    },
    advance: () => ({ isStored: true, isWriter: true }),
    beginBackup: () => false,
    ended: (problem) => ends.push(problem),
  }).start();
  return { timers, ends };
}

test("a writer exits only once a member that keeps running knows its timeline", () => {
  let lacksTimeline = true;
  const { timers, ends } = drainBeside(() => ({ lacksTimeline }));
  timers.pass(2000);
  assert.deepEqual(ends, []);

  lacksTimeline = false;
  timers.pass(25);
  assert.deepEqual(ends, [null]);
});

test("a member that never learns the timeline delays the stop no longer than any drain", () => {
  const { timers, ends } = drainBeside(() => ({ lacksTimeline: true }));
  timers.pass(5000);
  assert.equal(ends.length, 1);
});
