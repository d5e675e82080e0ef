/** Simulates life-cycle runs and PKI runs with fixed seeds, and checks what they reach. */
import { test } from "node:test";
import { drawFeatures } from "./engine/features.ts";
import { PrngRegistry } from "./engine/prng.ts";
import { runSpecOf } from "./engine/run-spec.ts";
import { chooseIncident, INCIDENTS } from "./lifecycle/incidents.ts";
import { expectPassing } from "./testing/passing-runs.ts";

/** Few merges list a deletion, or a leased key. */
const RARE_MERGE_SEEDS = [59, 967];
const PKI_SEEDS = [160, 168, 173, 266];
const PKI_SECONDS = 30;

test("no guarantee is violated in a life-cycle run of each incident, with the built-in CA and without", async () => {
  const draws = Array.from({ length: 500 }, (_each, at) => {
    const prngs = new PrngRegistry(at + 1);
    return { seed: at + 1, first: chooseIncident(prngs.forStep("incidents", 1)), hasCa: drawFeatures(prngs).has("ca") };
  });
  const chosen = INCIDENTS.flatMap((incident) =>
    [true, false].map((wantsCa) => draws.find(({ first, hasCa }) => first === incident && hasCa === wantsCa)!.seed),
  );
  const specs = [...chosen, ...RARE_MERGE_SEEDS].map((seed) => runSpecOf(seed, 1, "l"));
  const wanted = `bootstrapsBySecret dialsRejectedWithNews incidentsOnSlowLinks joinedByToken mergesAfterRescue mergesAfterDivergence
    copiesRejected recoveriesOnMounts restoresRejected splitsEnded stepsCut writesHeldElsewhere witnessesAdded faultsInjected membersAdded
    revocations rotationsBegun observersAdmitted observersAdded backupsSaved readsAnswered watchResponses replaceAdvised
    refusalsKept faultsInIncidents lifecycleDeleteRanges lifecycleTxns lifecycleLeaseRevokes mergedPut mergedDelete mergedConflict mergedLease`;
  await expectPassing(specs, `${INCIDENTS.map(({ name }) => name).join(" ")} ${wanted}`);
});

test("no guarantee is violated by recoveries that miss a CA rotation, whose old members then return", async () => {
  const specs = [430, 505, 669, 900].map((seed) => runSpecOf(seed, 1, "l"));
  await expectPassing(specs, "lostCasShown");
});

test(`no guarantee is violated in ${PKI_SEEDS.length} runs with revocations and CA rotations`, async () => {
  const specs = PKI_SEEDS.map((seed) => runSpecOf(seed, PKI_SECONDS, "p"));
  const wanted = `revokedName revokedToken reissuedAfterRevocation issuedWhileStopped observersRenewed laterRotations
    membersAdded disksStolen authorityWritesCut pkiPartitions registriesLost`;
  await expectPassing(specs, wanted);
});
