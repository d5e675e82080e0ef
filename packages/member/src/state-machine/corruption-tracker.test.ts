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

/**
 * Returns a single member whose keys k2 to k9 were written at those revisions. Revisions 4 and 5 became corrupt after
 * its start.
 */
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

test("reads that need a corrupt record fail with DATA_LOSS and its revisions, and other reads succeed", async () => {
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

test("an election whose leader key is corrupt also fails with DATA_LOSS", async () => {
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

test("a chunked response is reset at the corruption, and the client gets the reason when it retries", async () => {
  const simulated = await corrupted(100_000);
  const first = simulated.send(`${KV}/Range`, RangeRequest, ALL);
  simulated.settle();
  assert.deepEqual([first.wasReset, first.messages], [true, []]);
  assert.deepEqual(statusOf(simulated, simulated.send(`${KV}/Range`, RangeRequest, ALL)), LOST);
  assert.equal(simulated.call(`${KV}/Range`, RangeRequest, { ...ALL, key: key(6) }, RangeResponse).kvs.length, 4);
});

test("a write whose response needs a corrupt record reports that it was applied", async () => {
  const simulated = await corrupted();
  const call = simulated.send(`${KV}/Put`, PutRequest, { key: key(4), prevKv: true });
  assert.equal(statusOf(simulated, call)?.code, StatusCode.DataLoss);
  assert.match(call.status!.message, /was carried out.*revisions 4 to 5/);
  assert.equal(put(simulated, key(2)), 11);
});

test("no watcher gets events with a gap: the stream that needs the corrupt record gets the reason, and the others are told to resume", async () => {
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

test("a compaction that hits corruption is aborted, and the member keeps running", async () => {
  const simulated = await corrupted();
  for (const revision of [8, 9]) {
    const call = simulated.send(`${KV}/Compact`, CompactionRequest, { revision, physical: true });
    assert.deepEqual(statusOf(simulated, call), LOST);
  }
  assert.equal(put(simulated, key(2)), 10);
  assert.equal(simulated.stop(), null);
});

// covers: AP-08
test("an entry that needs a corrupt record halts the member, and no part of it reaches the database", async () => {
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

test("corruption is cleared when the leader's snapshot replaces the database, and is detected again in the new one", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { corruption } = follower.member.state;
  const error = new StorageCorruptError("simulated", 0, "rot");
  corruption.found(error);
  install(cluster, follower);
  assert.equal(corruption.text, null);
  corruption.found(error);
  assert.notEqual(corruption.text, null);
});

test("a leader too corrupt to write a snapshot transfers leadership, and the follower gets a snapshot from the new leader", async () => {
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
