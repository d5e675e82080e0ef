/**
 * Tests the watch hub with the real store: commits, history from memory and from storage, pending compactions, and
 * restarts.
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_MARGIN_BYTES } from "@quorate/platform";
import { deleteRange, op, put, TestStore, txn } from "../store/testing/harness.ts";
import { LISTED_CHANGES_MAX } from "../store/write-txn.ts";
import { RecordingSink, type SeenEvent } from "./testing/recording-sink.ts";
import { WatchHub } from "./watch-hub.ts";
import { type Watcher, WatchFilter } from "./watcher.ts";

function watchAll(hub: WatchHub, sink: RecordingSink, startRevision: number): Watcher {
  return hub.create(hub.openStream(sink), {
    id: 0n,
    key: Buffer.from([0]),
    rangeEnd: "open",
    startRevision,
    filters: 0,
    prevKv: true,
  });
}

function joined(it: TestStore): WatchHub {
  const hub = new WatchHub({ source: it.store, replayRevisionCount: 7 });
  it.store.listen(hub);
  return hub;
}

const eventsOf = (sink: RecordingSink, watcher: Watcher): SeenEvent[] =>
  sink.of(watcher).flatMap((delivery) => [...delivery.events]);

test("a txn is one delivery: a put and a delete of the same key, both with the txn's revision", () => {
  const it = new TestStore();
  const hub = joined(it);
  const sink = new RecordingSink();
  const watcher = watchAll(hub, sink, 0);
  it.put("a", "1");
  it.store.txn(txn([op(txn([op(put("q", "2"))])), op(txn([op(deleteRange("q"))])), op(deleteRange("a"))]));
  it.store.txn(txn([op(deleteRange("nothing"))]));
  assert.deepEqual(sink.summary(watcher), ["2 a=1", "3 q=2, 3 -q, 3 -a"]);
  assert.deepEqual(
    eventsOf(sink, watcher).map((event) => event.previous),
    [null, null, null, { value: "1", revision: 2 }],
  );
});

test("replayed history equals the live events: from memory, from storage, across compaction steps and after a restart", () => {
  let it = new TestStore({ cacheBytes: 0 });
  let hub = joined(it);
  const witnessed: SeenEvent[] = [];
  let witness = new RecordingSink();
  let witnessing = watchAll(hub, witness, 0);
  let state = 17;
  const below = (bound: number): number => {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    return (state >>> 8) % bound;
  };
  for (let round = 0; round < 400; round++) {
    const key = `k${below(12)}`;
    const kind = below(8);
    if (kind < 2) it.delete(key, kind === 0 ? "k5" : "");
    else if (kind < 4) it.store.txn(txn([op(put(`${key}x`, "t")), op(put(key, `t${round}`)), op(deleteRange("kz"))]));
    else it.put(key, `v${round}`);
    it.applied();
    if (below(20) === 0) it.flush();
    if (below(25) === 0 && it.store.revision > it.store.compactRevision + 5) {
      it.store.compact(it.store.compactRevision < 0 ? 3 : it.store.revision - 4);
      it.applied();
    }
    it.store.compactionStep(3);
    if (round === 200) {
      witnessed.push(...eventsOf(witness, witnessing));
      it.flush();
      it = it.reopen();
      hub = joined(it);
      witness = new RecordingSink();
      witnessing = watchAll(hub, witness, 0);
    }
    if (below(5) !== 0) continue;

    const compactRevision = Math.max(it.store.compactRevision, 1);
    const start = compactRevision + below(it.store.revision - compactRevision + 1);
    const sink = new RecordingSink();
    const watcher = watchAll(hub, sink, start);
    while (hub.step()) {
      // Step until the watcher has caught up.
    }
    const all = [...witnessed, ...eventsOf(witness, witnessing)].filter((event) => event.revision >= start);
    // Previous values for the compacted revision itself are gone.
    const expected = all.map((event) =>
      event.revision - 1 < it.store.compactRevision ? { ...event, previous: null } : event,
    );
    assert.deepEqual(eventsOf(sink, watcher), expected);
    assert.equal(watcher.state, "synced");
    hub.closeStream(watcher.stream);
  }
  assert.ok(it.store.compactRevision > 100, "the history was compacted many times");
});

test("a revision with too many changes to list is delivered whole, once, with its previous values", () => {
  const it = new TestStore();
  const hub = joined(it);
  const sink = new RecordingSink();
  const all = watchAll(hub, sink, 0);
  const keys = Array.from({ length: LISTED_CHANGES_MAX + 1 }, (_, i) => `k${String(i).padStart(7, "0")}`);
  for (const key of keys) it.put(key, "1");
  while (hub.step());
  it.delete("k", "l");
  it.put("after", "1");
  while (hub.step());
  const events = eventsOf(sink, all);
  const deletion = events.slice(keys.length, -1);
  assert.deepEqual(
    deletion.map(({ key, type, previous }) => [key, type, previous?.value]),
    keys.map((key) => [key, "delete", "1"]),
  );
  assert.equal(new Set(deletion.map(({ revision }) => revision)).size, 1);
  assert.equal(events.at(-1)!.key, "after");
});

test("a compaction is accepted immediately, but runs only after the affected events have been delivered", () => {
  const it = new TestStore();
  const hub = new WatchHub({ source: it.store, turnWork: 20 });
  it.store.listen(hub);
  const sink = new RecordingSink();
  const keys = Array.from({ length: 50 }, (_, i) => `k${String(i).padStart(2, "0")}`);
  for (const key of keys) it.put(key, "1");
  const watcher = watchAll(hub, sink, 0);
  it.delete("k", "l");
  for (const key of keys) it.put(key, "2");
  it.applied();
  const deletion = it.store.revision - keys.length;
  it.store.compact(deletion);
  it.store.compact(deletion + 10);
  assert.deepEqual(sink.deliveries, [], "there was no time");
  assert.equal(it.store.compactRevision, deletion + 10);
  assert.equal(it.store.compactionStep(1000), false, "it is held");

  const late = watchAll(hub, new RecordingSink(), deletion);
  let steps = 0;
  while (hub.step()) steps++;
  assert.ok(steps >= 5, `${steps} steps`);
  assert.equal(late.state, "compacted", "other readers cannot see the history pinned for the watchers");
  assert.deepEqual(
    eventsOf(sink, watcher).map(({ key, type, previous }) => [key, type, previous?.value]),
    [...keys.map((key) => [key, "delete", "1"]), ...keys.map((key) => [key, "put", undefined])],
  );
  while (it.store.compactionStep(1000));
  assert.equal(it.store.pendingCompactions, 0);
});

/** Deleting its keys makes 6 MB of events, or 12 MB with prev_kv. */
function storeOfLongKeys(): TestStore {
  const it = new TestStore();
  for (let i = 0; i < 3000; i++) it.put(`k${i}`.padEnd(2000, "."), "v");
  return it;
}

test("a revision that does not fit into the memory ends its watchers, live or replayed, and a watch after it works", () => {
  const it = storeOfLongKeys();
  const hub = new WatchHub({ source: it.store, freeBytes: () => 50_000 });
  it.store.listen(hub);
  const sink = new RecordingSink();

  const live = watchAll(hub, sink, 0);
  it.store.txn(txn([op(deleteRange("k", "l"))]));
  const { revision } = it.store;
  const replayed = watchAll(hub, sink, revision);
  while (hub.step());

  const later = watchAll(hub, sink, revision + 1);
  it.put("a", "1");
  while (hub.step());

  for (const watcher of [live, replayed]) {
    assert.deepEqual(
      sink.of(watcher).map(({ compactRevision }) => compactRevision),
      [revision + 1],
    );
  }
  assert.deepEqual(sink.summary(later), [`${revision + 1} a=1`]);
});

for (const [what, others] of [
  ["options", [{ prevKv: false }, { filters: WatchFilter.NoPut }]],
  ["ranges", [{ key: Buffer.from("j") }, { key: Buffer.from("k") }]],
] as const) {
  test(`the events for watchers with different ${what} are added up, and count only until they are sent`, () => {
    const it = storeOfLongKeys();
    const sink = new RecordingSink();
    const unsentBytes = (): number => sink.deliveries.reduce((sum, { shared }) => sum + (shared?.sizeBytes ?? 0), 0);
    const hub = new WatchHub({ source: it.store, freeBytes: () => MEMORY_MARGIN_BYTES + 14_000_000 - unsentBytes() });
    it.store.listen(hub);

    const all = {
      id: 0n,
      key: Buffer.from("a"),
      rangeEnd: "open",
      startRevision: 0,
      filters: 0,
      prevKv: true,
    } as const;
    for (const other of [{}, ...others]) hub.create(hub.openStream(sink), { ...all, ...other });
    it.store.txn(txn([op(deleteRange("k", "l"))]));
    while (hub.step());
    assert.deepEqual(
      sink.deliveries.map(({ events }) => events.length),
      [3000, 3000, 0],
    );

    sink.deliveries.length = 0;
    const resumed = watchAll(hub, sink, it.store.revision);
    while (hub.step());
    assert.equal(eventsOf(sink, resumed).length, 3000);
  });
}

test("a watcher that filters out deletes outlives a delete that does not fit, but not one with a put", () => {
  for (const hasPut of [false, true]) {
    const it = storeOfLongKeys();
    const hub = new WatchHub({ source: it.store, freeBytes: () => 0 });
    it.store.listen(hub);
    const sink = new RecordingSink();
    const range = { id: 0n, key: Buffer.from("a"), rangeEnd: "open", startRevision: 0, prevKv: false } as const;
    const watcher = hub.create(hub.openStream(sink), { ...range, filters: WatchFilter.NoDelete });

    const puts = hasPut ? [op(put("b", "1"))] : [];
    it.store.txn(txn([op(deleteRange("k", "l")), ...puts]));
    it.put("a", "1");
    while (hub.step());

    const { revision } = it.store;
    assert.deepEqual(sink.summary(watcher), [hasPut ? `compacted ${revision}` : `${revision} a=1`]);
  }
});
