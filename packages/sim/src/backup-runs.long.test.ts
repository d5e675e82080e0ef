/** Simulates backup runs with fixed seeds, and checks what they reach. */
import { test } from "node:test";
import { INCIDENTS } from "./backups/incidents.ts";
import { runSpecsOfSeeds } from "./engine/run-spec.ts";
import { expectPassing } from "./testing/passing-runs.ts";

const SEED_COUNT = 300;

test(`the commands choose the right backups, or say why they may not, in ${SEED_COUNT} runs`, async () => {
  const wanted = "rightRestores periodsRead plansRefused plansWithoutDoubt backupsExpired backupsReleased";
  await expectPassing(runSpecsOfSeeds(1, SEED_COUNT, 40, "b"), [...Object.keys(INCIDENTS), wanted].join(" "));
});
