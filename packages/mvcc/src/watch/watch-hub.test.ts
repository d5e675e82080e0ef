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

class Fixture {
  store = new NaiveStore();
  readonly hub: WatchHub;
  readonly sink: RecordingSink;
  readonly stream: WatchStream;

  constructor(options: Partial<WatchHubOptions> & { capacity?: number; puts?: number } = {}) {
    for (let i = 0; i < (options.puts ?? 0); i++) this.store.put("k", `v${i + 2}`, null);
    this.hub = new WatchHub({ ...options, source: this.store });
    this.sink = new RecordingSink(options.capacity);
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

test("a key watcher receives only that key's events, and a range watcher only those in [start, end)", () => {
  const fixture = new Fixture();
  const single = fixture.watch("b");
  const range = fixture.watch("b", { end: "d" });
  const open = fixture.watch("b", { end: "open" });
  for (const key of ["a", "b", "ba", "c", "d", "e"]) fixture.put(key, "1");
  assert.deepEqual(fixture.sink.summary(single), ["3 b=1"]);
  assert.deepEqual(fixture.sink.summary(range), ["3 b=1", "4 ba=1", "5 c=1"]);
  assert.deepEqual(fixture.sink.summary(open), ["3 b=1", "4 ba=1", "5 c=1", "6 d=1", "7 e=1"]);
});

test("all events of a revision come in one delivery, in order, with that revision in the header", () => {
  // covers: WT-08
  const fixture = new Fixture();
  const watcher = fixture.watch("a", { end: "z" });
  const one = fixture.watch("q");
  fixture.store.commit([{ key: "q", value: "1" }, { key: "b", value: "2" }, { key: "q" }], fixture.hub);
  assert.deepEqual(fixture.sink.summary(watcher), ["2 q=1, 2 b=2, 2 -q"]);
  assert.deepEqual(fixture.sink.summary(one), ["2 q=1, 2 -q"]);
  assert.deepEqual(
    fixture.sink.deliveries.map((delivery) => delivery.revision),
    [2, 2],
  );
});

test("a delete has the key and its revision; a put has the whole KeyValue", () => {
  const fixture = new Fixture();
  const watcher = fixture.watch("foo");
  fixture.put("foo", "bar");
  fixture.put("foo", "baz");
  fixture.store.delete("foo", fixture.hub);
  const parts = fixture.sink.of(watcher).map((delivery) => Buffer.from(delivery.shared!.pieces()[0]!).toString("hex"));
  assert.deepEqual(parts, [
    `5a12${"1210"}${"0a03666f6f1002180220012a03626172"}`,
    `5a12${"1210"}${"0a03666f6f1002180320022a0362617a"}`,
    `5a0b${"0801"}${"1207"}${"0a03666f6f"}${"1804"}`,
  ]);
});

test("prev_kv is the value before the revision: absent for a creation, and never a value from the same revision", () => {
  // covers: WT-19
  const fixture = new Fixture();
  const watcher = fixture.watch("a", { end: "z", prevKv: true });
  fixture.put("a", "1");
  fixture.put("a", "2");
  fixture.store.delete("a", fixture.hub);
  fixture.store.commit([{ key: "a", value: "4" }, { key: "a" }], fixture.hub);
  const seen = fixture.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous));
  assert.deepEqual(seen, [null, { value: "1", revision: 2 }, { value: "2", revision: 3 }, null, null]);
});

test("lookups of distant previous values are limited per event-loop turn", () => {
  const fixture = new Fixture({ puts: 101 });
  fixture.store.stepsBack = 100_000;
  const watcher = fixture.watch("k", { startRevision: 3, prevKv: true });
  for (let count = 0, before = 0; fixture.hub.step(); before = count) {
    count = fixture.store.previousCount;
    assert.ok(count - before <= 4, `${count - before} in one turn`);
  }
  const seen = fixture.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous?.revision));
  assert.deepEqual(
    seen,
    Array.from({ length: 100 }, (_, i) => i + 2),
  );
});

test("prev_kv is omitted once it is compacted, and correct at the compaction boundary", () => {
  // covers: WT-19
  const fixture = new Fixture({ puts: 6 }); // k at 2..7
  fixture.store.compact(4);
  const watcher = fixture.watch("k", { startRevision: 4, prevKv: true });
  fixture.settle();
  const seen = fixture.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.previous?.revision));
  assert.deepEqual(seen, [undefined, 4, 5, 6]);
});

test("filters drop puts or deletes, and an empty delivery is not sent", () => {
  const fixture = new Fixture();
  const noPut = fixture.watch("a", { end: "z", filters: WatchFilter.NoPut });
  const noDelete = fixture.watch("a", { end: "z", filters: WatchFilter.NoDelete });
  const neither = fixture.watch("a", { end: "z", filters: WatchFilter.NoPut | WatchFilter.NoDelete });
  fixture.put("a", "1");
  fixture.store.commit([{ key: "a" }, { key: "b", value: "2" }], fixture.hub);
  assert.deepEqual(fixture.sink.summary(noPut), ["3 -a"]);
  assert.deepEqual(fixture.sink.summary(noDelete), ["2 a=1", "3 b=2"]);
  assert.deepEqual(fixture.sink.summary(neither), []);
  assert.equal(fixture.hub.watcherProgress(neither), 3);
});

test("events are encoded once: watchers of one range and of different ranges get the same bytes", () => {
  const fixture = new Fixture();
  const watchers = [
    fixture.watch("a"),
    fixture.watch("a"),
    fixture.watch("a", { end: "c" }),
    fixture.watch("a", { prevKv: true }),
  ];
  fixture.put("a", "1");
  const shared = watchers.map((watcher) => fixture.sink.of(watcher)[0]!.shared!);
  assert.equal(shared[0], shared[1]);
  assert.equal(shared[0], shared[2]);
  assert.equal(shared[0]!.pieces()[0]!, shared[3]!.pieces()[0]!); // a creation has no prev_kv, so even the prev_kv watcher shares these bytes
  fixture.put("a", "2");
  const second = watchers.map((watcher) => fixture.sink.of(watcher)[1]!.shared!);
  assert.notEqual(second[0]!.pieces()[0]!, second[3]!.pieces()[0]!);
});

test("a commit serves each stream's watchers together, in the order of creation", () => {
  const fixture = new Fixture();
  const order: string[] = [];
  const streams = ["x", "y"].map((name) =>
    fixture.hub.openStream({
      deliver: (watcher) => {
        order.push(`${name}${watcher.id}`);
        return true;
      },
      compacted: () => {},
    }),
  );
  for (let i = 0; i < 3; i++) for (const stream of streams) fixture.watch("a", {}, stream);
  fixture.put("a", "1");
  assert.deepEqual(order, ["x0", "x1", "x2", "y0", "y1", "y2"]);
});

test("watch IDs count from 0 per stream, skip used IDs, and are reusable after a cancel", () => {
  // covers: WT-11
  const fixture = new Fixture();
  const other = fixture.hub.openStream(new RecordingSink());
  assert.equal(fixture.watch("a").id, 0n);
  assert.equal(fixture.watch("a", { id: 1n }).id, 1n);
  const second = fixture.watch("a", { id: 2n });
  assert.throws(() => fixture.watch("a", { id: 2n }), { kind: "DuplicateWatchId" });
  assert.equal(fixture.watch("a").id, 3n);
  fixture.hub.cancel(second);
  assert.equal(fixture.watch("a", { id: 2n }).id, 2n);
  assert.equal(fixture.watch("a", {}, other).id, 0n);
  assert.equal(fixture.watch("a", { id: -7n }).id, -7n);
  assert.equal(fixture.watch("a").id, 4n);
});

test("watch_id is encoded for any size and sign, and omitted for 0", () => {
  const fixture = new Fixture();
  const ids = [0n, 1n, 300n, 2n ** 30n, -1n];
  assert.deepEqual(
    [fixture.watch("a"), ...ids.slice(1).map((id) => fixture.watch("a", { id }))].map((watcher) => {
      const writer = new Writer();
      writeEventsHead(writer, watcher, false);
      return writer.buffer.toString("hex", 0, writer.position);
    }),
    ["", "1001", "10ac02", "108080808004", "10ffffffffffffffffff01"],
  );
});

test("an empty range is rejected before its watch ID is checked", () => {
  const fixture = new Fixture();
  fixture.watch("a", { id: 5n });
  assert.throws(() => fixture.watch("b", { end: "b", id: 5n }), { kind: "EmptyWatcherRange" });
  assert.throws(() => fixture.watch("b", { end: "a" }), { kind: "EmptyWatcherRange" });
  assert.equal(fixture.hub.watcherCount, 1);
  assert.equal(fixture.watch("b", { end: "b\0" }).id, 0n); // the rejected watchers did not consume an ID
});

test("start revision 0 means the next revision, not the beginning of history", () => {
  // covers: WT-14
  const fixture = new Fixture({ puts: 3 });
  const watcher = fixture.watch("k");
  fixture.settle();
  fixture.put("k", "new");
  assert.deepEqual(fixture.sink.summary(watcher), ["5 k=new"]);
});

test("with compact revision 10 and current revision 20, a watch from 9 is compacted, and watches from 10, 21 and 30 start there", () => {
  // covers: WT-01 (etcd#17612)
  const fixture = new Fixture({ puts: 19 });
  fixture.store.compact(10);
  const watchers = [9, 10, 21, 30].map((startRevision) => fixture.watch("k", { startRevision }));
  assert.deepEqual(fixture.sink.deliveries, []);
  fixture.settle();
  const [nine, ten, next, future] = watchers as [Watcher, Watcher, Watcher, Watcher];
  assert.deepEqual(fixture.sink.summary(nine), ["compacted 10"]);
  assert.deepEqual(
    fixture.sink.of(ten).flatMap((delivery) => delivery.events.map((event) => event.revision)),
    [10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20],
  );
  for (let revision = 21; revision <= 31; revision++) fixture.put("k", `v${revision}`);
  fixture.settle();
  assert.equal(fixture.sink.of(nine).length, 1);
  assert.equal(fixture.sink.of(next).length, 11);
  assert.deepEqual(fixture.sink.summary(future), ["30 k=v30", "31 k=v31"]);
});

test("a deletion at the compacted revision is still replayed, and one after it", () => {
  // covers: WT-10
  const fixture = new Fixture();
  fixture.put("a", "1");
  fixture.store.delete("a", fixture.hub);
  fixture.put("b", "2");
  fixture.store.delete("b", fixture.hub);
  fixture.store.compact(3);
  const watcher = fixture.watch("a", { end: "z", startRevision: 3 });
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["3 -a, 4 b=2, 5 -b"]);
});

test("a compacted watcher is notified exactly once, keeps its ID until cancelled, and blocks its stream's progress", () => {
  // covers: WT-01
  const fixture = new Fixture({ puts: 9 });
  fixture.store.compact(5);
  const lagging = fixture.watch("k", { startRevision: 4, id: 7n });
  fixture.watch("k");
  fixture.settle();
  fixture.store.compact(8);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(lagging), ["compacted 5"]);
  assert.equal(lagging.state, "compacted");
  assert.throws(() => fixture.watch("k", { id: 7n }), { kind: "DuplicateWatchId" });
  assert.equal(fixture.hub.streamProgress(fixture.stream), 0);
  fixture.hub.cancel(lagging);
  assert.equal(fixture.hub.streamProgress(fixture.stream), 10);
});

test("a slow watcher overtaken by a compaction is notified once, as soon as its stream drains", () => {
  // covers: WT-01
  const fixture = new Fixture({ capacity: 1 });
  const watcher = fixture.watch("k");
  for (let i = 2; i <= 6; i++) fixture.put("k", `v${i}`);
  assert.equal(watcher.state, "unsynced");
  fixture.store.compact(4);
  assert.equal(fixture.stream.isBlocked, true);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["2 k=v2"]);
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["2 k=v2", "compacted 4"]);
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.equal(fixture.sink.of(watcher).length, 2);
});

test("undelivered revisions are counted for each unsynced watcher", () => {
  const fixture = new Fixture({ capacity: 1 });
  fixture.watch("k");
  fixture.put("k", "v2");
  assert.equal(fixture.hub.undeliveredRevisions, 0);
  for (let i = 3; i <= 6; i++) fixture.put("k", `v${i}`);
  assert.equal(fixture.hub.undeliveredRevisions, 4);
  fixture.watch("k", { startRevision: 2 });
  assert.equal(fixture.hub.undeliveredRevisions, 4 + 5);
  fixture.sink.capacity = 10;
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.equal(fixture.hub.undeliveredRevisions, 0);
});

test("lagging watchers catch up even if each turn commits more than one replay covers", () => {
  const fixture = new Fixture();
  const commit = (count: number): void => {
    for (let i = 0; i < count; i++) fixture.put(`k${i}`, "v".repeat(8000));
  };
  commit(200);
  const watchers = [2, 60, 120].map((startRevision) =>
    fixture.watch("k", { end: "l", startRevision }, fixture.hub.openStream(new RecordingSink())),
  );
  for (let turn = 0; turn < 12; turn++) {
    commit(30);
    fixture.hub.step();
  }
  for (const watcher of watchers) assert.equal(watcher.state, "synced");
});

test("a slow watcher whose next revision is the compacted one loses nothing", () => {
  const fixture = new Fixture({ capacity: 1 });
  const watcher = fixture.watch("k");
  for (let i = 2; i <= 6; i++) fixture.put("k", `v${i}`);
  fixture.store.compact(3);
  fixture.sink.capacity = 10;
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6"]);
});

test("events that a full stream rejects are replayed from history, in order, when it drains", () => {
  const fixture = new Fixture({ capacity: 1 });
  const watcher = fixture.watch("k");
  for (let i = 2; i <= 5; i++) fixture.put("k", `v${i}`);
  assert.equal(watcher.state, "unsynced");
  assert.equal(fixture.sink.rejectedCount, 1); // a stream known to be full is not offered events again
  assert.equal(fixture.hub.step(), false);
  fixture.sink.drain(fixture.hub, fixture.stream);
  assert.equal(fixture.hub.needsStep, true);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5"]);
  assert.deepEqual(
    fixture.sink.of(watcher).map((delivery) => delivery.revision),
    [2, 5],
  );
  assert.equal(watcher.state, "synced");
});

test("a slow watcher receives its backlog in bounded pieces", () => {
  // covers: WT-16
  const fixture = new Fixture({ capacity: 1, replayEventsSizeBytes: 300 });
  const watcher = fixture.watch("k");
  for (let i = 2; i <= 11; i++) fixture.put("k", "x".repeat(80)); // about 100 bytes encoded
  for (let i = 0; i < 4; i++) {
    fixture.sink.drain(fixture.hub, fixture.stream);
    fixture.settle();
  }
  assert.deepEqual(
    fixture.sink.of(watcher).map((delivery) => delivery.events.map((event) => event.revision)),
    [[2], [3, 4, 5, 6], [7, 8, 9, 10], [11]],
  );
});

test("a full stream does not hold up another stream's watchers of the same key", () => {
  const fixture = new Fixture({ capacity: 0 });
  const stuck = fixture.watch("k");
  const sink = new RecordingSink();
  const free = fixture.watch("k", {}, fixture.hub.openStream(sink));
  fixture.put("k", "1");
  fixture.put("k", "2");
  assert.deepEqual(sink.summary(free), ["2 k=1", "3 k=2"]);
  assert.equal(stuck.state, "unsynced");
});

test("event buffers retained by connections do not keep pooled memory alive", () => {
  // covers: WT-16
  const fixture = new Fixture();
  const watchers = [fixture.watch("k"), fixture.watch("a", { end: "z" })];
  fixture.put("k", "x".repeat(5000));
  const [alone, ranged] = watchers.map((watcher) => fixture.sink.of(watcher)[0]!.shared!);
  assert.equal(alone, ranged);
  assert.equal(alone!.pieces()[0]!.buffer.byteLength, alone!.sizeBytes);
  fixture.store.commit(
    [
      { key: "k", value: "y".repeat(5000) },
      { key: "l", value: "1" },
    ],
    fixture.hub,
  );
  const several = fixture.sink.of(watchers[1]!)[1]!.shared!;
  assert.equal(several.pieces()[0]!.buffer, several.pieces()[0]!.buffer);
  assert.equal(several.pieces()[0]!.buffer.byteLength, several.sizeBytes);
});

test("a replay reads a limited number of revisions per step, never splits one, and syncs the watcher at the end", () => {
  // covers: WT-08
  const fixture = new Fixture({ replayRevisionCount: 10 });
  for (let i = 0; i < 25; i++) {
    fixture.store.commit(
      [
        { key: "a", value: `${i}` },
        { key: "b", value: `${i}` },
      ],
      null,
    );
  }
  const store = fixture.store;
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

test("a replay reads a limited number of bytes per step, but always at least one whole revision", () => {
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

test("watchers that lag by different amounts share one history read", () => {
  const fixture = new Fixture({ puts: 500 });
  const watchers = Array.from({ length: 100 }, (_, i) => fixture.watch("k", { startRevision: 2 + i }));
  fixture.settle();
  assert.equal(fixture.store.visitedCount, 500);
  for (const [i, watcher] of watchers.entries()) {
    const revisions = fixture.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.revision));
    assert.deepEqual(
      revisions,
      Array.from({ length: 500 - i }, (_, j) => 2 + i + j),
    );
  }
});

test("watchers that lag far behind do not starve those that have nearly caught up", () => {
  const fixture = new Fixture({ puts: 1000, replayRevisionCount: 10 });
  const far = Array.from({ length: 5 }, (_, i) => fixture.watch("k", { startRevision: 2 + i * 100 }));
  const near = fixture.watch("k", { startRevision: 1000 });
  for (let i = 0; i < 6; i++) fixture.hub.step();
  assert.equal(near.state, "synced");
  assert.equal(fixture.sink.of(near).length, 1);
  fixture.settle();
  for (const watcher of far) assert.equal(watcher.state, "synced");
});

test("history is read only for streams that can accept events", () => {
  const fixture = new Fixture({ puts: 50, capacity: 0 });
  fixture.watch("k", { startRevision: 2 });
  fixture.hub.step();
  const { visitedCount } = fixture.store;
  for (let i = 0; i < 10; i++) assert.equal(fixture.hub.step(), false);
  assert.equal(fixture.store.visitedCount, visitedCount);
});

test("commits made during a replay are delivered after it, in order and once", () => {
  const fixture = new Fixture({ puts: 25, replayRevisionCount: 10 });
  const watcher = fixture.watch("k", { startRevision: 2 });
  for (let i = 0; i < 10; i++) {
    fixture.hub.step();
    fixture.put("k", "more");
  }
  fixture.settle();
  const revisions = fixture.sink.of(watcher).flatMap((delivery) => delivery.events.map((event) => event.revision));
  assert.deepEqual(
    revisions,
    Array.from({ length: 35 }, (_, i) => i + 2),
  );
});

test("after a snapshot every watcher resumes at its position, without duplicates or gaps, and future start revisions are kept", () => {
  // covers: WT-02 (etcd#15515), WT-03 (etcd#20281), WT-04 (etcd#9775)
  const fixture = new Fixture({ puts: 3 }); // revision 4
  const synced = fixture.watch("k");
  const neverMatched = fixture.watch("z");
  const future = fixture.watch("k", { startRevision: 10 });
  const lagging = fixture.watch("k", { startRevision: 3 });
  fixture.put("k", "v5");
  const snapshot = fixture.store.snapshot();
  for (let i = 6; i <= 8; i++) snapshot.put("k", `v${i}`, null);
  fixture.hub.restored(snapshot);
  fixture.store = snapshot;
  assert.deepEqual([synced.state, neverMatched.state, future.state, lagging.state], Array(4).fill("unsynced"));
  assert.equal(fixture.hub.streamProgress(fixture.stream), 0);
  fixture.settle();
  assert.deepEqual([synced.state, neverMatched.state, future.state, lagging.state], Array(4).fill("synced"));
  for (let i = 9; i <= 11; i++) fixture.put("k", `v${i}`);
  assert.deepEqual(fixture.sink.summary(synced), [
    "5 k=v5",
    "6 k=v6, 7 k=v7, 8 k=v8",
    "9 k=v9",
    "10 k=v10",
    "11 k=v11",
  ]);
  assert.deepEqual(fixture.sink.summary(neverMatched), []);
  assert.deepEqual(fixture.sink.summary(future), ["10 k=v10", "11 k=v11"]);
  assert.deepEqual(fixture.sink.summary(lagging)[0], "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6, 7 k=v7, 8 k=v8");
});

test("an up-to-date watcher with no events is not reported as compacted, after a snapshot or after a rejected delivery", () => {
  // covers: WT-01, WT-02
  const fixture = new Fixture({ capacity: 1 });
  const watcher = fixture.watch("k");
  for (let i = 0; i < 5; i++) fixture.put("other", "1"); // to revision 6
  fixture.store.compact(6);
  fixture.hub.restored(fixture.store);
  fixture.settle();
  assert.equal(watcher.state, "synced");
  for (let i = 0; i < 5; i++) fixture.put("other", "1"); // to revision 11
  fixture.store.compact(11);
  fixture.sink.undrained = 1;
  fixture.put("k", "12");
  assert.equal(watcher.state, "unsynced");
  fixture.settle();
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["12 k=12"]);
});

test("a watcher is notified if an installed snapshot is compacted past its position", () => {
  // covers: WT-01, WT-02
  const fixture = new Fixture({ puts: 3 });
  const watcher = fixture.watch("k");
  const snapshot = fixture.store.snapshot();
  for (let i = 5; i <= 9; i++) snapshot.put("k", `v${i}`, null);
  snapshot.compact(8);
  fixture.hub.restored(snapshot);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["compacted 8"]);
});

test("a watcher whose stream is full keeps its position across a snapshot", () => {
  const fixture = new Fixture({ capacity: 0 });
  const watcher = fixture.watch("k");
  fixture.put("k", "v2");
  const snapshot = fixture.store.snapshot();
  snapshot.put("k", "v3", null);
  fixture.hub.restored(snapshot);
  fixture.sink.capacity = 5;
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["2 k=v2, 3 k=v3"]);
});

test("stream progress is reported only when every watcher is up to date, whether or not any event matched", () => {
  // covers: WT-05, WT-06 (etcd#17566)
  const fixture = new Fixture({ puts: 5, capacity: 1 });
  const { hub, stream } = fixture;
  assert.equal(hub.streamProgress(stream), 0); // no watchers
  const silent = fixture.watch("never");
  assert.equal(hub.streamProgress(stream), 6);
  fixture.put("other", "1");
  assert.equal(hub.streamProgress(stream), 7);
  const lagging = fixture.watch("k", { startRevision: 2 });
  assert.deepEqual([hub.watcherProgress(silent), hub.watcherProgress(lagging), hub.streamProgress(stream)], [7, 0, 0]);
  fixture.settle();
  assert.equal(hub.streamProgress(stream), 7);
  fixture.put("k", "refused");
  assert.equal(lagging.state, "unsynced");
  assert.deepEqual([hub.watcherProgress(lagging), hub.streamProgress(stream)], [0, 0]);
  fixture.sink.drain(hub, stream);
  fixture.settle();
  assert.equal(hub.streamProgress(stream), 8);
});

test("progress is not reported until a watcher's future start revision is reached", () => {
  // covers: WT-03
  const fixture = new Fixture();
  const future = fixture.watch("k", { startRevision: 3 });
  fixture.put("k", "2");
  assert.deepEqual([fixture.hub.watcherProgress(future), fixture.hub.streamProgress(fixture.stream)], [0, 0]);
  fixture.put("x", "3");
  assert.deepEqual([fixture.hub.watcherProgress(future), fixture.hub.streamProgress(fixture.stream)], [3, 3]);
});

test("a watcher with an unreachable start revision receives nothing and does not affect others", () => {
  // covers: WT-04
  const fixture = new Fixture();
  const watcher = fixture.watch("k", { startRevision: Number.MAX_SAFE_INTEGER });
  fixture.put("k", "1");
  fixture.hub.restored(fixture.store);
  fixture.settle();
  fixture.put("k", "2");
  assert.deepEqual([watcher.state, fixture.sink.summary(watcher)], ["synced", []]);
});

test("a cancelled watcher receives no more events, whatever its state was", () => {
  const fixture = new Fixture({ puts: 3, capacity: 1 });
  const synced = fixture.watch("k");
  const rejected = fixture.watch("k");
  const unsynced = fixture.watch("k", { startRevision: 2 });
  fixture.put("k", "5");
  assert.deepEqual([synced.state, rejected.state, unsynced.state], ["synced", "unsynced", "unsynced"]);
  for (const watcher of [synced, rejected, unsynced, rejected]) fixture.hub.cancel(watcher);
  fixture.sink.capacity = 100;
  fixture.sink.drain(fixture.hub, fixture.stream);
  fixture.settle();
  fixture.put("k", "6");
  assert.deepEqual(fixture.sink.deliveries.length, 1);
  assert.deepEqual([fixture.hub.watcherCount, fixture.hub.slowWatcherCount, fixture.hub.needsStep], [0, 0, false]);
});

// The following tests cover work that exceeds the budget of one event-loop turn.

test("a commit with many watchers is delivered over several turns, once to each, with no progress reported meanwhile", () => {
  const fixture = new Fixture({ turnWork: 100 });
  const watchers = Array.from({ length: 1000 }, () => fixture.watch("k"));
  fixture.put("k", "1");
  const slices = [fixture.sink.deliveries.length];
  assert.equal(fixture.hub.streamProgress(fixture.stream), 0);
  assert.equal(fixture.hub.watcherProgress(watchers[0]!), 0);
  assert.equal(fixture.hub.turnEnded(), true);
  for (let more = true; more;) {
    const before = fixture.sink.deliveries.length;
    more = fixture.hub.step();
    slices.push(fixture.sink.deliveries.length - before);
  }
  assert.ok(Math.max(...slices) <= 100 && slices.length <= 12, slices.join());
  for (const watcher of watchers) assert.deepEqual(fixture.sink.summary(watcher), ["2 k=1"]);
  assert.equal(fixture.hub.streamProgress(fixture.stream), 2);
});

test("commits made during a delivery are batched in order, even as watchers are created and cancelled", () => {
  const fixture = new Fixture({ turnWork: 15 });
  const watchers = Array.from({ length: 30 }, () => fixture.watch("k"));
  for (let i = 2; i <= 5; i++) fixture.put("k", `v${i}`);
  const next = fixture.watch("k");
  const past = fixture.watch("k", { startRevision: 3 });
  fixture.hub.step();
  for (const leaving of [0, 15, 29]) fixture.hub.cancel(watchers[leaving]!);
  fixture.put("k", "v6");
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watchers[20]!), ["2 k=v2", "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6"]);
  assert.deepEqual(fixture.sink.summary(next), ["6 k=v6"]);
  assert.deepEqual(fixture.sink.summary(past).join(", "), "3 k=v3, 4 k=v4, 5 k=v5, 6 k=v6");
  assert.ok(fixture.sink.of(watchers[29]!).length < 2);
  fixture.put("k", "v7");
  fixture.settle();
  assert.equal(fixture.sink.summary(watchers[20]!).at(-1), "7 k=v7");
});

test("a turn reads fewer changes when their values are large", () => {
  const fixture = new Fixture({ turnWork: 50 });
  const watcher = fixture.watch("a", { end: "z" });
  const writes = Array.from({ length: 100 }, (_, i) => ({ key: `key${i}`, value: "v".repeat(100_000) }));
  fixture.store.commit(writes, fixture.hub);
  let most = 0;
  for (let more = true; more;) {
    const before = fixture.store.visitedCount;
    more = fixture.hub.step();
    most = Math.max(most, fixture.store.visitedCount - before);
  }
  assert.ok(most >= 1 && most <= 3, `${most} changes read in one turn`);
  assert.equal(fixture.sink.of(watcher)[0]!.events.length, 100);
});

test("a revision with many changes is read incrementally and delivered whole, to synced and unsynced watchers", () => {
  const fixture = new Fixture({ turnWork: 50 });
  const synced = fixture.watch("a", { end: "z" });
  const one = fixture.watch("key0777");
  const writes = Array.from({ length: 1000 }, (_, i) => ({ key: `key${`${i}`.padStart(4, "0")}`, value: "1" }));
  fixture.store.commit(writes, fixture.hub);
  const lagging = fixture.watch("a", { end: "z", startRevision: 1 });
  assert.deepEqual(fixture.sink.deliveries, []);
  let most = 0;
  for (let more = true; more;) {
    const before = fixture.store.visitedCount;
    more = fixture.hub.step();
    most = Math.max(most, fixture.store.visitedCount - before);
  }
  assert.ok(most <= 100, `${most} changes read in one turn`);
  for (const watcher of [synced, lagging]) {
    assert.deepEqual(
      fixture.sink.of(watcher).map((delivery) => delivery.events.map((event) => event.key)),
      [writes.map(({ key }) => key)],
    );
  }
  assert.deepEqual(fixture.sink.summary(one), ["2 key0777=1"]);
});

test("the events of one revision are encoded incrementally and delivered whole, to synced and unsynced watchers", () => {
  const fixture = new Fixture({ turnWork: 400 });
  const keys = Array.from({ length: 2500 }, (_, i) => `key${`${i}`.padStart(4, "0")}`);
  fixture.store.commit(
    keys.map((key) => ({ key, value: "1" })),
    null,
  );
  fixture.hub.restored(fixture.store);
  const synced = fixture.watch("a", { end: "z", prevKv: true });
  const leaving = fixture.watch("a", { end: "z", prevKv: true, filters: WatchFilter.NoPut });
  const plain = fixture.watch("a", { end: "z" });
  fixture.store.commit(
    keys.map((key) => ({ key })),
    fixture.hub,
  );
  const lagging = fixture.watch("a", { end: "z", prevKv: true, startRevision: 3 });
  let most = 0;
  for (let more = true; more;) {
    const before = fixture.store.previousCount;
    more = fixture.hub.step();
    most = Math.max(most, fixture.store.previousCount - before);
    if (fixture.sink.of(synced).length > 0) fixture.hub.cancel(leaving);
  }
  assert.ok(most > 0 && most <= 300, `${most} previous values read in one turn`);
  for (const watcher of [synced, lagging, plain]) {
    assert.deepEqual(
      fixture.sink.of(watcher).map(({ events }) => events.map(({ key, previous }) => [key, previous?.value])),
      [keys.map((key) => [key, watcher === plain ? undefined : "1"])],
    );
  }
});

test("a compaction while an unsynced watcher's events are being encoded is reported to it, instead of dropping prev_kv", () => {
  const fixture = new Fixture({ turnWork: 400 });
  const keys = Array.from({ length: 1500 }, (_, i) => `key${i}`);
  fixture.store.commit(
    keys.map((key) => ({ key, value: "1" })),
    null,
  );
  fixture.store.commit(
    keys.map((key) => ({ key })),
    null,
  );
  fixture.put("other", "1");
  fixture.hub.restored(fixture.store);
  const watcher = fixture.watch("key", { end: "z", prevKv: true, startRevision: 3 });
  while (fixture.store.previousCount === 0) fixture.hub.step();
  assert.ok(fixture.store.previousCount < 1500);
  fixture.hub.compacting(4);
  fixture.store.compact(4);
  fixture.settle();
  assert.deepEqual(fixture.sink.summary(watcher), ["compacted 4"]);
});

test("a compaction loses no events of a synced watcher that is only waiting for others to be served", () => {
  // covers: WT-01
  const fixture = new Fixture({ turnWork: 5 });
  const watchers = Array.from({ length: 30 }, () => fixture.watch("k"));
  for (let i = 2; i <= 9; i++) fixture.put("k", `v${i}`);
  fixture.hub.compacting(9);
  fixture.store.compact(9);
  fixture.settle();
  for (const watcher of watchers) {
    const revisions = fixture.sink.of(watcher).flatMap(({ events }) => events.map(({ revision }) => revision));
    assert.deepEqual(revisions, [2, 3, 4, 5, 6, 7, 8, 9]);
  }
});

test("a compaction during a replay is reported to the unsynced watchers, and none receives a partial revision", () => {
  const fixture = new Fixture({ turnWork: 20 });
  const writes = Array.from({ length: 100 }, (_, i) => ({ key: `key${i}`, value: "1" }));
  fixture.store.commit(writes, null);
  fixture.store.put("key5", "2", null);
  fixture.store.put("key5", "3", null);
  const hub = new WatchHub({ source: fixture.store, turnWork: 20 });
  const sink = new RecordingSink();
  const options = { id: 0n, rangeEnd: Buffer.from("z"), filters: 0, prevKv: false };
  const watcher = hub.create(hub.openStream(sink), { ...options, key: Buffer.from("a"), startRevision: 2 });
  hub.step();
  assert.ok(fixture.store.visitedCount > 0 && fixture.store.visitedCount < 100);
  hub.compacting(4);
  fixture.store.compact(4);
  while (hub.step());
  assert.deepEqual(sink.summary(watcher), ["compacted 4"]);
});

test("a change that matches very many ranges is matched and delivered incrementally, once per range", () => {
  const fixture = new Fixture({ turnWork: GROUPS_AT_ONCE });
  const ends = Array.from({ length: 5 * GROUPS_AT_ONCE }, (_, i) => `l${String(i).padStart(5, "0")}`);
  const watchers = ends.map((end) => fixture.watch("k", { end }));
  watchers.push(fixture.watch("k"), fixture.watch("k5", { end: "l" }));
  fixture.put("k", "1");
  let most = 0;
  let steps = 0;
  for (let deliveredCount = 0; fixture.hub.needsStep; steps++) {
    if (steps === 1) {
      // Creating or cancelling watchers meanwhile does not affect the other watchers.
      fixture.hub.cancel(watchers.shift()!);
      fixture.watch("k", { end: "l00000x" });
    }
    fixture.hub.step();
    most = Math.max(most, fixture.sink.deliveries.length - deliveredCount);
    deliveredCount = fixture.sink.deliveries.length;
  }
  // A turn's budget covers at most a thousand deliveries, and matching the ranges uses part of it.
  assert.ok(most <= GROUPS_AT_ONCE && steps >= 7, `${most} deliveries in one of ${steps} steps`);
  const notFor = watchers.pop()!;
  assert.deepEqual(fixture.sink.summary(notFor), []);
  assert.equal(fixture.sink.deliveries.length, watchers.length);
  assert.equal(new Set(fixture.sink.deliveries.map(({ watcher }) => watcher)).size, watchers.length);
});

test("the watchers of a closed stream are removed incrementally, and receive nothing meanwhile", () => {
  const fixture = new Fixture({ turnWork: 100 });
  for (let i = 0; i < 1000; i++) fixture.watch(`k${i % 7}`, { startRevision: i % 2 });
  fixture.hub.closeStream(fixture.stream);
  assert.ok(fixture.hub.watcherCount > 900);
  fixture.put("k1", "1");
  let steps = 0;
  while (fixture.hub.step()) steps++;
  assert.ok(steps > 10);
  assert.deepEqual(fixture.sink.deliveries, []);
  assert.deepEqual([fixture.hub.watcherCount, fixture.hub.groupCount, fixture.hub.slowWatcherCount], [0, 0, 0]);
});

test("removing range watchers costs more budget than removing watchers of one key", () => {
  const steps = ["", "z"].map((end) => {
    const fixture = new Fixture({ turnWork: 100 });
    for (let i = 0; i < 500; i++) fixture.watch(`k${end === "" ? 0 : 1000 + i}`, end === "" ? {} : { end });
    fixture.hub.closeStream(fixture.stream);
    let count = 0;
    while (fixture.hub.step()) count++;
    return count;
  });
  assert.ok(steps[1]! >= 4 * steps[0]!, `${steps[0]} and ${steps[1]} steps`);
});

test("delivering to watchers of many ranges costs more budget than delivering to as many watchers of one range", () => {
  const steps = [1, 500].map((rangeCount) => {
    const fixture = new Fixture({ turnWork: 100 });
    for (let i = 0; i < 500; i++) fixture.watch(`k${1000 + (i % rangeCount)}`, { end: "z" });
    fixture.put("kz", "1");
    let count = 0;
    while (fixture.hub.step()) count++;
    assert.equal(fixture.sink.deliveries.length, 500);
    return count;
  });
  assert.ok(steps[1]! >= 1.5 * steps[0]!, `${steps[0]} and ${steps[1]} steps`);
});

test("a watcher is charged to its stream's client, with its key, until it is cancelled or its stream closes", () => {
  const fixture = new Fixture({});
  const { hub } = fixture;
  const stream = hub.openStream(new RecordingSink(0));
  hub.setHolder(stream, "address local");
  const short = fixture.watch("a", {}, stream);
  hub.setHolder(stream, "user ann");
  const shortBytes = hub.usedBytes;

  fixture.watch("b".repeat(1001), {}, stream);
  assert.deepEqual([hub.holders.countOf("user ann"), hub.usedBytes], [2, 2 * shortBytes + 2000]);

  hub.cancel(short);
  assert.deepEqual([hub.holders.countOf("user ann"), hub.usedBytes], [1, shortBytes + 2000]);

  hub.closeStream(stream);
  assert.deepEqual([hub.holders.largest(), hub.usedBytes], [null, 0]);
});

test("opening and closing ten thousand streams leaks nothing", () => {
  // covers: WT-17 (etcd#18784, etcd#20067)
  const fixture = new Fixture({ puts: 3 });
  fixture.hub.closeStream(fixture.stream);
  for (let i = 0; i < 10_000; i++) {
    const stream = fixture.hub.openStream(new RecordingSink(i % 3));
    fixture.watch("k", { prevKv: true }, stream);
    fixture.watch("k", { startRevision: 2 }, stream);
    fixture.watch("a", { end: "z" }, stream);
    if (i % 100 === 0) {
      fixture.put("k", `${i}`);
      fixture.hub.step();
    }
    fixture.hub.closeStream(stream);
    fixture.hub.closeStream(stream);
    fixture.hub.drained(stream);
  }
  const { watcherCount, streamCount, slowWatcherCount, needsStep, groupCount } = fixture.hub;
  assert.deepEqual([watcherCount, streamCount, slowWatcherCount, needsStep, groupCount], [0, 0, 0, false, 0]);
});

test("a sink that calls any hub method fails an assertion", () => {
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
    const fixture = new Fixture({ capacity: 0 });
    fixture.watch("full");
    fixture.put("full", "1");
    assert.equal(fixture.stream.isBlocked, true);
    const deliver = (watcher: Watcher): boolean => {
      call(fixture.hub, watcher, fixture.stream);
      return true;
    };
    fixture.watch("k", {}, fixture.hub.openStream({ deliver, compacted: () => {} }));
    assert.throws(() => fixture.put("k", "1"), BrokenInvariant, `${call}`);
  }
});
