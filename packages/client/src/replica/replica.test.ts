import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { ClosedError, TimeoutError, UnavailableError } from "../errors.ts";
import { json } from "../keys/codec.ts";
import { FakeStore } from "../testing/fake-store.ts";
import type { Replica, ReplicaOptions } from "./replica.ts";

class Scene extends FakeStore {
  async replica(options: ReplicaOptions = {}): Promise<Replica<string>> {
    const opening = this.store.replica("", options);
    opening.catch(() => {});
    await this.settle();
    return opening;
  }

  /** Returns the store's contents at a revision. */
  stored(revision: number): [string, string][] {
    return [...this.cluster.state(revision)].map(([key, { value }]): [string, string] => [key, String(value)]).sort();
  }
}

test("a replica always matches the store at its revision, and eventually catches up", async () => {
  for (let seed = 1; seed <= sweep({ quick: 4, thorough: 15 }); seed++) {
    const scene = new Scene(seed);
    const { cluster } = scene;
    const { random } = cluster;
    cluster.write({ a: "0", b: "0" });
    const replica = await scene.replica({ checkEvery: 100 });
    const followed = new Map(replica);
    const following = (async () => {
      for await (const changes of replica.changes()) {
        for (const { key, value } of changes) {
          if (value === undefined) followed.delete(key);
          else followed.set(key, value);
        }
      }
    })();
    for (let round = 0; round < 150; round++) {
      const names = ["a", "b", "c", "d"].filter(() => random.oneIn(3));
      cluster.write(Object.fromEntries(names.map((name) => [name, random.oneIn(3) ? null : `${round}`])));
      if (random.oneIn(12)) for (const stream of [...cluster.streams]) stream.break();
      if (random.oneIn(12)) cluster.compact(cluster.revision);
      await scene.settle(random.below(4));
      assert.deepEqual([...replica].sort(), scene.stored(replica.revision), `seed ${seed}`);
    }
    cluster.restore(Math.max(cluster.compactRevision, cluster.revision - 10));
    cluster.write({ after: "the restore" });
    await scene.settle(500);
    assert.deepEqual([...replica].sort(), scene.stored(cluster.revision), `seed ${seed}`);
    assert(replica.staleness <= 250, `seed ${seed}: ${replica.staleness}`);
    replica.close();
    await following;
    assert.deepEqual([...followed].sort(), [...replica].sort(), `seed ${seed}`);
  }
});

test("a replica's staleness grows while the cluster is unreachable", async () => {
  const scene = new Scene();
  const replica = await scene.replica({ checkEvery: 100 });
  await scene.settle();
  assert(replica.staleness <= 200);
  scene.cluster.isDown = true;
  scene.platform.pass(5000);
  assert(replica.staleness >= 5000);
});

test("sync waits for all earlier writes", async () => {
  const scene = new Scene();
  const replica = await scene.replica();
  scene.cluster.write({ a: "1" });
  const synced = replica.sync().then(() => replica.get("a"));
  await scene.settle();
  assert.equal(await synced, "1");
});

test("sync and staleness do not confuse a restored store's revision with the replica's", async () => {
  for (const hasOldTerm of [false, true]) {
    const scene = new Scene();
    const { cluster } = scene;
    for (let i = 0; i < 20; i++) cluster.write({ a: String(i) });
    const replica = await scene.replica({ checkEvery: 20 });
    const { raftTerm } = cluster;
    const restoredMs = scene.platform.monotonicMs();
    cluster.restore(5);
    if (hasOldTerm) cluster.raftTerm = raftTerm;
    else for (let i = 0; i < 20; i++) cluster.write({ b: String(i) });
    cluster.write({ a: "new" });
    const synced = replica.sync().then(() => replica.get("a"));
    while (replica.get("a") !== "new") {
      assert(replica.staleness >= scene.platform.monotonicMs() - restoredMs, `${replica.staleness}`);
      await scene.settle(1);
    }
    assert.equal(await synced, "new");
    await scene.settle();
    assert(replica.staleness <= 40, `${replica.staleness}`);
  }
});

test("a replica that is closed during a resync keeps the keys that were not listed yet", async () => {
  const scene = new Scene();
  const { cluster } = scene;
  cluster.write(Object.fromEntries(Array.from({ length: 1200 }, (_, i) => [`key ${i}`, "here"])));
  const replica = await scene.replica();
  for (const stream of [...cluster.streams]) stream.break();
  for (let i = 0; i < 5; i++) cluster.write({ "key 0": String(i) });
  cluster.compact(cluster.revision);
  const { call } = cluster;
  const closing: typeof call = async (method, request) => {
    const page = await call(method, request);
    if ("limit" in request) replica.close();
    return page;
  };
  Object.assign(cluster, { call: closing });
  await scene.settle();
  assert.equal(replica.size, 1200);
});

test("sync rejects on timeout, on abort, and when the replica is closed", async () => {
  const scene = new Scene();
  const replica = await scene.replica();
  scene.cluster.streams[0]!.isSilent = true;
  scene.cluster.write({ a: "1" });
  const controller = new AbortController();
  const late = assert.rejects(replica.sync({ timeout: 100 }), TimeoutError);
  const aborted = assert.rejects(replica.sync({ signal: controller.signal }), /enough/);
  const closed = assert.rejects(replica.sync(), ClosedError);
  await scene.settle();
  await late;
  scene.cluster.timeoutMs = 100;
  const lateForClient = assert.rejects(replica.sync(), TimeoutError);
  await scene.settle();
  await lateForClient;
  controller.abort(new Error("enough"));
  await aborted;
  replica.close();
  await closed;
  assert.equal(scene.cluster.streams.length, 0);
  assert.equal(scene.platform.timerCount, 0);
});

test("a replica whose initial listing fails reports the error", async () => {
  const scene = new Scene();
  scene.cluster.isDown = true;
  await assert.rejects(scene.replica(), UnavailableError);
  await assert.rejects(scene.replica({ signal: AbortSignal.abort(new Error("enough")) }), /enough/);
});

test("with onInvalid, a replica keeps the last valid value, and reports the others", async () => {
  const scene = new Scene();
  const reported: string[] = [];
  scene.cluster.write({ a: "1", b: "{" });
  const opening = scene.store.replica("", {
    codec: json(),
    onInvalid: ({ name }, { key }) => reported.push(`${name} ${key}`),
  });
  await scene.settle();
  const replica = await opening;

  scene.cluster.write({ a: "{", c: "3" });
  await scene.settle();
  assert.deepEqual(Object.fromEntries(replica), { a: 1, c: 3 });
  assert.deepEqual(reported, ["CodecError b", "CodecError a"]);

  scene.cluster.write({ a: null, b: "2" });
  await scene.settle();
  assert.deepEqual(replica.toJSON(), { b: 2, c: 3 });
});
