import assert from "node:assert/strict";
import { test } from "node:test";
import { index, newWitnessRecord, term, type WitnessRecord } from "@quorate/raft";
import {
  isElectableWithWitness,
  type RecoveredData,
  readOldWitness,
  type WitnessReading,
  wasUsedBetween,
  witnessLossOf,
} from "./witness-loss.ts";

const WITNESS = { clusterId: 7n, witnessId: 9n, location: "/share", sequence: 4 };
const UNREAD = { problem: "its record is missing" };
const VOTERS = [1n, 2n, 3n, 4n].map((id) => ({ id, name: "", peerUrls: [], clientUrls: [], isLearner: false }));

function record(leader: bigint, leaderTerm: number, lastIndex: number | null): WitnessRecord {
  const terms = { term: term(leaderTerm), leaderTerm: term(leaderTerm) };
  return {
    ...newWitnessRecord(WITNESS),
    ...terms,
    sequence: 4,
    leader,
    lastIndex: lastIndex === null ? null : index(lastIndex),
  };
}

/** By default, the recovery has read member 1 of two, whose log ends at entry 50 of term 3. */
function lossOf(reading: WitnessReading, data: Partial<RecoveredData> = {}): string {
  const defaults = { members: VOTERS.slice(0, 2), removedIds: [], seenIds: [1n], lastEntry: { term: 3, index: 50 } };
  return witnessLossOf(reading, { ...defaults, ...data })?.kind ?? "none";
}

test("one of two voters lacks writes if the record covers entries beyond its log", () => {
  for (const each of [record(2n, 3, null), record(2n, 4, null), record(2n, 3, 51)])
    assert.equal(lossOf(each), "behind");
  for (const each of [newWitnessRecord(WITNESS), record(2n, 3, 50), record(2n, 2, null), record(1n, 3, null)])
    assert.equal(lossOf(each), "none");
  assert.equal(lossOf(record(5n, 3, null), { removedIds: [5n] }), "none");
});

test("an old copy of the recorded leader's data proves nothing", () => {
  for (const each of [record(1n, 4, null), record(1n, 3, 51)])
    assert.deepEqual([lossOf(each), lossOf(each, { seenIds: [1n, 2n] })], ["unknown", "unknown"]);
});

test("without the record, the loss is unknown exactly if the unread voters and the witness are a quorum", () => {
  const losses = VOTERS.map((_, last) =>
    [[1n], [1n, 2n], [1n, 2n, 3n]]
      .map((seenIds) => lossOf(UNREAD, { members: VOTERS.slice(0, last + 1), seenIds }))
      .join(),
  );
  assert.deepEqual(losses, ["none,none,none", "unknown,none,none", "unknown,none,none", "unknown,unknown,none"]);
});

test("a record that members would reject is not used", async () => {
  const good = record(2n, 3, 50);
  assert.equal(await readOldWitness({ read: async () => good }, WITNESS), good);
  for (const [read, problem] of [
    [async () => null, /missing/],
    [async () => "corrupt" as const, /corrupt/],
    [async () => ({ ...good, term: term(1) }), /corrupt/],
    [async () => ({ ...good, clusterId: 8n }), /another cluster/],
    [async () => ({ ...good, sequence: 3 }), /rolled back/],
    [() => Promise.reject(new Error("no credentials")), /cannot be read: no credentials/],
  ] as const) {
    assert.match(JSON.stringify(await readOldWitness({ read }, WITNESS)), problem);
  }
});

test("an engagement during the confirmation shows a working cluster, and a vote does not", () => {
  const before = record(2n, 3, 50);
  const later = [record(2n, 3, null), record(2n, 4, 50), { ...before, sequence: 5, term: term(4) }, UNREAD];
  assert.deepEqual(
    later.map((after) => wasUsedBetween(before, after)),
    [true, true, false, false],
  );
});

test("a stopped voter needs no recovery if the witness would vote for it and completes its quorum", () => {
  const isElectable = (reading: WitnessReading, members = VOTERS.slice(0, 2), runningIds: bigint[] = []) =>
    isElectableWithWitness(reading, 1n, { members, removedIds: [], lastEntry: { term: 3, index: 50 } }, runningIds);
  const released = record(2n, 3, 50);
  assert.deepEqual(
    [released, record(1n, 3, null), record(2n, 3, null), UNREAD].map((each) => isElectable(each)),
    [true, true, false, false],
  );
  assert.equal(isElectable(released, VOTERS), false);
  assert.equal(isElectable(released, VOTERS, [3n]), true);
  assert.equal(isElectable(released, [{ ...VOTERS[0]!, isLearner: true }, VOTERS[1]!], [2n]), false);
});
