import assert from "node:assert/strict";
import { test } from "node:test";
import { watchCancelReasons } from "@quorate/api";
import { type Init, WatchResponse } from "@quorate/api/messages";
import { sweep } from "@quorate/platform/testing";
import type { StreamHandler } from "../cluster/cluster-stream.ts";
import { AccessError, ClosedError, CompactedError, LimitError, TimeoutError } from "../errors.ts";
import { json } from "../keys/codec.ts";
import type { FakeCluster } from "../testing/fake-cluster.ts";
import { FakeStore } from "../testing/fake-store.ts";
import type { Batch, Watch, WatchEvent, WatchOptions } from "./watch.ts";
import { ASK_MS } from "./watch-streams.ts";

class Scene extends FakeStore {
  watch(prefix: string, options: WatchOptions = {}): Watch<string> {
    return this.store.watch(prefix, options);
  }
}

/** Reads a watch in the background. */
class Reading<Item> {
  readonly items: Item[] = [];
  error: unknown;
  readonly done: Promise<void>;

  constructor(items: AsyncIterable<Item>) {
    this.done = (async () => {
      try {
        for await (const item of items) this.items.push(item);
      } catch (error) {
        this.error = error;
      }
    })();
  }
}

function told(events: readonly WatchEvent<string>[]): string[] {
  return events.map(({ type, key, value, revision }) => `${revision} ${type} ${key} ${value ?? ""}`);
}

/** Returns the events that a watch from `from` on must deliver. */
function expected(cluster: FakeCluster, prefix: string, from: number): string[] {
  return cluster.history
    .slice(from)
    .flat()
    .filter(({ kv }) => String(kv!.key).startsWith(prefix))
    .map(({ type, kv }) => `${kv!.modRevision} ${type === 0 ? "put" : "delete"} ${kv!.key} ${kv!.value}`);
}

test("every watch delivers every change once and in order, despite stream and member failures", async () => {
  for (let seed = 1; seed <= sweep({ quick: 5, thorough: 10 }); seed++) {
    const scene = new Scene(seed, { repeats: seed % 3 === 0, choosesIds: seed % 5 === 0 });
    const { cluster } = scene;
    const { random } = cluster;
    const readings: {
      prefix: string;
      from: number;
      events: Reading<WatchEvent<string>>;
      batches: Reading<Batch<string>>;
    }[] = [];
    for (let round = 0; round < 120; round++) {
      if (random.oneIn(12)) {
        const prefix = random.pick(["", "a", "b", "c/"]);
        const from = 1 + random.below(cluster.revision + 1);
        const bufferBytes = random.pick([1, 2000, 1e6]);
        const events = new Reading(scene.watch(prefix, { from, bufferBytes }));
        readings.push({ prefix, from, events, batches: new Reading(scene.watch(prefix, { from }).batches()) });
      }
      const names = ["a", "ab", "b", "c/1", "c/2", "c/3", "d"].filter(() => random.oneIn(3));
      cluster.write(Object.fromEntries(names.map((name) => [name, random.oneIn(3) ? null : `${round}`])));
      if (random.oneIn(15) && cluster.streams.length > 0) random.pick(cluster.streams).break();
      if (random.oneIn(20)) cluster.lag = random.below(3);
      if (random.oneIn(6)) scene.platform.pass(ASK_MS);
      await scene.settle(random.below(4));
    }
    const isDone = ({ prefix, from, events }: (typeof readings)[0]): boolean =>
      events.items.length >= expected(cluster, prefix, from).length;
    for (let i = 0; i < 100 && !readings.every(isDone); i++) await scene.settle(100);
    await scene.settle(100);
    for (const { prefix, from, events, batches } of readings) {
      const wanted = expected(cluster, prefix, from);
      assert.deepEqual(told(events.items), wanted, `seed ${seed}: ${prefix} from ${from}`);
      assert.deepEqual(told(batches.items.flat()), wanted, `seed ${seed}: batches of ${prefix} from ${from}`);
      const revisions = batches.items.map(({ revision }) => revision);
      assert.equal(new Set(revisions).size, revisions.length, `seed ${seed}: a revision is in one batch`);
    }
  }
});

test("a resyncing watch converges to the store's contents, despite compactions and restores", async () => {
  for (let seed = 1; seed <= sweep({ quick: 5, thorough: 10 }); seed++) {
    const scene = new Scene(seed);
    const { cluster } = scene;
    const { random } = cluster;
    const state = new Map<string, string>();
    cluster.write({ a: "0", b: "0" });
    for (const [key, { value }] of cluster.state()) state.set(key, String(value));
    const watch = scene.watch("", { from: cluster.revision + 1, resync: true, bufferBytes: random.pick([1, 1e6]) });
    const batches = new Reading(watch.batches());
    await scene.settle(20);
    for (let round = 0; round < 100; round++) {
      const names = ["a", "b", "c", "d", "e"].filter(() => random.oneIn(3));
      cluster.write(Object.fromEntries(names.map((name) => [name, random.oneIn(3) ? null : `${round}`])));
      if (random.oneIn(10)) {
        for (const stream of [...cluster.streams]) stream.break();
        if (random.oneIn(2)) cluster.compact(cluster.revision - random.below(2));
      }
      if (random.oneIn(30)) cluster.restore(Math.max(cluster.compactRevision, cluster.revision - random.below(20), 1));
      await scene.settle(random.below(4));
    }
    await scene.settle(1000);
    assert.equal(batches.error, undefined, `seed ${seed}`);
    for (const { key, value } of batches.items.flat()) {
      if (value === undefined) state.delete(key);
      else state.set(key, value);
    }
    const stored = [...cluster.state()].map(([key, { value }]) => [key, String(value)]);
    assert.deepEqual([...state].sort(), stored.sort(), `seed ${seed}`);
  }
});

test("a resyncing watch from a compacted revision delivers all keys, marked isWhole", async () => {
  for (const isEmpty of [false, true]) {
    const scene = new Scene();
    const { cluster } = scene;
    const names = Array.from({ length: 700 }, (_, i) => `key ${i}`);
    cluster.write(Object.fromEntries(names.map((name) => [name, "here"])));
    const from = cluster.revision + 1;
    cluster.write(Object.fromEntries(names.slice(isEmpty ? 0 : 2).map((name) => [name, null])));
    const { call } = cluster;
    // Compact during the watch's initial listing.
    const compacting: typeof call = async (method, request) => {
      const page = await call(method, request);
      cluster.compact(from);
      return page;
    };
    Object.assign(cluster, { call: compacting });
    const batches = new Reading(scene.watch("", { from, resync: true }).batches());
    await scene.settle();
    cluster.write({ new: "1" });
    await scene.settle();
    assert.deepEqual(
      batches.items.map((batch) => [batch.isResync, batch.isWhole, batch.revision, batch.map(({ key }) => key)]),
      [
        [true, true, from, isEmpty ? [] : ["key 0", "key 1"]],
        [false, false, from + 1, ["new"]],
      ],
    );
  }
});

test("a watch whose history was compacted fails with CompactedError", async () => {
  const scene = new Scene();
  for (let i = 0; i < 9; i++) scene.cluster.write({ a: `${i}` });
  scene.cluster.compact(8);
  const reading = new Reading(scene.watch("", { from: 3 }));
  await scene.settle();
  assert(reading.error instanceof CompactedError);
  assert.equal(reading.error.compactRevision, 8);
  assert.equal(scene.cluster.streams.length, 0);
});

test("a watch fails when the store is restored to before its position", async () => {
  const scene = new Scene();
  for (let i = 0; i < 9; i++) scene.cluster.write({ a: `${i}` });
  const reading = new Reading(scene.watch("", { from: 3 }));
  await scene.settle();
  scene.cluster.restore(4);
  await scene.settle();
  assert.equal(reading.items.length, 8);
  assert(reading.error instanceof CompactedError);
});

test("a lagging member is not mistaken for a restored store", async () => {
  const scene = new Scene();
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  for (let i = 0; i < 9; i++) scene.cluster.write({ a: `${i}` });
  await scene.settle();
  scene.cluster.lag = 5;
  scene.cluster.streams[0]!.break();
  await scene.settle();
  scene.cluster.write({ a: "last" });
  await scene.settle();
  assert.equal(reading.items.length, 10);
  assert.equal(reading.error, undefined);
});

test("all watches share a stream, which closes with the last of them", async () => {
  const scene = new Scene();
  const watches = ["a", "b", "c"].map((prefix) => scene.watch(prefix));
  await scene.settle();
  assert.equal(scene.cluster.streams.length, 1);
  assert.equal(scene.cluster.streams[0]!.watchers.size, 3);
  watches.pop()!.close();
  await scene.settle();
  assert.equal(scene.cluster.streams[0]!.watchers.size, 2);
  for (const watch of watches) watch.close();
  assert.equal(scene.cluster.streams.length, 0);
  await scene.settle();
  assert.equal(scene.platform.timerCount, 0);
});

test("an idle watch does not fall behind a compaction", async () => {
  const scene = new Scene();
  const idle = new Reading(scene.watch("idle", { from: 1 }));
  // A watcher with a future start revision blocks progress notifications.
  new Reading(scene.watch("", { from: scene.cluster.revision + 1 }));
  for (let i = 0; i < 9; i++) scene.cluster.write({ a: `${i}` });
  await scene.settle();
  new Reading(scene.watch("", { from: scene.cluster.revision + 1 }));
  for (let i = 0; i < 4; i++) {
    scene.platform.pass(ASK_MS);
    await scene.settle();
  }
  scene.cluster.compact(scene.cluster.revision);
  scene.cluster.streams[0]!.break();
  await scene.settle();
  scene.cluster.write({ idle: "no more" });
  await scene.settle();
  assert.equal(idle.error, undefined);
  assert.deepEqual(told(idle.items), ["11 put idle no more"]);
});

test("a progress response that overtakes events does not advance a watch", async () => {
  const scene = new Scene();
  scene.cluster.version = "3.5.7";
  new Reading(scene.watch("idle", { from: 1 }));
  for (let i = 0; i < 9; i++) scene.cluster.write({ a: `${i}` });
  for (let i = 0; i < 4; i++) {
    await scene.settle();
    scene.platform.pass(ASK_MS);
  }
  assert(scene.cluster.streams[0]!.progressCount > 0);
  scene.cluster.streams[0]!.break();
  await scene.settle();
  assert.equal([...scene.cluster.streams[0]!.watchers.values()][0]!.startRevision, 1);
});

test("a progress response from before a watch was created does not advance it past events in flight", async () => {
  const scene = new Scene();
  const { cluster } = scene;
  let handler!: StreamHandler;
  const { stream } = cluster;
  Object.assign(cluster, {
    stream: (method: never, given: StreamHandler) => {
      handler = given;
      return stream(method, given);
    },
  });
  const send = (message: Init<WatchResponse>): void => {
    const bytes = WatchResponse.encode({ header: cluster.header(), ...message });
    handler.message(bytes, 0, bytes.length);
  };
  for (let i = 0; i < 9; i++) cluster.write({ a: `${i}` });
  scene.watch("");
  await scene.settle();
  // The first progress response makes the client request the member's version.
  scene.platform.pass(ASK_MS);
  await scene.settle();
  scene.platform.pass(ASK_MS);
  scene.watch("", { from: 3 });
  send({ watchId: 2n, created: true });
  send({ watchId: -1n });
  cluster.streams[0]!.break();
  await scene.settle(20);
  const starts = [...cluster.streams[0]!.watchers.values()].map(({ startRevision }) => startRevision);
  assert.deepEqual(starts.sort(), [11, 3]);
});

test("a stream that falls silent is replaced", async () => {
  const scene = new Scene();
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  scene.cluster.streams[0]!.isSilent = true;
  scene.cluster.write({ a: "1" });
  for (let i = 0; i < 4; i++) {
    scene.platform.pass(ASK_MS);
    await scene.settle();
  }
  assert.deepEqual(told(reading.items), ["2 put a 1"]);
  assert.equal(scene.cluster.streams.length, 1);
});

test("a stream whose watchers lag is not mistaken for a dead one", async () => {
  const scene = new Scene();
  const reading = new Reading(scene.watch("", { from: 5 }));
  scene.cluster.write({ a: "1" });
  scene.cluster.write({ a: "1" });
  scene.cluster.write({ a: "1" });
  await scene.settle();
  const [stream] = scene.cluster.streams;
  for (let i = 0; i < 6; i++) {
    scene.platform.pass(ASK_MS);
    await scene.settle();
  }
  assert.equal(scene.cluster.streams[0], stream);
  assert.equal(reading.error, undefined);
});

test("a watch that is not consumed stays within its buffer limit, and misses nothing", async () => {
  const scene = new Scene();
  const slow = scene.watch("", { from: 1, bufferBytes: 5000 });
  const other = new Reading(scene.watch("", { from: 1 }));
  for (let i = 0; i < 200; i++) scene.cluster.write({ a: `${i}` });
  await scene.settle(400);
  assert.equal(other.items.length, 200);
  assert.equal(scene.cluster.streams[0]!.watchers.size, 1);
  const reading = new Reading(slow);
  await scene.settle(1000);
  assert.deepEqual(told(reading.items), expected(scene.cluster, "", 1));
});

test("changes committed before the created response are delivered", async () => {
  const scene = new Scene();
  for (let i = 0; i < 5; i++) scene.cluster.write({ a: `${i}` });
  scene.cluster.beforeAnswer = 2;
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  assert.deepEqual(told(reading.items), ["5 put a 3", "6 put a 4"]);
});

test("started resolves when the watcher is created, and rejects on timeout or if the watch closes", async () => {
  const scene = new Scene();
  scene.cluster.isDown = true;
  const watch = scene.watch("");
  const late = assert.rejects(watch.started({ timeout: 100 }), TimeoutError);
  scene.cluster.timeoutMs = 100;
  const lateForClient = assert.rejects(watch.started(), TimeoutError);
  scene.cluster.timeoutMs = 10_000;
  await scene.settle();
  await late;
  await lateForClient;
  const started = watch.started();
  scene.cluster.isDown = false;
  await scene.settle();
  await started;
  const other = scene.watch("");
  const ended = assert.rejects(other.started(), ClosedError);
  other.close();
  await ended;
  watch.close();
  assert.equal(scene.platform.timerCount, 0);
});

test("a watch that the member cancels without a reason resumes", async () => {
  const scene = new Scene();
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  scene.cluster.write({ a: "1" });
  scene.cluster.streams[0]!.cancelAll();
  await scene.settle(200);
  scene.cluster.write({ a: "2" });
  await scene.settle(200);
  assert.deepEqual(told(reading.items), ["2 put a 1", "3 put a 2"]);
});

test("several calls of next() get one change each, in order", async () => {
  const scene = new Scene();
  const watch = scene.watch("");
  const results = Promise.all([watch.next(), watch.next(), watch.next()]);
  await scene.settle();
  scene.cluster.write({ a: "1", b: "2" });
  await scene.settle();
  watch.close();
  assert.deepEqual(
    (await results).map(({ value }) => value?.key),
    ["a", "b", undefined],
  );
});

test("an abort throws the signal's reason, even with events buffered", async () => {
  const scene = new Scene();
  const controller = new AbortController();
  const watch = scene.watch("", { signal: controller.signal, from: 1 });
  scene.cluster.write({ a: "1" });
  await scene.settle();
  controller.abort(new Error("enough"));
  await assert.rejects(watch.next(), /enough/);
  assert.equal(scene.cluster.streams.length, 0);
});

test("a permanent error fails the watch", async () => {
  const scene = new Scene();
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  scene.cluster.streams[0]!.break(new AccessError("wrong password", { code: "UNAUTHENTICATED" }));
  await reading.done;
  assert(reading.error instanceof AccessError);
});

test("a watch whose token was rejected resumes with a new one, without disturbing other watches", async () => {
  const scene = new Scene();
  const old = new Reading(scene.watch(""));
  await scene.settle();
  const [stream] = scene.cluster.streams;
  scene.cluster.refusals = [watchCancelReasons.InvalidAuthToken];
  const reading = new Reading(scene.watch(""));
  await scene.settle();
  assert.equal(scene.cluster.tokensRefused, 1);
  assert(scene.cluster.streams.includes(stream!));
  scene.cluster.write({ a: "1" });
  await scene.settle();
  assert.deepEqual([old.items.length, reading.items.length], [1, 1]);
});

test("a watch that is canceled because its login has ended logs in again, and misses nothing", async () => {
  for (const reason of [watchCancelReasons.InvalidAuthToken, watchCancelReasons.UserEmpty]) {
    const scene = new Scene();
    const reading = new Reading(scene.watch(""));
    await scene.settle();

    scene.cluster.streams[0]!.cancelAll(reason);
    scene.cluster.write({ a: "1" });
    await scene.settle(200);

    assert.deepEqual([scene.cluster.tokensRefused, reading.items.length], [1, 1]);
  }
});

test("a watch fails if permission is denied, or if its tokens are always rejected", async () => {
  const scene = new Scene();
  for (const reason of [watchCancelReasons.PermissionDenied, watchCancelReasons.InvalidAuthToken]) {
    scene.cluster.refusals = Array(10).fill(reason);
    const reading = new Reading(scene.watch(""));
    await scene.settle(200);
    assert(reading.error instanceof AccessError);
    assert.equal(scene.cluster.streams.length, 0);
  }
});

test("a denied watch names its prefix", async () => {
  const scene = new Scene();
  scene.cluster.refusals = [watchCancelReasons.PermissionDenied];
  const reading = new Reading(scene.store.namespace("pay/").watch(""));
  await scene.settle();
  assert.match(String(reading.error), /permission denied: the request would read the prefix "pay\/"$/);
});

const overLimit = (name: string): string => `etcdserver: over the ${name} limit of user ann`;

test("a new watch that is over the limit of watches ends at once", async () => {
  for (const start of ["", "rpc error: code = ResourceExhausted desc = "]) {
    const scene = new Scene();
    scene.cluster.refusals = Array(2).fill(start + overLimit("watches"));
    const reading = new Reading(scene.watch(""));
    await scene.settle(200);

    assert(reading.error instanceof LimitError);
    assert.deepEqual([reading.error.limit, scene.cluster.refusals.length], ["watches", 1]);
  }
});

test("a watch that resumes outlasts refusals for requests, and a few for watches", async () => {
  for (const [limit, count, survives] of [
    ["requests", 6, true],
    ["watches", 3, true],
    ["watches", 4, false],
  ] as const) {
    const scene = new Scene();
    const reading = new Reading(scene.watch(""));
    await scene.settle();

    scene.cluster.refusals = Array(count).fill(overLimit(limit));
    scene.cluster.streams[0]!.break();
    scene.cluster.write({ a: "1" });
    await scene.settle(20);
    assert.notEqual(scene.cluster.refusals.length, 0, "it pauses between its attempts");

    await scene.settle(1000);
    assert.deepEqual([reading.items.length, reading.error instanceof LimitError], [survives ? 1 : 0, !survives]);
  }
});

test("`only` delivers only puts, or only deletions", async () => {
  for (const resync of [false, true]) {
    const scene = new Scene();
    const puts = new Reading(scene.watch("", { from: 1, only: "put", resync }));
    const deletions = new Reading(scene.watch("", { from: 1, only: "delete", resync }));
    scene.cluster.write({ a: "1" });
    scene.cluster.write({ a: null });
    await scene.settle(200);
    assert.deepEqual(told(puts.items), ["2 put a 1"]);
    assert.deepEqual(told(deletions.items), ["3 delete a "]);
  }
});

test("with onInvalid, events and batches have only valid values, and the others are reported", async () => {
  const fake = new FakeStore();
  const reported: string[] = [];
  const watch = () =>
    fake.store.watch("", { codec: json(), previous: true, onInvalid: (_, { key }) => reported.push(key) });
  const event = watch().next();
  const batch = watch().batches().next();
  await fake.settle();

  fake.cluster.write({ a: "{" });
  fake.cluster.write({ a: "2" });
  await fake.settle();
  for (const first of [(await event).value!, (await batch).value[0]]) {
    assert.deepEqual([first.value, first.previous], [2, undefined]);
  }
  assert.deepEqual(reported, ["a", "a"]);
});
