/** Simulates the runs that once exposed a bug, and runs that no earlier commit has tried. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parseRunSpec, runSpecsOfSeeds } from "./engine/run-spec.ts";
import { expectPassing } from "./testing/passing-runs.ts";

/** Every four consecutive seeds have runs of each kind. */
const NEW_SEEDS = 8;
const NEW_SECONDS = 30;

/** Each commit gets other seeds, and a rerun gets the same. Without git, each day does. */
function firstNewSeed(): number {
  const { status, stdout } = spawnSync("git", ["rev-parse", "HEAD"], { cwd: import.meta.dirname, encoding: "utf8" });
  if (status === 0) return Number.parseInt(stdout.slice(0, 7), 16);
  return Number(new Date().toISOString().slice(0, 10).replaceAll("-", "")) * NEW_SEEDS;
}

test("the regression seeds pass", async () => {
  const specs = readFileSync(new URL("../regression-seeds.txt", import.meta.url), "utf8").match(/^[a-z]?\d\S*/gm)!;
  await expectPassing(specs.map((spec) => parseRunSpec(spec)!));
});

test(`no guarantee is violated in the runs of ${NEW_SEEDS} new seeds`, async () => {
  const first = firstNewSeed();
  await expectPassing(runSpecsOfSeeds(first, first + NEW_SEEDS - 1, NEW_SECONDS));
});
