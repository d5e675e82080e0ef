/**
 * Simulates a few whole clusters of each kind under faults. A failure prints the command that replays it. The
 * `*.long.test.ts` files beside this one have many more runs.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type RunKind, runSpecOf } from "./engine/run-spec.ts";
import { ORACLES } from "./oracles/verdict.ts";
import { simulate } from "./simulation.ts";
import { expectPassing } from "./testing/passing-runs.ts";

const RUNS: readonly [name: string, kind: RunKind, seeds: readonly number[], seconds: number, wanted: string][] = [
  ["ordinary runs", "", [1, 3, 6, 7, 10], 6, "elections watchResponses cutShort installations joined locksHeld"],
  ["runs with observers", "o", [3, 4], 3, "sourcesChosen databasesFetched"],
  ["life-cycle runs", "l", [1], 1, "restoresOnMachines"],
  ["PKI runs", "p", [160], 10, "revocations"],
  ["witness runs", "w", [5, 7], 2, "witnessEngagements failoverCompleted"],
  ["backup runs", "b", [1, 2, 3, 4, 5, 6], 30, "rightRestores periodsRead plansRefused"],
  ["gray runs", "g", [25], 6, "callsRedirected"],
];

for (const [name, kind, seeds, seconds, wanted] of RUNS) {
  test(`no guarantee is violated in ${name}`, async () => {
    const specs = seeds.map((seed) => runSpecOf(seed, seconds, kind));
    await expectPassing(specs, wanted);
  });
}

test("a run replays exactly, line by line, regardless of earlier runs and of tracing", async () => {
  for (const spec of [
    runSpecOf(2, 4),
    runSpecOf(3, 2, "o"),
    runSpecOf(2, 1, "l"),
    runSpecOf(1, 3, "p"),
    runSpecOf(1, 2, "w"),
    runSpecOf(1, 60, "b"),
  ]) {
    const traces: string[][] = [[], []];
    const silent = await simulate(spec);
    for (const lines of traces) {
      const loud = await simulate(spec, { wantsDetails: true, write: (line) => lines.push(line) });
      assert.deepEqual(loud, silent);
    }
    assert.ok(traces[0]!.length > 100, `${traces[0]!.length} lines`);
    assert.deepEqual(traces[0], traces[1]);
  }
});

test("the documentation lists a guarantee for exactly the oracles that exist", () => {
  const page = readFileSync(new URL("../../../docs/internals/simulation.md", import.meta.url), "utf8");
  const named = page.match(/(?<=^\| `)[a-z-]+(?=` \|)/gm)!;
  assert.deepEqual(named.sort(), [...ORACLES].sort());
});
