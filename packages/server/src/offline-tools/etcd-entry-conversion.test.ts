import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeRaftRequest, RaftOp, RaftRequestView } from "@quorate/api";
import { ClusterMemberAttrSetRequest, ClusterVersionSetRequest } from "@quorate/api/messages";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { encodeChange } from "@quorate/membership";
import { NO_BYTES, unlimitedBudget } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { Entry, EntryType, encodeConfChange, index, term } from "@quorate/raft";
import { MemberCounters } from "../../../member/src/counters/member-counters.ts";
import { Applier, type ApplierCallbacks } from "../../../member/src/state-machine/applier.ts";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { lastUnknownIndex, withoutLegacy } from "./etcd-entry-conversion.ts";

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

/** Encodes a v2 request as etcd 3.4 does: with every field, including empty ones. */
function legacy(id: bigint, method: string, path: string, value: string): Entry {
  const writer = new Writer();
  writer.byte(0x08);
  writer.varintBig(id);
  [method, path, value].forEach((text, i) => {
    writer.stringField(((i + 2) << 3) | 2, text);
  });
  for (const field of [5, 7, 9, 10, 11]) {
    writer.byte(field << 3);
    writer.byte(0);
  }
  writer.stringField((6 << 3) | 2, "");
  return new Entry(EntryType.Normal, term(3), index(77), writer.copy());
}

function requestOf(entry: Entry): RaftRequestView {
  const view = new RaftRequestView();
  view.decode(entry.data, 0, entry.data.length);
  return view;
}

const ID = 0xabcd_0000_1234_5678n;

test("member attributes and the cluster version are converted, and keep their request ID", () => {
  const value = '{"name":"m1","clientURLs":["http://a:1","http://b:2"]}';
  const attributes = withoutLegacy(legacy(ID, "PUT", "/0/members/8e9e05c52164694d/attributes", value));
  assert.deepEqual([attributes.index, attributes.term], [77, 3]);
  let request = requestOf(attributes);
  assert.equal(request.op, RaftOp.ClusterMemberAttrSet);
  assert.deepEqual([request.idHigh, request.idLow], [0xabcd, 0x1234_5678]);
  const set = ClusterMemberAttrSetRequest.decode(attributes.data, request.start, request.end);
  assert.equal(set.memberID, 0x8e9e_05c5_2164_694dn);
  assert.deepEqual(set.memberAttributes, { name: "m1", clientUrls: ["http://a:1", "http://b:2"] });

  const version = withoutLegacy(legacy(ID, "PUT", "/0/version", "3.4.0"));
  request = requestOf(version);
  assert.equal(request.op, RaftOp.ClusterVersionSet);
  assert.equal(ClusterVersionSetRequest.decode(version.data, request.start, request.end).ver, "3.4.0");
});

test("QGET and SYNC requests of the v2 store become no-ops", () => {
  for (const method of ["QGET", "SYNC"]) {
    assert.equal(requestOf(withoutLegacy(legacy(ID, method, "", ""))).op, RaftOp.DowngradeVersionTest);
  }
});

test("v2 key requests and v3 requests stay unchanged", () => {
  for (const entry of [
    legacy(ID, "PUT", "/1/key", "value"),
    legacy(ID, "DELETE", "/1/key", ""),
    legacy(ID, "PUT", "/0/version", "newest"),
    legacy(ID, "PUT", "/0/members/1/attributes", "no JSON"),
    new Entry(EntryType.Normal, term(1), index(1), new Uint8Array(0)),
    // A v3 put of the key "PUT", which is in a different field than the v2 method.
    new Entry(EntryType.Normal, term(1), index(1), Buffer.from("22050a03505554a20602080a", "hex")),
    new Entry(EntryType.ConfChange, term(1), index(1), Buffer.from("1203505554", "hex")),
  ]) {
    assert.equal(withoutLegacy(entry), entry);
  }
});
