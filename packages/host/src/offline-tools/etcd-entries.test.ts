import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeRaftRequest, RaftOp } from "@quorate/api";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { encodeChange } from "@quorate/membership";
import { NO_BYTES, unlimitedBudget } from "@quorate/platform";
import { Entry, EntryType, encodeConfChange, index, term } from "@quorate/raft";
import { MemberCounters } from "../../../member/src/counters/member-counters.ts";
import { Applier, type ApplierCallbacks } from "../../../member/src/state-machine/applier.ts";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { lastUnknownIndex } from "./etcd-entries.ts";

function entry(at: number, type: EntryType, data: Uint8Array): Entry {
  return new Entry(type, term(1), index(at), data);
}

const request = encodeRaftRequest(1, 2, NO_BYTES, 0, RaftOp.Compaction, Buffer.from("0805", "hex"), 0, 2);
const change = encodeConfChange({ id: 5n, ...encodeChange({ kind: "remove", id: 9n }) });
const known: readonly Entry[] = [
  entry(1, EntryType.Normal, NO_BYTES),
  entry(2, EntryType.Normal, request),
  entry(3, EntryType.ConfChange, change),
];

test("applicable entries are not reported as unknown", () => {
  assert.equal(lastUnknownIndex(known, 0), 0);
});

test("an unknown entry is skipped if it has been applied, and rejected otherwise", () => {
  const unknown: readonly Entry[] = [
    // Field 1400 with two bytes stands for an operation of a future etcd version.
    entry(4, EntryType.Normal, Buffer.from("c257020801", "hex")),
    entry(4, EntryType.Normal, Buffer.from("no protobuf at all")),
    entry(4, EntryType.ConfChange, encodeConfChange({ id: 5n, type: 0, nodeId: 9n, context: Buffer.from("{}") })),
    entry(4, EntryType.ConfChangeV2, Buffer.from("0801", "hex")),
  ];
  for (const each of unknown) {
    const after = entry(5, EntryType.Normal, request);
    assert.equal(lastUnknownIndex([...known, each, after], 4), 4);
    assert.throws(() => lastUnknownIndex([...known, each, after], 3), RefusedError);
  }
});

test("every operation that counts as known can be applied", async () => {
  const simulated = new SimulatedMember();
  await simulated.open();
  const told = (): void => {};
  const owner: Partial<ApplierCallbacks> = {
    isOwn: () => true,
    entryApplied: told,
    clusterVersionSet: told,
    loggedIn: told,
    credentialsDropped: told,
    permissionsChanged: told,
  };
  const applier = new Applier(
    simulated.resources.state,
    1,
    0,
    unlimitedBudget(),
    new MemberCounters(simulated.platform),
    owner as ApplierCallbacks,
  );
  let at = 0;
  for (const op of Object.values(RaftOp)) {
    const data = encodeRaftRequest(1, 1, NO_BYTES, 0, op, NO_BYTES, 0, 0);
    const each = entry(++at, EntryType.Normal, data);
    if (lastUnknownIndex([each], at) > 0) {
      assert.equal(op, RaftOp.None);
      continue;
    }
    try {
      applier.apply(each);
    } catch (error) {
      // Applying an empty operation may fail, but never because the operation is unknown.
      assert.doesNotMatch(String(error), /every operation in the log is known/, `operation ${op}`);
    }
  }
});
