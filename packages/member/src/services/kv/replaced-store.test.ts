/** Tests of calls that are in progress when a snapshot from the leader replaces a follower's state. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  CompactionRequest,
  HashKVRequest,
  HashRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  WatchRequest,
} from "@quorate/api/messages";
import type { LongRead } from "../../responses/long-reads.ts";
import { FakeCall } from "../../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";

const RANGE = "/etcdserverpb.KV/Range";
const STREAM = "/etcdserverpb.KV/RangeStream";
const LEADER_CHANGED = { code: 14, message: "etcdserver: leader changed" };
const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]), serializable: true };

function put(cluster: SimulatedCluster, key: string, sizeBytes: number): void {
  const request = { key: Buffer.from(key), value: Buffer.alloc(sizeBytes, 1) };
  cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, request, PutResponse);
}

/** Returns a partitioned follower with a megabyte of keys, which will get a snapshot when it reconnects. */
async function behind(
  before: (cluster: SimulatedCluster, follower: ClusterMachine) => void = () => {},
): Promise<{ cluster: SimulatedCluster; follower: ClusterMachine }> {
  const cluster = await SimulatedCluster.serving(3, {
    snapshotCount: 10,
    snapshotCatchupEntries: 1,
  });
  for (let i = 0; i < 40; i++) put(cluster, `k${i}`, 32 * 1024);
  cluster.advance(1000);
  const [follower] = cluster.followers as [ClusterMachine];
  before(cluster, follower);
  cluster.partition(follower);
  cluster.advance(3000);
  for (let i = 0; i < 80; i++) {
    const request = { key: Buffer.from(`k${i % 40}`), value: Buffer.from("new") };
    cluster.leader.send("/etcdserverpb.KV/Put", PutRequest, request);
  }
  cluster.advance(1000);
  return { cluster, follower };
}

function install(cluster: SimulatedCluster, follower: ClusterMachine): void {
  const old = follower.member.state.store;
  cluster.reconnect(follower);
  for (let i = 0; i < 100 && follower.member.state.store === old; i++) cluster.advance(100);
  assert.notEqual(follower.member.state.store, old, "a snapshot was installed");
}

function slowly(path: string): FakeCall {
  const call = new FakeCall(path);
  call.isReading = false;
  return call;
}

// covers: AP-02
test("a large response in progress is aborted, and the next response has the new state", async () => {
  const { cluster, follower } = await behind();
  const call = slowly(RANGE);
  follower.send(RANGE, RangeRequest, all, call);
  call.pull(3);
  install(cluster, follower);
  call.pull(1000);
  assert.deepEqual([call.wasReset, call.messages.length], [true, 0]);
  const again = follower.send(RANGE, RangeRequest, all);
  assert.equal(again.status!.code, 0);
});

test("a large response cancelled after the snapshot does not unpin a revision of the new store", async () => {
  const { cluster, follower } = await behind();
  const range = slowly(RANGE);
  follower.send(RANGE, RangeRequest, all, range);
  range.pull(1);
  const stream = slowly(STREAM);
  follower.send(STREAM, RangeRequest, all, stream);
  install(cluster, follower);
  range.cancel();
  stream.cancel();
  cluster.advance(1000);
  assert.equal(follower.failure, null);
});

test("a RangeStream fails with a retryable error", async () => {
  const { cluster, follower } = await behind();
  const call = slowly(STREAM);
  follower.send(STREAM, RangeRequest, all, call);
  cluster.settle();
  const before = call.messages.length;
  assert.equal(call.status, null, "it waits for its client");
  install(cluster, follower);
  call.take();
  assert.deepEqual(call.status, LEADER_CHANGED);
  assert.equal(call.messages.length, before);
});

test("hashes fail with a retryable error, for clients and for peers", async () => {
  const { cluster, follower } = await behind();
  const { longReads } = follower.member;
  // Hashing continues only when the test allows it.
  const heldBack: LongRead[] = [];
  longReads.add = (read) => heldBack.push(read);
  const startHash = follower.member.state.store.startHash.bind(follower.member.state.store);
  follower.member.state.store.startHash = (revision) => {
    const task = startHash(revision);
    const step = task.step.bind(task);
    task.step = () => step(1);
    return task;
  };
  const hashKv = follower.send("/etcdserverpb.Maintenance/HashKV", HashKVRequest, {});
  const heard: string[] = [];
  follower.requests!.hashKv(0, (outcome) => heard.push(outcome.kind === "failed" ? outcome.message : outcome.kind));
  Reflect.deleteProperty(longReads, "add");
  assert.equal(heldBack.length, 2);
  install(cluster, follower);
  for (const read of heldBack) longReads.add(read);
  cluster.advance(10);
  assert.deepEqual(hashKv.status, LEADER_CHANGED);
  assert.deepEqual(heard, [LEADER_CHANGED.message]);
  const tables = follower.send("/etcdserverpb.Maintenance/Hash", HashRequest, {});
  cluster.advance(1000);
  assert.equal(tables.status!.code, 0);
});

// covers: SN-14 (etcd#22636)
test("a hash of the tables that is in progress fails with a retryable error", async () => {
  const { cluster, follower } = await behind();
  const { longReads, state } = follower.member;
  const heldBack: LongRead[] = [];
  longReads.add = (read) => heldBack.push(read);
  const task = state.store.startTablesHash();
  const step = task.step.bind(task);
  task.step = () => step(1);
  state.store.startTablesHash = () => task;
  const hash = follower.send("/etcdserverpb.Maintenance/Hash", HashRequest, {});
  cluster.settle();
  Reflect.deleteProperty(longReads, "add");
  assert.equal(heldBack.length, 1);
  install(cluster, follower);
  longReads.add(heldBack[0]!);
  cluster.advance(10);
  assert.deepEqual(hash.status, LEADER_CHANGED);
});

test("a watch continues with the new events", async () => {
  const { cluster, follower } = await behind();
  const stream = follower.openStream("/etcdserverpb.Watch/Watch");
  stream.send(WatchRequest, { createRequest: { key: Buffer.from("k0") } });
  install(cluster, follower);
  cluster.advance(1000);
  assert.equal(stream.call.status, null);
  assert.ok(stream.call.messages.length > 1);
});

test("a wait for a physical compaction ends when its store is replaced", async () => {
  const range = slowly(RANGE);
  const compact = new FakeCall("/etcdserverpb.KV/Compact");
  const { cluster, follower } = await behind((cluster, follower) => {
    // A reader's pinned revision blocks the compaction.
    follower.send(RANGE, RangeRequest, all, range);
    range.pull(1);
    put(cluster, "k0", 10);
    follower.send(compact.path, CompactionRequest, { revision: 42, physical: true }, compact);
    cluster.advance(1000);
    assert.equal(compact.status, null);
  });
  install(cluster, follower);
  assert.deepEqual(compact.status, LEADER_CHANGED);
});

// covers: RA-20
test("a snapshot with an inconsistent configuration is rejected, and the next snapshot is accepted", async () => {
  const { cluster, follower } = await behind();
  const { networkCallbacks: owner } = follower;
  let rejection = 0;
  follower.networkCallbacks = {
    ...owner!,
    receiveSnapshot: (message, path, done) => {
      const { data, metadata } = message.snapshot!;
      const confState = rejection > 0 ? metadata.confState : { ...metadata.confState, autoLeave: true };
      message.snapshot = { data, metadata: { ...metadata, confState } };
      owner!.receiveSnapshot(message, path, (error) => {
        if (error !== null) rejection++;
        done(error);
      });
    },
  };
  install(cluster, follower);
  assert.equal(rejection, 1);
});
