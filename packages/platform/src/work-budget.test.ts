import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "./simulated.ts";
import { runToCompletion, SlicedTask, type SlicedWork, unlimitedBudget, type WorkBudget } from "./work-budget.ts";

/** Does one step each time its pace allows, and uses the whole pace up. */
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

test("work that is done at once comes to its end though it has used its pace up", () => {
  const budget = unlimitedBudget();
  assert.equal(runToCompletion(greedy(budget, 10), budget), 9);
});

test("work is done a slice in each turn while there is more, however often it is begun, and not after a stop", () => {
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
