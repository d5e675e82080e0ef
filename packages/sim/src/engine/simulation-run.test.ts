import assert from "node:assert/strict";
import { test } from "node:test";
import { parseRunSpec } from "./run-spec.ts";
import { SimRun } from "./simulation-run.ts";

/** Returns each step of two actors in the first 20 seconds, with its time and its first random choice. */
function stepsOf(spec: string): string[] {
  const sim = new SimRun(parseRunSpec(spec)!, null);
  const steps: string[] = [];
  for (const actor of ["a", "b"]) {
    sim.every(actor, 200, (rng) => {
      steps.push(`${actor}.${sim.steps.at(-1)!.number} ${sim.time.nowMs} ${rng.below(1e9)}`);
    });
  }
  while (sim.time.nowMs < 20_000) sim.time.step();
  return steps;
}

test("omitting steps does not change the times and random choices of the remaining steps", () => {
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
