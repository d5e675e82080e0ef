import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  HashKVRequest,
  LeaderRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  StatusRequest,
  StatusResponse,
  TxnRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { StorageCorruptError } from "@quorate/mvcc";
import { StatusCode } from "@quorate/rpc";
import { install, withLaggingFollower } from "../snapshots/testing/lagging-follower.ts";
import type { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { MemberHalted } from "./corruption-tracker.ts";

const KV = "/etcdserverpb.KV";
const LOST = {
  code: StatusCode.DataLoss,
  message: "etcdserver: this member's database is damaged at revisions 4 to 5",
};
const key = (revision: number): Buffer => Buffer.from(`k${revision}`);
const ALL = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };

/** A lone member whose keys k2 to k9 were written at those revisions, of which 4 and 5 have rotted since its start. */
async function corrupted(valueBytes = 10): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  for (let revision = 2; revision <= 9; revision++) put(simulated, key(revision), Buffer.alloc(valueBytes, revision));
  assert.equal(simulated.stop(), null);
  simulated.databases.corruptRevisions = { first: 0, last: 0 };
  await simulated.boot();
  simulated.databases.corruptRevisions = { first: 4, last: 5 };
  return simulated;
}

function put(simulated: SimulatedMember, key: Buffer, value = Buffer.from("new")): number {
  return simulated.call(`${KV}/Put`, PutRequest, { key, value }, PutResponse).header!.revision;
}

function statusOf(simulated: SimulatedMember, call: FakeCall): FakeCall["status"] {
  simulated.advance(100);
  return call.status;
}

test("reads that need a damaged record end with DATA_LOSS and its revisions, and the others are answered", async () => {
  const simulated = await corrupted();
  const calls = [
    simulated.send(`${KV}/Range`, RangeRequest, { key: key(4) }),
    simulated.send(`${KV}/Range`, RangeRequest, ALL),
    simulated.send(`${KV}/RangeStream`, RangeRequest, ALL),
    simulated.send(`${KV}/Txn`, TxnRequest, { success: [{ requestRange: { key: key(5) } }] }),
    simulated.send("/etcdserverpb.Maintenance/HashKV", HashKVRequest, {}),
  ];
  for (const call of calls) assert.deepEqual([statusOf(simulated, call), call.messages], [LOST, []], call.path);
  assert.equal(simulated.call(`${KV}/Range`, RangeRequest, { key: key(6) }, RangeResponse).count, 1);
  assert.equal(put(simulated, key(4)), 10);
  const status = simulated.call("/etcdserverpb.Maintenance/Status", StatusRequest, {}, StatusResponse);
  assert.deepEqual([status.errors, simulated.failure], [[LOST.message], null]);
});

test("an election whose leader's key is damaged says DATA_LOSS too", async () => {
  const simulated = await SimulatedMember.serving();
  for (const name of ["a", "b", "e/1"]) put(simulated, Buffer.from(name));
  assert.equal(simulated.stop(), null);
  simulated.databases.corruptRevisions = { first: 0, last: 0 };
  await simulated.boot();
  simulated.databases.corruptRevisions = { first: 4, last: 5 };
  for (const method of ["Leader", "Observe"]) {
    const call = simulated.send(`/v3electionpb.Election/${method}`, LeaderRequest, { name: Buffer.from("e") });
    assert.deepEqual(statusOf(simulated, call), LOST, method);
  }
});

test("an answer in pieces is cut off at the damage, and its client is told why when it asks again", async () => {
  const simulated = await corrupted(100_000);
  const first = simulated.send(`${KV}/Range`, RangeRequest, ALL);
  simulated.settle();
  assert.deepEqual([first.wasReset, first.messages], [true, []]);
  assert.deepEqual(statusOf(simulated, simulated.send(`${KV}/Range`, RangeRequest, ALL)), LOST);
  assert.equal(simulated.call(`${KV}/Range`, RangeRequest, { ...ALL, key: key(6) }, RangeResponse).kvs.length, 4);
});

test("a write whose answer needs a damaged record says that it was carried out", async () => {
  const simulated = await corrupted();
  const call = simulated.send(`${KV}/Put`, PutRequest, { key: key(4), prevKv: true });
  assert.equal(statusOf(simulated, call)?.code, StatusCode.DataLoss);
  assert.match(call.status!.message, /was carried out.*revisions 4 to 5/);
  assert.equal(put(simulated, key(2)), 11);
});

test("no watcher gets events with a gap: the stream that needs the damage learns why, the others that they should go on", async () => {
  const simulated = await corrupted();
  const watch = (createRequest: object) => {
    const stream = simulated.openStream("/etcdserverpb.Watch/Watch");
    stream.send(WatchRequest, { createRequest: { ...ALL, ...createRequest } });
    simulated.advance(100);
    const revisions = () =>
      stream.received(WatchResponse).flatMap(({ events }) => events.map(({ kv }) => kv!.modRevision));
    return { call: stream.call, revisions };
  };
  const present = watch({});
  const past = watch({ startRevision: 2 });
  assert.deepEqual([past.call.status, past.revisions()], [LOST, []]);
  assert.equal(present.call.status?.code, StatusCode.Unavailable);
  assert.deepEqual(watch({ startRevision: 6 }).revisions(), [6, 7, 8, 9]);

  const withPrevious = watch({ prevKv: true });
  assert.equal(put(simulated, key(5)), 10);
  assert.deepEqual([withPrevious.call.status?.code, withPrevious.revisions()], [StatusCode.Unavailable, []]);
  assert.deepEqual(watch({ prevKv: true, startRevision: 10 }).call.status, LOST);
  assert.deepEqual(watch({ startRevision: 10 }).revisions(), [10]);
  assert.equal(simulated.failure, null);
});

test("a compaction that meets damage is given up, and the member goes on", async () => {
  const simulated = await corrupted();
  for (const revision of [8, 9]) {
    const call = simulated.send(`${KV}/Compact`, CompactionRequest, { revision, physical: true });
    assert.deepEqual(statusOf(simulated, call), LOST);
  }
  assert.equal(put(simulated, key(2)), 10);
  assert.equal(simulated.stop(), null);
});

// covers: AP-08
test("an entry that needs a damaged record halts the member, and no part of it reaches the database", async () => {
  const simulated = await corrupted();
  const flushedIndex = simulated.member.state.backend.flushedIndex;
  const success = [{ requestPut: { key: key(1) } }, { requestPut: { key: key(4), ignoreValue: true } }];
  const call = simulated.send(`${KV}/Txn`, TxnRequest, { success });
  assert.notEqual(statusOf(simulated, call)?.code ?? 0, 0);
  assert.ok(simulated.failure instanceof MemberHalted);
  simulated.advance(5000);
  assert.equal(simulated.stop(), null);
  assert.equal(simulated.member.state.backend.flushedIndex, flushedIndex);

  simulated.databases.corruptRevisions = null;
  await simulated.boot();
  const { kvs } = simulated.call(`${KV}/Range`, RangeRequest, { ...ALL, minModRevision: 10 }, RangeResponse);
  assert.deepEqual(
    kvs.map((kv) => `${Buffer.from(kv.key)} ${kv.modRevision}`),
    ["k1 10", "k4 10"],
  );
});

test("damage is forgotten with the database that the leader's snapshot replaces, and found anew in the next", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { corruption } = follower.member.state;
  const error = new StorageCorruptError("simulated", 0, "rot");
  corruption.found(error);
  install(cluster, follower);
  assert.equal(corruption.text, null);
  corruption.found(error);
  assert.notEqual(corruption.text, null);
});

test("a leader whose damage keeps it from writing a snapshot hands over, and the follower gets one from the next", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { leader } = cluster;
  const { backend, corruption } = leader.member.state;
  backend.storage.writeSnapshot = (_path, done) => {
    const cause = new StorageCorruptError("simulated", 0, "rot");
    corruption.found(cause);
    cluster.platform.nextTurn(() => done(new Error("cannot write", { cause }), null));
    return { cancel: () => {} };
  };
  install(cluster, follower);
  assert.notEqual(cluster.leader, leader);
});
