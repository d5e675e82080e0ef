import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseGrantRequest, LeaseGrantResponse, PutRequest, PutResponse } from "@quorate/api/messages";
import type { Storage } from "@quorate/mvcc";
import { MEMORY_MARGIN_BYTES } from "@quorate/platform";
import type { ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { install, put, withLaggingFollower } from "./testing/lagging-follower.ts";

/** The memory is full after `roomyCount` measurements. The snapshot has a lease with a key, and takes many slices. */
async function withMemory(roomyCount: number) {
  const memory = {
    measurementCount: 0,
    collectionCount: 0,
    freeBytes: () => (memory.measurementCount++ < roomyCount ? MEMORY_MARGIN_BYTES + 1000 : 0),
    collectGarbage: () => void memory.collectionCount++,
  };
  const { cluster, follower } = await withLaggingFollower({ processMemory: memory, applyBudget: 10 });

  const { leader } = cluster;
  cluster.call(leader, "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 1000 }, LeaseGrantResponse);
  cluster.call(leader, "/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("leased"), lease: 7n }, PutResponse);
  cluster.advance(1000);
  return { cluster, follower, memory };
}

function contentsOf({ member }: ClusterMachine): unknown {
  const { store, lessor } = member.state;
  return [store.revision, store.keyCount, store.index.revisionCount, [...lessor.keyTexts(7n)]];
}

/** Delivers snapshots until the follower has answered one, and returns its error. */
function firstAnswer(cluster: SimulatedCluster, follower: ClusterMachine): Error | null {
  const answers: (Error | null)[] = [];
  const { receiveSnapshot } = follower.networkCallbacks!;
  follower.networkCallbacks!.receiveSnapshot = (message, path, done) =>
    receiveSnapshot(message, path, (error) => {
      answers.push(error);
      done(error);
    });

  cluster.reconnect(follower);
  for (let i = 0; i < 200 && answers.length === 0; i++) cluster.advance(100);
  assert.notEqual(answers.length, 0);
  return answers[0]!;
}

test("wherever the memory runs out, the old keys are released once, and the whole snapshot is installed", async () => {
  for (const roomyCount of [0, 1, 2]) {
    const { cluster, follower, memory } = await withMemory(roomyCount);
    const old = follower.member.state.store;

    install(cluster, follower);
    put(cluster, "after");
    cluster.advance(1000);

    assert.deepEqual([follower.failure, memory.collectionCount], [null, 1], `${roomyCount}`);
    assert.deepEqual(contentsOf(follower), contentsOf(cluster.leader));
    assert.notEqual(follower.member.state.store, old);
  }
});

test("with memory for both states, nothing is released early", async () => {
  const { cluster, follower, memory } = await withMemory(Number.POSITIVE_INFINITY);
  install(cluster, follower);
  assert.equal(memory.collectionCount, 0);
  assert.deepEqual(contentsOf(follower), contentsOf(cluster.leader));
});

for (const damaged of ["record", "lease"]) {
  test(`without the memory to load it, a snapshot with a corrupt ${damaged} is still rejected`, async () => {
    const { cluster, follower, memory } = await withMemory(0);
    const garbage = Uint8Array.of(0xff);
    const receive = follower.databases.receive.bind(follower.databases);
    follower.databases.receive = (path, at, done) =>
      receive(path, at, (error, storage) => {
        const scan = storage!.scan.bind(storage);
        if (damaged === "record") storage!.scanRecords = (_, __, each) => void each.visit(2, 0, false, garbage, 0, 1);
        else storage!.scan = (table, visit) => (table === "lease" ? visit(garbage, garbage) : scan(table, visit));
        done(error, storage);
      });
    const before = contentsOf(follower);

    assert.match(String(firstAnswer(cluster, follower)), /RecordCorrupt/);
    assert.deepEqual([follower.failure, memory.collectionCount, contentsOf(follower)], [null, 0, before]);
  });
}

test("a read error after the old keys were released ends the member, and its next start has the snapshot", async () => {
  const { cluster, follower, memory } = await withMemory(0);
  const receive = follower.databases.receive.bind(follower.databases);
  let received: Storage | null = null;
  follower.databases.receive = (path, at, done) =>
    receive(path, at, (error, storage) => {
      received = storage;
      memory.collectGarbage = () => {
        storage!.scanRecords = () => {
          throw new Error("input/output error");
        };
      };
      done(error, storage);
    });

  firstAnswer(cluster, follower);
  cluster.advance(100);
  assert.match(String(follower.failure), /cannot load the installed snapshot: input\/output error/);

  const stopped: (Error | null)[] = [];
  follower.member.stop((error) => stopped.push(error));
  cluster.settle();
  assert.deepEqual(stopped, [null]);
  assert.throws(() => received!.close(() => {}), /closed once/);

  follower.kill();
  await follower.openOver({ clock: cluster.platform, timers: cluster.platform });
  assert.deepEqual(contentsOf(follower), contentsOf(cluster.leader));
});

test("the old keys are released only when their flush has ended, and a stop meanwhile closes the new state", async () => {
  const { cluster, follower, memory } = await withMemory(0);
  const { storage, member } = follower;
  const commit = storage.commit.bind(storage);
  let beginCommit = (): void => assert.fail("nothing is flushed");
  storage.commit = (batch, done) => {
    beginCommit = () => commit(batch, done);
  };
  member.state.labelAlarm(member.id, "member");
  cluster.advance(2000);

  assert.equal(firstAnswer(cluster, follower), null);
  const stopped: (Error | null)[] = [];
  member.stop((error) => stopped.push(error));
  cluster.advance(1000);
  assert.deepEqual([memory.collectionCount, stopped], [0, []]);

  beginCommit();
  cluster.settle();
  assert.deepEqual([memory.collectionCount, stopped, follower.failure], [1, [null], null]);
  assert.equal(member.state.store.revision, cluster.leader.member.state.store.revision);
});
