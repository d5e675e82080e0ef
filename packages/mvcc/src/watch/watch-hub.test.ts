import assert from "node:assert/strict";
import { test } from "node:test";
import { BrokenInvariant } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { GROUPS_AT_ONCE } from "./limits.ts";
import { writeEventsHead } from "./response.ts";
import { NaiveStore } from "./testing/naive-store.ts";
import { RecordingSink } from "./testing/recording-sink.ts";
import { WatchHub, type WatchHubOptions } from "./watch-hub.ts";
import { type Watcher, type WatcherOptions, WatchFilter, type WatchStream } from "./watcher.ts";

class Scene {
  store = new NaiveStore();
  readonly hub: WatchHub;
  readonly sink: RecordingSink;
  readonly stream: WatchStream;

  constructor(options: Partial<WatchHubOptions> & { room?: number; puts?: number } = {}) {
    for (let i = 0; i < (options.puts ?? 0); i++) this.store.put("k", `v${i + 2}`, null);
    this.hub = new WatchHub({ ...options, source: this.store });
    this.sink = new RecordingSink(options.room);
    this.stream = this.hub.openStream(this.sink);
  }

  watch(
    key: string,
    options: Partial<Omit<WatcherOptions, "rangeEnd">> & { end?: string } = {},
    stream = this.stream,
  ): Watcher {
    const { end, ...rest } = options;
    return this.hub.create(stream, {
      id: 0n,
      key: Buffer.from(key),
      rangeEnd: end === undefined ? null : end === "open" ? "open" : Buffer.from(end),
      startRevision: 0,
      filters: 0,
      prevKv: false,
      ...rest,
    });
  }

  put(key: string, value: string): void {
    this.store.put(key, value, this.hub);
  }

  settle(): void {
    for (let round = 0; round < 1000 && this.hub.step(); round++);
  }
}

test("a watcher of a key hears of that key only, one of a range of [start, end) only", () => {
  const scene = new Scene();
  const single = scene.watch("b");
  const range = scene.watch("b", { end: "d" });
  const open = scene.watch("b", { end: "open" });
  for (const key of ["a", "b", "ba", "c", "d", "e"]) scene.put(key, "1");
  assert.deepEqual(scene.sink.story(single), ["3 b=1"]);
  assert.deepEqual(scene.sink.story(range), ["3 b=1", "4 ba=1", "5 c=1"]);
  assert.deepEqual(scene.sink.story(open), ["3 b=1", "4 ba=1", "5 c=1", "6 d=1", "7 e=1"]);
});

test("all events of a revision come in one delivery, in order, with that revision in the header", () => {
  // covers: WT-08
  const scene = new Scene();
  const watcher = scene.watch("a", { end: "z" });
  const one = scene.watch("q");
  scene.store.commit([{ key: "q", value: "1" }, { key: "b", value: "2" }, { key: "q" }], scene.hub);
  assert.deepEqual(scene.sink.story(watcher), ["2 q=1, 2 b=2, 2 -q"]);
  assert.deepEqual(scene.sink.story(one), ["2 q=1, 2 -q"]);
  assert.deepEqual(
    scene.sink.deliveries.map((delivery) => delivery.revision),
    [2, 2],
  );
});

test("a delete has the key and its revision; a put has the whole KeyValue", () => {
  const scene = new Scene();
  const watcher = scene.watch("foo");
  scene.put("foo", "bar");
  scene.put("foo", "baz");
  scene.store.delete("foo", scene.hub);
  const parts = scene.sink.of(watcher).map((delivery) => Buffer.from(delivery.shared!.pieces()[0]!).toString("hex"));
  assert.deepEqual(parts, [
    `5a12${"1210"}${"0a03666f6f1002180220012a03626172"}`,
    `5a12${"1210"}${"0a03666f6f1002180320022a0362617a"}`,
    `5a0b${"0801"}${"1207"}${"0a03666f6f"}${"1804"}`,
  ]);
});

test("prev_kv is the value before the revision: none for a creation, none that the same revision made", () => {
  // covers: WT-19
  const scene = new Scene();
  const watcher = scene.watch("a", { end: "z", prevKv: true });
  scene.put("a", "1");
  scene.put("a", "2");
  scene.store.delete("a", scene.hub);
  scene.store.commit([{ key: "a", value: "4" }, { key: "a" }], scene.hub);
  const seen = scene.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous));
  assert.deepEqual(seen, [null, { value: "1", revision: 2 }, { value: "2", revision: 3 }, null, null]);
});

test("where previous values are far back, few are looked for in one turn", () => {
  const scene = new Scene({ puts: 101 });
  scene.store.stepsBack = 100_000;
  const watcher = scene.watch("k", { startRevision: 3, prevKv: true });
  for (let count = 0, before = 0; scene.hub.step(); before = count) {
    count = scene.store.previousCount;
    assert.ok(count - before <= 4, `${count - before} in one turn`);
  }
  const seen = scene.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous?.revision));
  assert.deepEqual(
    seen,
    Array.from({ length: 100 }, (_, i) => i + 2),
  );
});

test("prev_kv is left out once it is compacted, and right at the edge of it", () => {
  // covers: WT-19
  const scene = new Scene({ puts: 6 }); // k at 2..7
  scene.store.compact(4);
  const watcher = scene.watch("k", { startRevision: 4, prevKv: true });
  scene.settle();
  const seen = scene.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous?.revision));
  assert.deepEqual(seen, [undefined, 4, 5, 6]);
});

test("filters drop puts or deletes, and a delivery left empty is not made", () => {
  const scene = new Scene();
  const noPut = scene.watch("a", { end: "z", filters: WatchFilter.NoPut });
  const noDelete = scene.watch("a", { end: "z", filters: WatchFilter.NoDelete });
  const neither = scene.watch("a", { end: "z", filters: WatchFilter.NoPut | WatchFilter.NoDelete });
  scene.put("a", "1");
  scene.store.commit([{ key: "a" }, { key: "b", value: "2" }], scene.hub);
  assert.deepEqual(scene.sink.story(noPut), ["3 -a"]);
  assert.deepEqual(scene.sink.story(noDelete), ["2 a=1", "3 b=2"]);
  assert.deepEqual(scene.sink.story(neither), []);
  assert.equal(scene.hub.watcherProgress(neither), 3);
});

test("events are encoded once: watchers of one range and of different ranges get the same bytes", () => {
  const scene = new Scene();
  const watchers = [
    scene.watch("a"),
    scene.watch("a"),
    scene.watch("a", { end: "c" }),
    scene.watch("a", { prevKv: true }),
  ];
  scene.put("a", "1");
  const shared = watchers.map((watcher) => scene.sink.of(watcher)[0]!.shared!);
  assert.equal(shared[0], shared[1]);
  assert.equal(shared[0], shared[2]);
  assert.equal(shared[0]!.pieces()[0]!, shared[3]!.pieces()[0]!); // a creation has no prev_kv, so even this
  scene.put("a", "2");
  const second = watchers.map((watcher) => scene.sink.of(watcher)[1]!.shared!);
  assert.notEqual(second[0]!.pieces()[0]!, second[3]!.pieces()[0]!);
});

test("a commit serves each stream's watchers together, in the order of creation", () => {
  const scene = new Scene();
  const order: string[] = [];
  const streams = ["x", "y"].map((name) =>
    scene.hub.openStream({
      deliver: (watcher) => {
        order.push(`${name}${watcher.id}`);
        return true;
      },
      compacted: () => {},
    }),
  );
  for (let i = 0; i < 3; i++) for (const stream of streams) scene.watch("a", {}, stream);
  scene.put("a", "1");
  assert.deepEqual(order, ["x0", "x1", "x2", "y0", "y1", "y2"]);
});

test("ids count from 0 per stream, skip those taken, and are free again after a cancel", () => {
  // covers: WT-11
  const scene = new Scene();
  const other = scene.hub.openStream(new RecordingSink());
  assert.equal(scene.watch("a").id, 0n);
  assert.equal(scene.watch("a", { id: 1n }).id, 1n);
  const second = scene.watch("a", { id: 2n });
  assert.throws(() => scene.watch("a", { id: 2n }), { kind: "DuplicateWatchId" });
  assert.equal(scene.watch("a").id, 3n);
  scene.hub.cancel(second);
  assert.equal(scene.watch("a", { id: 2n }).id, 2n);
  assert.equal(scene.watch("a", {}, other).id, 0n);
  assert.equal(scene.watch("a", { id: -7n }).id, -7n);
  assert.equal(scene.watch("a").id, 4n);
});

test("watch_id is sent whatever its size and sign, and left out for 0", () => {
  const scene = new Scene();
  const ids = [0n, 1n, 300n, 2n ** 30n, -1n];
  assert.deepEqual(
    [scene.watch("a"), ...ids.slice(1).map((id) => scene.watch("a", { id }))].map((watcher) => {
      const writer = new Writer();
      writeEventsHead(writer, watcher, false);
      return writer.buffer.toString("hex", 0, writer.position);
    }),
    ["", "1001", "10ac02", "108080808004", "10ffffffffffffffffff01"],
  );
});

test("an empty range is refused before its id is looked at", () => {
  const scene = new Scene();
  scene.watch("a", { id: 5n });
  assert.throws(() => scene.watch("b", { end: "b", id: 5n }), { kind: "EmptyWatcherRange" });
  assert.throws(() => scene.watch("b", { end: "a" }), { kind: "EmptyWatcherRange" });
  assert.equal(scene.hub.watcherCount, 1);
  assert.equal(scene.watch("b", { end: "b\0" }).id, 0n); // the refused ones took no number
});

test("start revision 0 is from now on, not from the start", () => {
  // covers: WT-14
  const scene = new Scene({ puts: 3 });
  const watcher = scene.watch("k");
  scene.settle();
  scene.put("k", "new");
  assert.deepEqual(scene.sink.story(watcher), ["5 k=new"]);
});

test("compacted at 10, now at 20: 9 is cancelled with 10, 10 gets 10 to 20, 21 the next, 30 from 30 on", () => {
  // covers: WT-01 (etcd#17612)
  const scene = new Scene({ puts: 19 });
  scene.store.compact(10);
  const watchers = [9, 10, 21, 30].map((startRevision) => scene.watch("k", { startRevision }));
  assert.deepEqual(scene.sink.deliveries, []);
  scene.settle();
  const [nine, ten, next, future] = watchers as [Watcher, Watcher, Watcher, Watcher];
  assert.deepEqual(scene.sink.story(nine), ["compacted 10"]);
  assert.deepEqual(
    scene.sink.of(ten).flatMap((delivery) => delivery.events.map((event) => event.revision)),
    [10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20],
  );
  for (let revision = 21; revision <= 31; revision++) scene.put("k", `v${revision}`);
  scene.settle();
  assert.equal(scene.sink.of(nine).length, 1);
  assert.equal(scene.sink.of(next).length, 11);
  assert.deepEqual(scene.sink.story(future), ["30 k=v30", "31 k=v31"]);
});

test("a deletion at the compacted revision is still replayed, and one after it", () => {
  // covers: WT-10
  const scene = new Scene();
  scene.put("a", "1");
  scene.store.delete("a", scene.hub);
  scene.put("b", "2");
  scene.store.delete("b", scene.hub);
  scene.store.compact(3);
  const watcher = scene.watch("a", { end: "z", startRevision: 3 });
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["3 -a, 4 b=2, 5 -b"]);
});

test("a compacted watcher hears exactly once, keeps its id until cancelled and blocks its stream's progress", () => {
  // covers: WT-01
  const scene = new Scene({ puts: 9 });
  scene.store.compact(5);
  const behind = scene.watch("k", { startRevision: 4, id: 7n });
  scene.watch("k");
  scene.settle();
  scene.store.compact(8);
  scene.settle();
  assert.deepEqual(scene.sink.story(behind), ["compacted 5"]);
  assert.equal(behind.state, "compacted");
  assert.throws(() => scene.watch("k", { id: 7n }), { kind: "DuplicateWatchId" });
  assert.equal(scene.hub.streamProgress(scene.stream), 0);
  scene.hub.cancel(behind);
  assert.equal(scene.hub.streamProgress(scene.stream), 10);
});

test("a slow watcher that falls behind a compaction is told as soon as its stream has room, once", () => {
  // covers: WT-01
  const scene = new Scene({ room: 1 });
  const watcher = scene.watch("k");
  for (let i = 2; i <= 6; i++) scene.put("k", `v${i}`);
  assert.equal(watcher.state, "unsynced");
  scene.store.compact(4);
  assert.equal(scene.stream.isBlocked, true);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["2 k=v2"]);
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["2 k=v2", "compacted 4"]);
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.equal(scene.sink.of(watcher).length, 2);
});

test("what watchers have yet to be told is counted for each that is behind", () => {
  const scene = new Scene({ room: 1 });
  scene.watch("k");
  scene.put("k", "v2");
  assert.equal(scene.hub.untoldRevisions, 0);
  for (let i = 3; i <= 6; i++) scene.put("k", `v${i}`);
  assert.equal(scene.hub.untoldRevisions, 4);
  scene.watch("k", { startRevision: 2 });
  assert.equal(scene.hub.untoldRevisions, 4 + 5);
  scene.sink.room = 10;
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.equal(scene.hub.untoldRevisions, 0);
});

test("a slow watcher whose next revision is the compacted one loses nothing", () => {
  const scene = new Scene({ room: 1 });
  const watcher = scene.watch("k");
  for (let i = 2; i <= 6; i++) scene.put("k", `v${i}`);
  scene.store.compact(3);
  scene.sink.room = 10;
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6"]);
});

test("what a stream refuses waits in history, and comes in order and at once when it drains", () => {
  const scene = new Scene({ room: 1 });
  const watcher = scene.watch("k");
  for (let i = 2; i <= 5; i++) scene.put("k", `v${i}`);
  assert.equal(watcher.state, "unsynced");
  assert.equal(scene.sink.refusedCount, 1); // a stream known to be full is not asked again
  assert.equal(scene.hub.step(), false);
  scene.sink.drain(scene.hub, scene.stream);
  assert.equal(scene.hub.needsStep, true);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5"]);
  assert.deepEqual(
    scene.sink.of(watcher).map((delivery) => delivery.revision),
    [2, 5],
  );
  assert.equal(watcher.state, "synced");
});

test("a slow reader is given a bounded piece of what it missed at a time", () => {
  // covers: WT-16
  const scene = new Scene({ room: 1, replayEventsSizeBytes: 300 });
  const watcher = scene.watch("k");
  for (let i = 2; i <= 11; i++) scene.put("k", "x".repeat(80)); // about 100 bytes encoded
  for (let i = 0; i < 4; i++) {
    scene.sink.drain(scene.hub, scene.stream);
    scene.settle();
  }
  assert.deepEqual(
    scene.sink.of(watcher).map((delivery) => delivery.events.map((event) => event.revision)),
    [[2], [3, 4, 5, 6], [7, 8, 9, 10], [11]],
  );
});

test("a full stream does not hold up another stream's watchers of the same key", () => {
  const scene = new Scene({ room: 0 });
  const stuck = scene.watch("k");
  const sink = new RecordingSink();
  const free = scene.watch("k", {}, scene.hub.openStream(sink));
  scene.put("k", "1");
  scene.put("k", "2");
  assert.deepEqual(sink.story(free), ["2 k=1", "3 k=2"]);
  assert.equal(stuck.state, "unsynced");
});

test("events that connections refer to hold no memory but their own", () => {
  // covers: WT-16
  const scene = new Scene();
  const watchers = [scene.watch("k"), scene.watch("a", { end: "z" })];
  scene.put("k", "x".repeat(5000));
  const [alone, ranged] = watchers.map((watcher) => scene.sink.of(watcher)[0]!.shared!);
  assert.equal(alone, ranged);
  assert.equal(alone!.pieces()[0]!.buffer.byteLength, alone!.sizeBytes);
  scene.store.commit(
    [
      { key: "k", value: "y".repeat(5000) },
      { key: "l", value: "1" },
    ],
    scene.hub,
  );
  const several = scene.sink.of(watchers[1]!)[1]!.shared!;
  assert.equal(several.pieces()[0]!.buffer, several.pieces()[0]!.buffer);
  assert.equal(several.pieces()[0]!.buffer.byteLength, several.sizeBytes);
});

test("a replay reads at most so many revisions a step, never splits one, and syncs at the end", () => {
  // covers: WT-08
  const scene = new Scene({ replayRevisionCount: 10 });
  for (let i = 0; i < 25; i++) {
    scene.store.commit(
      [
        { key: "a", value: `${i}` },
        { key: "b", value: `${i}` },
      ],
      null,
    );
  }
  const store = scene.store;
  const hub = new WatchHub({ source: store, replayRevisionCount: 10 });
  const sink = new RecordingSink();
  const watcher = hub.create(hub.openStream(sink), {
    id: 0n,
    key: Buffer.from("a"),
    rangeEnd: "open",
    startRevision: 2,
    filters: 0,
    prevKv: false,
  });
  const steps = [hub.step(), hub.step(), hub.step(), hub.step()];
  assert.deepEqual(steps, [true, true, false, false]);
  const deliveries = sink.of(watcher);
  assert.deepEqual(
    deliveries.map((delivery) => [delivery.events.length, delivery.revision]),
    [
      [20, 26],
      [20, 26],
      [10, 26],
    ],
  );
  assert.equal(watcher.state, "synced");
});

test("a replay reads at most so many bytes a step, but always one whole revision", () => {
  const store = new NaiveStore();
  for (let i = 0; i < 4; i++) {
    store.commit(
      [
        { key: "a", value: "x".repeat(300) },
        { key: "b", value: "x".repeat(300) },
        { key: "c", value: "y" },
      ],
      null,
    );
  }
  const hub = new WatchHub({ source: store, replaySizeBytes: 700 });
  const sink = new RecordingSink();
  const watcher = hub.create(hub.openStream(sink), {
    id: 0n,
    key: Buffer.from("a"),
    rangeEnd: "open",
    startRevision: 1,
    filters: 0,
    prevKv: false,
  });
  while (hub.step());
  assert.deepEqual(
    sink.of(watcher).map((delivery) => delivery.events.map((event) => event.revision)),
    [
      [2, 2, 2, 3, 3, 3],
      [4, 4, 4, 5, 5, 5],
    ],
  );
  const tight = new WatchHub({ source: store, replaySizeBytes: 1 });
  const tightSink = new RecordingSink();
  tight.create(tight.openStream(tightSink), {
    id: 0n,
    key: Buffer.from("a"),
    rangeEnd: "open",
    startRevision: 1,
    filters: 0,
    prevKv: false,
  });
  while (tight.step());
  assert.deepEqual(
    tightSink.deliveries.map((delivery) => delivery.events.length),
    [3, 3, 3, 3],
  );
});

test("watchers behind by different distances share one reading of history", () => {
  const scene = new Scene({ puts: 500 });
  const watchers = Array.from({ length: 100 }, (_, i) => scene.watch("k", { startRevision: 2 + i }));
  scene.settle();
  assert.equal(scene.store.visitedCount, 500);
  for (const [i, watcher] of watchers.entries()) {
    const revisions = scene.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.revision));
    assert.deepEqual(
      revisions,
      Array.from({ length: 500 - i }, (_, j) => 2 + i + j),
    );
  }
});

test("watchers far behind do not starve those that are nearly there", () => {
  const scene = new Scene({ puts: 1000, replayRevisionCount: 10 });
  const far = Array.from({ length: 5 }, (_, i) => scene.watch("k", { startRevision: 2 + i * 100 }));
  const near = scene.watch("k", { startRevision: 1000 });
  for (let i = 0; i < 6; i++) scene.hub.step();
  assert.equal(near.state, "synced");
  assert.equal(scene.sink.of(near).length, 1);
  scene.settle();
  for (const watcher of far) assert.equal(watcher.state, "synced");
});

test("history is read only for streams that take it", () => {
  const scene = new Scene({ puts: 50, room: 0 });
  scene.watch("k", { startRevision: 2 });
  scene.hub.step();
  const { visitedCount } = scene.store;
  for (let i = 0; i < 10; i++) assert.equal(scene.hub.step(), false);
  assert.equal(scene.store.visitedCount, visitedCount);
});

test("commits during a replay come after it, in order and once", () => {
  const scene = new Scene({ puts: 25, replayRevisionCount: 10 });
  const watcher = scene.watch("k", { startRevision: 2 });
  for (let i = 0; i < 10; i++) {
    scene.hub.step();
    scene.put("k", "more");
  }
  scene.settle();
  const revisions = scene.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.revision));
  assert.deepEqual(
    revisions,
    Array.from({ length: 35 }, (_, i) => i + 2),
  );
});

test("after a snapshot every watcher goes on where it was: nothing again, nothing missing, the future stays the future", () => {
  // covers: WT-02 (etcd#15515), WT-03 (etcd#20281), WT-04 (etcd#9775)
  const scene = new Scene({ puts: 3 }); // revision 4
  const synced = scene.watch("k");
  const neverMatched = scene.watch("z");
  const future = scene.watch("k", { startRevision: 10 });
  const behind = scene.watch("k", { startRevision: 3 });
  scene.put("k", "v5");
  const snapshot = scene.store.snapshot();
  for (let i = 6; i <= 8; i++) snapshot.put("k", `v${i}`, null);
  scene.hub.restored(snapshot);
  scene.store = snapshot;
  assert.deepEqual([synced.state, neverMatched.state, future.state, behind.state], Array(4).fill("unsynced"));
  assert.equal(scene.hub.streamProgress(scene.stream), 0);
  scene.settle();
  assert.deepEqual([synced.state, neverMatched.state, future.state, behind.state], Array(4).fill("synced"));
  for (let i = 9; i <= 11; i++) scene.put("k", `v${i}`);
  assert.deepEqual(scene.sink.story(synced), ["5 k=v5", "6 k=v6, 7 k=v7, 8 k=v8", "9 k=v9", "10 k=v10", "11 k=v11"]);
  assert.deepEqual(scene.sink.story(neverMatched), []);
  assert.deepEqual(scene.sink.story(future), ["10 k=v10", "11 k=v11"]);
  assert.deepEqual(scene.sink.story(behind)[0], "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6, 7 k=v7, 8 k=v8");
});

test("a quiet watcher that had everything is not behind a compaction, neither after a snapshot nor once refused", () => {
  // covers: WT-01, WT-02
  const scene = new Scene({ room: 1 });
  const watcher = scene.watch("k");
  for (let i = 0; i < 5; i++) scene.put("other", "1"); // to revision 6
  scene.store.compact(6);
  scene.hub.restored(scene.store);
  scene.settle();
  assert.equal(watcher.state, "synced");
  for (let i = 0; i < 5; i++) scene.put("other", "1"); // to revision 11
  scene.store.compact(11);
  scene.sink.undrained = 1;
  scene.put("k", "12");
  assert.equal(watcher.state, "unsynced");
  scene.settle();
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["12 k=12"]);
});

test("after a snapshot that was compacted past a watcher, the watcher is told", () => {
  // covers: WT-01, WT-02
  const scene = new Scene({ puts: 3 });
  const watcher = scene.watch("k");
  const snapshot = scene.store.snapshot();
  for (let i = 5; i <= 9; i++) snapshot.put("k", `v${i}`, null);
  snapshot.compact(8);
  scene.hub.restored(snapshot);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["compacted 8"]);
});

test("a watcher whose stream is full keeps its place over a snapshot", () => {
  const scene = new Scene({ room: 0 });
  const watcher = scene.watch("k");
  scene.put("k", "v2");
  const snapshot = scene.store.snapshot();
  snapshot.put("k", "v3", null);
  scene.hub.restored(snapshot);
  scene.sink.room = 5;
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["2 k=v2, 3 k=v3"]);
});

test("progress of a stream is told only when every watcher has everything, whether or not anything matched", () => {
  // covers: WT-05, WT-06 (etcd#17566)
  const scene = new Scene({ puts: 5, room: 1 });
  const { hub, stream } = scene;
  assert.equal(hub.streamProgress(stream), 0); // no watchers
  const silent = scene.watch("never");
  assert.equal(hub.streamProgress(stream), 6);
  scene.put("other", "1");
  assert.equal(hub.streamProgress(stream), 7);
  const behind = scene.watch("k", { startRevision: 2 });
  assert.deepEqual([hub.watcherProgress(silent), hub.watcherProgress(behind), hub.streamProgress(stream)], [7, 0, 0]);
  scene.settle();
  assert.equal(hub.streamProgress(stream), 7);
  scene.put("k", "refused");
  assert.equal(behind.state, "unsynced");
  assert.deepEqual([hub.watcherProgress(behind), hub.streamProgress(stream)], [0, 0]);
  scene.sink.drain(hub, stream);
  scene.settle();
  assert.equal(hub.streamProgress(stream), 8);
});

test("progress waits for a watcher of the future to begin", () => {
  // covers: WT-03
  const scene = new Scene();
  const future = scene.watch("k", { startRevision: 3 });
  scene.put("k", "2");
  assert.deepEqual([scene.hub.watcherProgress(future), scene.hub.streamProgress(scene.stream)], [0, 0]);
  scene.put("x", "3");
  assert.deepEqual([scene.hub.watcherProgress(future), scene.hub.streamProgress(scene.stream)], [3, 3]);
});

test("a watcher from beyond every revision is silent for ever and harms nothing", () => {
  // covers: WT-04
  const scene = new Scene();
  const watcher = scene.watch("k", { startRevision: Number.MAX_SAFE_INTEGER });
  scene.put("k", "1");
  scene.hub.restored(scene.store);
  scene.settle();
  scene.put("k", "2");
  assert.deepEqual([watcher.state, scene.sink.story(watcher)], ["synced", []]);
});

test("a cancelled watcher gets nothing more in whatever state it was", () => {
  const scene = new Scene({ puts: 3, room: 1 });
  const synced = scene.watch("k");
  const refused = scene.watch("k");
  const unsynced = scene.watch("k", { startRevision: 2 });
  scene.put("k", "5");
  assert.deepEqual([synced.state, refused.state, unsynced.state], ["synced", "unsynced", "unsynced"]);
  for (const watcher of [synced, refused, unsynced, refused]) scene.hub.cancel(watcher);
  scene.sink.room = 100;
  scene.sink.drain(scene.hub, scene.stream);
  scene.settle();
  scene.put("k", "6");
  assert.deepEqual(scene.sink.deliveries.length, 1);
  assert.deepEqual([scene.hub.watcherCount, scene.hub.slowWatcherCount, scene.hub.needsStep], [0, 0, false]);
});

// --- more than one turn has time for

test("a commit that many watch is told in slices, to each once, and meanwhile nobody is said to be up to date", () => {
  const scene = new Scene({ turnWork: 100 });
  const watchers = Array.from({ length: 1000 }, () => scene.watch("k"));
  scene.put("k", "1");
  const slices = [scene.sink.deliveries.length];
  assert.equal(scene.hub.streamProgress(scene.stream), 0);
  assert.equal(scene.hub.watcherProgress(watchers[0]!), 0);
  assert.equal(scene.hub.turnEnded(), true);
  for (let more = true; more; ) {
    const before = scene.sink.deliveries.length;
    more = scene.hub.step();
    slices.push(scene.sink.deliveries.length - before);
  }
  assert.ok(Math.max(...slices) <= 100 && slices.length <= 12, slices.join());
  for (const watcher of watchers) assert.deepEqual(scene.sink.story(watcher), ["2 k=1"]);
  assert.equal(scene.hub.streamProgress(scene.stream), 2);
});

test("what is committed while others are being told comes together, in order, also for who comes and goes", () => {
  const scene = new Scene({ turnWork: 15 });
  const watchers = Array.from({ length: 30 }, () => scene.watch("k"));
  for (let i = 2; i <= 5; i++) scene.put("k", `v${i}`);
  const next = scene.watch("k");
  const past = scene.watch("k", { startRevision: 3 });
  scene.hub.step();
  for (const leaving of [0, 15, 29]) scene.hub.cancel(watchers[leaving]!);
  scene.put("k", "v6");
  scene.settle();
  assert.deepEqual(scene.sink.story(watchers[20]!), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6"]);
  assert.deepEqual(scene.sink.story(next), ["6 k=v6"]);
  assert.deepEqual(scene.sink.story(past).join(", "), "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6");
  assert.ok(scene.sink.of(watchers[29]!).length < 2);
  scene.put("k", "v7");
  scene.settle();
  assert.equal(scene.sink.story(watchers[20]!).at(-1), "7 k=v7");
});

test("a turn reads fewer changes when their values are large", () => {
  const scene = new Scene({ turnWork: 50 });
  const watcher = scene.watch("a", { end: "z" });
  const writes = Array.from({ length: 100 }, (_, i) => ({ key: `key${i}`, value: "v".repeat(100_000) }));
  scene.store.commit(writes, scene.hub);
  let most = 0;
  for (let more = true; more; ) {
    const before = scene.store.visitedCount;
    more = scene.hub.step();
    most = Math.max(most, scene.store.visitedCount - before);
  }
  assert.ok(most >= 1 && most <= 3, `${most} changes read in one turn`);
  assert.equal(scene.sink.of(watcher)[0]!.events.length, 100);
});

test("a revision of many changes is read in slices, for synced watchers and for those behind, and comes whole", () => {
  const scene = new Scene({ turnWork: 50 });
  const synced = scene.watch("a", { end: "z" });
  const one = scene.watch("key0777");
  const writes = Array.from({ length: 1000 }, (_, i) => ({ key: `key${`${i}`.padStart(4, "0")}`, value: "1" }));
  scene.store.commit(writes, scene.hub);
  const behind = scene.watch("a", { end: "z", startRevision: 1 });
  assert.deepEqual(scene.sink.deliveries, []);
  let most = 0;
  for (let more = true; more; ) {
    const before = scene.store.visitedCount;
    more = scene.hub.step();
    most = Math.max(most, scene.store.visitedCount - before);
  }
  assert.ok(most <= 100, `${most} changes read in one turn`);
  for (const watcher of [synced, behind]) {
    assert.deepEqual(
      scene.sink.of(watcher).map((delivery) => delivery.events.map((event) => event.key)),
      [writes.map(({ key }) => key)],
    );
  }
  assert.deepEqual(scene.sink.story(one), ["2 key0777=1"]);
});

test("the events of one revision are put together in slices, for synced watchers and for those behind, and come whole", () => {
  const scene = new Scene({ turnWork: 400 });
  const keys = Array.from({ length: 2500 }, (_, i) => `key${`${i}`.padStart(4, "0")}`);
  scene.store.commit(
    keys.map((key) => ({ key, value: "1" })),
    null,
  );
  scene.hub.restored(scene.store);
  const synced = scene.watch("a", { end: "z", prevKv: true });
  const leaving = scene.watch("a", { end: "z", prevKv: true, filters: WatchFilter.NoPut });
  const plain = scene.watch("a", { end: "z" });
  scene.store.commit(
    keys.map((key) => ({ key })),
    scene.hub,
  );
  const behind = scene.watch("a", { end: "z", prevKv: true, startRevision: 3 });
  let most = 0;
  for (let more = true; more; ) {
    const before = scene.store.previousCount;
    more = scene.hub.step();
    most = Math.max(most, scene.store.previousCount - before);
    if (scene.sink.of(synced).length > 0) scene.hub.cancel(leaving);
  }
  assert.ok(most > 0 && most <= 300, `${most} previous values read in one turn`);
  for (const watcher of [synced, behind, plain]) {
    assert.deepEqual(
      scene.sink.of(watcher).map(({ events }) => events.map(({ key, previous }) => [key, previous?.value])),
      [keys.map((key) => [key, watcher === plain ? undefined : "1"])],
    );
  }
});

test("a compaction while events are put together for who is behind tells it, instead of losing prev_kv halfway", () => {
  const scene = new Scene({ turnWork: 400 });
  const keys = Array.from({ length: 1500 }, (_, i) => `key${i}`);
  scene.store.commit(
    keys.map((key) => ({ key, value: "1" })),
    null,
  );
  scene.store.commit(
    keys.map((key) => ({ key })),
    null,
  );
  scene.put("other", "1");
  scene.hub.restored(scene.store);
  const watcher = scene.watch("key", { end: "z", prevKv: true, startRevision: 3 });
  while (scene.store.previousCount === 0) scene.hub.step();
  assert.ok(scene.store.previousCount < 1500);
  scene.hub.compacting(4);
  scene.store.compact(4);
  scene.settle();
  assert.deepEqual(scene.sink.story(watcher), ["compacted 4"]);
});

test("a compaction takes nothing from a watcher that only others keep waiting", () => {
  // covers: WT-01
  const scene = new Scene({ turnWork: 5 });
  const watchers = Array.from({ length: 30 }, () => scene.watch("k"));
  for (let i = 2; i <= 9; i++) scene.put("k", `v${i}`);
  scene.hub.compacting(9);
  scene.store.compact(9);
  scene.settle();
  for (const watcher of watchers) {
    const revisions = scene.sink.of(watcher).flatMap(({ events }) => events.map(({ revision }) => revision));
    assert.deepEqual(revisions, [2, 3, 4, 5, 6, 7, 8, 9]);
  }
});

test("a compaction in the midst of a reading for who is behind tells them, and nobody gets half a revision", () => {
  const scene = new Scene({ turnWork: 20 });
  const writes = Array.from({ length: 100 }, (_, i) => ({ key: `key${i}`, value: "1" }));
  scene.store.commit(writes, null);
  scene.store.put("key5", "2", null);
  scene.store.put("key5", "3", null);
  const hub = new WatchHub({ source: scene.store, turnWork: 20 });
  const sink = new RecordingSink();
  const options = { id: 0n, rangeEnd: Buffer.from("z"), filters: 0, prevKv: false };
  const watcher = hub.create(hub.openStream(sink), { ...options, key: Buffer.from("a"), startRevision: 2 });
  hub.step();
  assert.ok(scene.store.visitedCount > 0 && scene.store.visitedCount < 100);
  hub.compacting(4);
  scene.store.compact(4);
  while (hub.step());
  assert.deepEqual(sink.story(watcher), ["compacted 4"]);
});

test("one change for very many watched ranges is looked up and told in slices, and each range hears once", () => {
  const scene = new Scene({ turnWork: GROUPS_AT_ONCE });
  const ends = Array.from({ length: 5 * GROUPS_AT_ONCE }, (_, i) => `l${String(i).padStart(5, "0")}`);
  const watchers = ends.map((end) => scene.watch("k", { end }));
  watchers.push(scene.watch("k"), scene.watch("k5", { end: "l" }));
  scene.put("k", "1");
  let most = 0;
  let steps = 0;
  for (let told = 0; scene.hub.needsStep; steps++) {
    if (steps === 1) {
      // Watchers that are created or cancelled meanwhile change nothing for the others.
      scene.hub.cancel(watchers.shift()!);
      scene.watch("k", { end: "l00000x" });
    }
    scene.hub.step();
    most = Math.max(most, scene.sink.deliveries.length - told);
    told = scene.sink.deliveries.length;
  }
  // A turn has work for a thousand deliveries at most, and finding the ranges takes some of it.
  assert.ok(most <= GROUPS_AT_ONCE && steps >= 7, `${most} told in one of ${steps} steps`);
  const notFor = watchers.pop()!;
  assert.deepEqual(scene.sink.story(notFor), []);
  assert.equal(scene.sink.deliveries.length, watchers.length);
  assert.equal(new Set(scene.sink.deliveries.map(({ watcher }) => watcher)).size, watchers.length);
});

test("the watchers of a closed stream are forgotten in slices, and hear nothing meanwhile", () => {
  const scene = new Scene({ turnWork: 100 });
  for (let i = 0; i < 1000; i++) scene.watch(`k${i % 7}`, { startRevision: i % 2 });
  scene.hub.closeStream(scene.stream);
  assert.ok(scene.hub.watcherCount > 900);
  scene.put("k1", "1");
  let steps = 0;
  while (scene.hub.step()) steps++;
  assert.ok(steps > 10);
  assert.deepEqual(scene.sink.deliveries, []);
  assert.deepEqual([scene.hub.watcherCount, scene.hub.groupCount, scene.hub.slowWatcherCount], [0, 0, 0]);
});

test("forgetting ranges takes more of a turn than forgetting watchers of one key", () => {
  const steps = ["", "z"].map((end) => {
    const scene = new Scene({ turnWork: 100 });
    for (let i = 0; i < 500; i++) scene.watch(`k${end === "" ? 0 : 1000 + i}`, end === "" ? {} : { end });
    scene.hub.closeStream(scene.stream);
    let count = 0;
    while (scene.hub.step()) count++;
    return count;
  });
  assert.ok(steps[1]! >= 4 * steps[0]!, `${steps[0]} and ${steps[1]} steps`);
});

test("telling the watchers of many ranges takes more of a turn than telling as many of one", () => {
  const steps = [1, 500].map((rangeCount) => {
    const scene = new Scene({ turnWork: 100 });
    for (let i = 0; i < 500; i++) scene.watch(`k${1000 + (i % rangeCount)}`, { end: "z" });
    scene.put("kz", "1");
    let count = 0;
    while (scene.hub.step()) count++;
    assert.equal(scene.sink.deliveries.length, 500);
    return count;
  });
  assert.ok(steps[1]! >= 1.5 * steps[0]!, `${steps[0]} and ${steps[1]} steps`);
});

test("one watcher too many is refused, and there is room again when one has gone", () => {
  const scene = new Scene({ maxWatchers: 2 });
  const first = scene.watch("a");
  scene.watch("b", { startRevision: 1 });
  assert.throws(() => scene.watch("c"), { kind: "TooManyWatchers" });
  scene.hub.cancel(first);
  assert.equal(scene.watch("c").id, 2n);
});

test("ten thousand streams opened and closed leave nothing behind", () => {
  // covers: WT-17 (etcd#18784, etcd#20067)
  const scene = new Scene({ puts: 3 });
  scene.hub.closeStream(scene.stream);
  for (let i = 0; i < 10_000; i++) {
    const stream = scene.hub.openStream(new RecordingSink(i % 3));
    scene.watch("k", { prevKv: true }, stream);
    scene.watch("k", { startRevision: 2 }, stream);
    scene.watch("a", { end: "z" }, stream);
    if (i % 100 === 0) {
      scene.put("k", `${i}`);
      scene.hub.step();
    }
    scene.hub.closeStream(stream);
    scene.hub.closeStream(stream);
    scene.hub.drained(stream);
  }
  const { watcherCount, streamCount, slowWatcherCount, needsStep, groupCount } = scene.hub;
  assert.deepEqual([watcherCount, streamCount, slowWatcherCount, needsStep, groupCount], [0, 0, 0, false, 0]);
});

test("a sink that calls the hub back breaks an invariant, whatever it calls", () => {
  const calls: ((hub: WatchHub, watcher: Watcher, full: WatchStream) => unknown)[] = [
    (hub, watcher) => hub.openStream(watcher.stream.sink),
    (hub, watcher) => hub.closeStream(watcher.stream),
    (hub, watcher) => hub.cancel(watcher),
    (hub, watcher) => hub.watcherProgress(watcher),
    (hub, watcher) => hub.streamProgress(watcher.stream),
    (hub) => hub.committedMany(100),
    (hub) => hub.turnEnded(),
    (hub) => hub.step(),
    (hub, _, full) => hub.drained(full),
  ];
  for (const call of calls) {
    const scene = new Scene({ room: 0 });
    scene.watch("full");
    scene.put("full", "1");
    assert.equal(scene.stream.isBlocked, true);
    const deliver = (watcher: Watcher): boolean => {
      call(scene.hub, watcher, scene.stream);
      return true;
    };
    scene.watch("k", {}, scene.hub.openStream({ deliver, compacted: () => {} }));
    assert.throws(() => scene.put("k", "1"), BrokenInvariant, `${call}`);
  }
});
