import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "./simulated.ts";
import { runToCompletion, SlicedTask, type SlicedWork, unlimitedBudget, type WorkBudget } from "./work-budget.ts";

/** Does one step per slice, and spends the whole budget on it. */
function* greedy(budget: WorkBudget, pieces: number): SlicedWork<number> {
  let pauses = 0;
  for (let done = 0; done < pieces; done++) {
    while (budget.left <= 0) {
      if (++pauses > pieces) return pauses;
      yield;
    }
    budget.left = 0;
  }
  return pauses;
}

test("runToCompletion finishes work even if it spends its whole budget", () => {
  const budget = unlimitedBudget();
  assert.equal(runToCompletion(greedy(budget, 10), budget), 9);
});

test("a sliced task runs one slice per turn while work remains, however often it is started, and none after a stop", () => {
  const platform = new ManualPlatform();
  let left = 0;
  const slices = new SlicedTask(platform, () => --left > 0);
  const turnsFor = (pieces: number): number => {
    left = pieces;
    slices.begin();
    slices.begin();
    let turns = 0;
    while (platform.runTurn()) turns++;
    return turns;
  };
  assert.deepEqual([turnsFor(3), left, turnsFor(1), slices.isDue], [3, 0, 1, false]);
  slices.stop();
  assert.deepEqual([turnsFor(2), left], [0, 2]);
});
