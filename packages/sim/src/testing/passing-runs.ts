/** Assertions on whole simulation runs. */
import assert from "node:assert/strict";
import { formatRunSpec, type RunSpec } from "../engine/run-spec.ts";
import { simulate } from "../simulation.ts";

/**
 * Simulates the runs, and returns the names of the events that they counted. Throws the replay command of the first
 * that fails. A run in which nothing happens would pass, so each word of `wanted` must be among those names.
 */
export async function expectPassing(specs: Iterable<RunSpec>, wanted = ""): Promise<Set<string>> {
  const happened = new Set<string>();
  for (const spec of specs) {
    const { violation, counts } = await simulate(spec);
    if (violation !== null) throw new Error(`npm run sim -- ${formatRunSpec(spec)} --shrink`, { cause: violation });
    for (const [name, count] of Object.entries(counts)) if (count > 0) happened.add(name);
  }
  const missing = wanted.split(/\s+/).filter((name) => name !== "" && !happened.has(name));
  assert.deepEqual(missing, [], `no run reached ${missing.join(", ")}`);
  return happened;
}
