/**
 * Simulates whole clusters under faults, one for each seed. A failure prints its run spec, which `npm run sim -- SPEC
 * --shrink` replays. .ci/run adds new seeds for each commit.
 *
 *
 * covers: AP-01, RA-01, RA-02, RA-03, RA-04, RA-08, RA-09, RA-11, RA-12, RA-19, SN-01, WA-08
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { drawFeatures } from "./engine/features.ts";
import { PrngRegistry } from "./engine/prng.ts";
import { formatRunSpec, parseRunSpec, type RunSpec, runSpecOf } from "./engine/run-spec.ts";
import { FAULTS } from "./faults/nemesis.ts";
import { chooseIncident, INCIDENTS } from "./lifecycle/incidents.ts";
import { ORACLES } from "./oracles/verdict.ts";
import { type Outcome, simulate } from "./simulation.ts";

const SEEDS = 56;
const SECONDS = 15;
const OBSERVED_SEEDS = [1, 2, 3, 4, 5, 6, 7, 8];
const OBSERVED_SECONDS = 10;
const PKI_SEEDS = [160, 168, 173, 266];
const PKI_SECONDS = 30;
const WITNESS_SEEDS = [5, 7, 17, 43, 54, 62, 121, 154];
const WITNESS_SECONDS = 8;

const textOf = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");

async function expectNoViolation(spec: RunSpec): Promise<Outcome> {
  const outcome = await simulate(spec);
  if (outcome.violation !== null)
    throw new Error(`npm run sim -- ${formatRunSpec(spec)}`, { cause: outcome.violation });
  return outcome;
}

test(`no guarantee is violated, and the cluster recovers, in ${SEEDS} runs`, async () => {
  const happened = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    for (const name of Object.keys((await expectNoViolation(runSpecOf(seed, SECONDS))).counts)) happened.add(name);
  }
  // A run in which nothing happens would also pass, so check that the runs reached these situations.
  const wanted = `elections siegesServed readsAnswered writesAnswered readsAtDeposedLeaders watchResponses watchersCompacted compactions
    leasesRenewed leasesExpired locksHeld fencedOff usersDenied leasedKeysWritten joined replaced leadersMoved upgrades backupsSaved invitationsUsed
    installations snapshotsAsBbolt snapshotsAsFiles callsCut startsCut callsFailed logsTorn rewrites manifestsReplaced stampsCompared
    mendings oldMembersRefused`;
  assert.deepEqual(
    wanted.split(/\s+/).filter((name) => !happened.has(name)),
    [],
  );
  const missing = FAULTS.filter(({ name }) => !happened.has(name)).map(({ name }) => name);
  assert.ok(missing.length * 8 <= FAULTS.length, `these faults never struck: ${missing}`);
});

test(`no guarantee is violated in ${OBSERVED_SEEDS.length} runs with observers`, async () => {
  const happened = new Set<string>();
  for (const seed of OBSERVED_SEEDS) {
    for (const name of Object.keys((await expectNoViolation(runSpecOf(seed, OBSERVED_SECONDS, "o"))).counts))
      happened.add(name);
  }
  const wanted = ["sourcesChosen", "linesBroken", "databasesFetched", "blockadesServed", "boundsKept", "boundsRefused"];
  assert.deepEqual(
    wanted.filter((name) => !happened.has(name)),
    [],
  );
});

test("no guarantee is violated in a life-cycle run of each incident, with the built-in CA and without", async () => {
  const happened = new Set<string>();
  const draws = Array.from({ length: 500 }, (_each, at) => {
    const prngs = new PrngRegistry(at + 1);
    return { seed: at + 1, first: chooseIncident(prngs.forStep("incidents", 1)), hasCa: drawFeatures(prngs).has("ca") };
  });
  const chosen = INCIDENTS.flatMap((incident) =>
    [true, false].map((wantsCa) => draws.find(({ first, hasCa }) => first === incident && hasCa === wantsCa)!.seed),
  );
  for (const seed of chosen) {
    for (const name of Object.keys((await expectNoViolation(runSpecOf(seed, 1, "l"))).counts)) happened.add(name);
  }
  const wanted = `bootstrapsBySecret dialsRejectedWithNews incidentsOnSlowLinks joinedByToken mergesAfterRescue mergesOfDiverged
    copiesRejected recoveriesOnMounts restoresRejected splitsEnded stepsCut writesHeldElsewhere witnessesAdded faultsInjected membersAdded
    revocations rotationsBegun observersAdmitted observersAdded backupsSaved readsAnswered watchResponses replaceAdvised`;
  assert.deepEqual(
    [...INCIDENTS.map(({ name }) => name), ...wanted.split(/\s+/)].filter((name) => !happened.has(name)),
    [],
  );
});

test("no guarantee is violated by recoveries that miss a CA rotation, whose old members then return", async () => {
  let shownCount = 0;
  for (const seed of [430, 505, 669, 900])
    shownCount += (await expectNoViolation(runSpecOf(seed, 1, "l"))).counts.lostCasShown ?? 0;
  assert.ok(shownCount > 0);
});

test(`no guarantee is violated in ${PKI_SEEDS.length} runs with revocations and CA rotations`, async () => {
  const happened = new Set<string>();
  for (const seed of PKI_SEEDS) {
    for (const name of Object.keys((await expectNoViolation(runSpecOf(seed, PKI_SECONDS, "p"))).counts))
      happened.add(name);
  }
  const wanted = `revokedName revokedToken reissuedAfterRevocation issuedWhileStopped observersRenewed laterRotations
    membersAdded disksStolen authorityWritesCut pkiPartitions registriesLost`;
  assert.deepEqual(
    wanted.split(/\s+/).filter((name) => !happened.has(name)),
    [],
  );
});

test(`no guarantee is violated in ${WITNESS_SEEDS.length} runs with a witness`, async () => {
  const happened = new Set<string>();
  for (const seed of WITNESS_SEEDS) {
    for (const name of Object.keys((await expectNoViolation(runSpecOf(seed, WITNESS_SECONDS, "w"))).counts))
      happened.add(name);
  }
  const wanted = `witnessVotes witnessEngagements witnessReleases witnessWritesUnconfirmed witnessWritesLate witnessesRemoved
    witnessRecordsDeleted failoverCompleted witnessRolledBack recordRestoredCompleted emptyDiskCompleted copyRejectedCompleted
    copyCatchesUpCompleted copyMeetsDeposedCompleted leaderLeavesCompleted readOvertakenCompleted
    slowCatchUpCompleted followerCampaignsCompleted`;
  assert.deepEqual(
    wanted.split(/\s+/).filter((name) => !happened.has(name)),
    [],
  );
});

test("the regression seeds pass", async () => {
  const specs = textOf("../regression-seeds.txt").match(/^[olpw]?\d\S*/gm)!;
  for (const spec of specs) await expectNoViolation(parseRunSpec(spec)!);
});

test("a run replays exactly, line by line, regardless of earlier runs and of tracing", async () => {
  for (const spec of [
    runSpecOf(2, 8),
    runSpecOf(3, 8, "o"),
    runSpecOf(1, 1, "l"),
    runSpecOf(1, 3, "p"),
    runSpecOf(1, 4, "w"),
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
  const named = textOf("../../../docs/internals/simulation.md").match(/(?<=^\| `)[a-z-]+(?=` \|)/gm)!;
  assert.deepEqual(named.sort(), [...ORACLES].sort());
});
