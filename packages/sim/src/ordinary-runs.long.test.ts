/**
 * Simulates ordinary runs, runs with observers and witness runs with fixed seeds, and checks what they reach.
 *
 *
 * covers: AP-01, RA-01, RA-02, RA-03, RA-04, RA-08, RA-09, RA-11, RA-12, RA-19, SN-01, WA-08
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runSpecOf } from "./engine/run-spec.ts";
import { FAULTS } from "./faults/nemesis.ts";
import { expectPassing } from "./testing/passing-runs.ts";

const SEEDS = 56;
const SECONDS = 15;
const OBSERVED_SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 9];
const OBSERVED_SECONDS = 10;
const READ_FAULT_SEEDS = [240, 402, 1467, 2662];
const READ_FAULT_SECONDS = 10;
const WITNESS_SEEDS = [5, 7, 17, 43, 54, 58, 62, 121, 151, 154];
const WITNESS_SECONDS = 8;

test(`no guarantee is violated, and the cluster recovers, in ${SEEDS} runs`, async () => {
  const specs = Array.from({ length: SEEDS }, (_each, at) => runSpecOf(at + 1, SECONDS));
  const wanted = `elections siegesServed readsAnswered writesAnswered readsAtDeposedLeaders watchResponses watchersCompacted compactions
    leasesRenewed leasesExpired locksHeld fencedOff usersDenied overLimit leasedKeysWritten joined replaced leadersMoved upgrades backupsSaved invitationsUsed
    installations snapshotsAsBbolt snapshotsAsFiles callsCut startsCut callsFailed logsTorn rewrites manifestsReplaced stampsCompared
    mendings forcedClusters callsRedirected connectionsTimedOut`;
  const happened = await expectPassing(specs, wanted);
  const missing = FAULTS.filter(({ name }) => !happened.has(name)).map(({ name }) => name);
  assert.ok(missing.length * 8 <= FAULTS.length, `these faults never struck: ${missing}`);
});

test("a peer counts as disconnected while its snapshots fail, and as connected once it has caught up", async () => {
  await expectPassing([runSpecOf(167, 1)], "linksRechecked");
});

test("no guarantee is violated, and writes resume, when the members' memory runs out", async () => {
  await expectPassing([runSpecOf(61, SECONDS)], "memoryAlarms");
});

test("no guarantee is violated while reads of each kind of file fail", async () => {
  const specs = READ_FAULT_SEEDS.map((seed) => runSpecOf(seed, READ_FAULT_SECONDS));
  const wanted = `logReadsFailed recordReadsFailed manifestReadsFailed snapshotReadsFailed smallFileReadsFailed
    listingsFailed`;
  await expectPassing(specs, wanted);
});

test(`no guarantee is violated in ${OBSERVED_SEEDS.length} runs with observers`, async () => {
  const specs = OBSERVED_SEEDS.map((seed) => runSpecOf(seed, OBSERVED_SECONDS, "o"));
  await expectPassing(specs, "sourcesChosen linesBroken databasesFetched blockadesServed boundsKept boundsRefused");
});

test("the store that continuous backup restores at a revision equals the model's", async () => {
  const specs = [1, 2, 3, 4, 5, 6].map((seed) => runSpecOf(seed, 10, "c"));
  await expectPassing(specs, "incrementsStored chainsEnded momentsRestored momentsFromBackups restoredTablesCompared");
});

test(`no guarantee is violated in ${WITNESS_SEEDS.length} runs with a witness`, async () => {
  const specs = WITNESS_SEEDS.map((seed) => runSpecOf(seed, WITNESS_SECONDS, "w"));
  const wanted = `witnessVotes witnessEngagements witnessReleases witnessWritesUnconfirmed witnessWritesLate witnessesRemoved
    witnessRecordsDeleted failoverCompleted witnessRolledBack recordRestoredCompleted emptyDiskCompleted copyRejectedCompleted
    copyCatchesUpCompleted copyMeetsDeposedCompleted leaderLeavesCompleted readOvertakenCompleted
    slowCatchUpCompleted followerCampaignsCompleted`;
  await expectPassing(specs, wanted);
});
