import assert from "node:assert/strict";
import { test } from "node:test";
import { parseRecipe } from "./run-spec.ts";
import { World } from "./simulation-run.ts";

/** Each step of two actors in the first 20 seconds, with its time and its first random choice. */
function stepsOf(recipe: string): string[] {
  const world = new World(parseRecipe(recipe)!, null);
  const steps: string[] = [];
  for (const actor of ["a", "b"]) {
    world.every(actor, 200, (dice) => {
      steps.push(`${actor}.${world.steps.at(-1)!.number} ${world.time.nowMs} ${dice.below(1e9)}`);
    });
  }
  while (world.time.nowMs < 20_000) world.time.step();
  return steps;
}

test("the steps that a recipe keeps have the times and choices that they have among all", () => {
  const kept = stepsOf("7").filter((step) => /^(a\.[25]|b\.3) /.test(step));
  assert.equal(kept.length, 3);
  assert.deepEqual(stepsOf("7@a.2.5,b.3"), kept);
});

test("a branch changes every step after its time, and none before", () => {
  const whole = stepsOf("7");
  const branched = stepsOf("7/900=1");
  const earlier = whole.filter((step) => Number(step.split(" ")[1]) < 900);
  assert.ok(earlier.length > 2 && branched.length > 2 * earlier.length);
  assert.deepEqual(
    branched.filter((step) => whole.includes(step)),
    earlier,
  );
});
