/** Simulates each gray failure once, with fixed seeds. */
import { test } from "node:test";
import { runSpecOf } from "./engine/run-spec.ts";
import { GRAY_FAULTS } from "./faults/gray-faults.ts";
import { SCENARIOS } from "./gray/scenarios.ts";
import { expectPassing } from "./testing/passing-runs.ts";

const FIRST_SEED = 50;
const SECONDS = 20;
/** The leader has the highest priority, and its links lose packets. */
const PREFERRED_LEADER_SEED = 110;

test("clients are served, no member overreacts, and status is honest under each gray failure", async () => {
  const seeds = SCENARIOS.map((_scenario, at) => FIRST_SEED + at);
  const specs = seeds.map((seed) => runSpecOf(seed, SECONDS, "g"));
  await expectPassing(specs, `${GRAY_FAULTS.map(({ name }) => name).join(" ")} callsRedirected slowLeadersDeposed`);
});

test("the leadership does not flap during two minutes of packet loss at the preferred leader", async () => {
  await expectPassing([runSpecOf(PREFERRED_LEADER_SEED, 120, "g")], "packetLoss");
});
