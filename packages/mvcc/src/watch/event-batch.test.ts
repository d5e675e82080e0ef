import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryMeter } from "@quorate/platform";
import { EventBatch } from "./event-batch.ts";
import { BLOCK_BYTES, PACK_EVENT_COUNT, WatchBudget } from "./limits.ts";
import { ChangeEvent, isWanted, TOO_MANY_EVENTS, VARIANT_COUNT, variantOf, wantsPrevious } from "./shared-events.ts";
import { NaiveStore, type Write } from "./testing/naive-store.ts";
import { decodeEvent, type SeenEvent } from "./testing/recording-sink.ts";

/** Returns a store with puts, overwrites and deletes over four revisions, and all its events. */
function history(keyCount: number, firstValue = "first"): { store: NaiveStore; events: ChangeEvent[] } {
  const store = new NaiveStore();
  const commit = (write: (key: string, i: number) => Write): void => {
    store.commit(
      Array.from({ length: keyCount }, (_, i) => write(`key${i}`, i)),
      null,
    );
  };
  commit((key) => ({ key, value: firstValue }));
  commit((key, i) => (i % 3 === 0 ? { key } : { key, value: "x".repeat(i % 300) }));
  commit((key, i) => (i % 2 === 0 ? { key } : { key, value: "third" }));
  store.put("key1", "last", null);
  const events = store.changes.map(
    ({ revision, value, record }) => new ChangeEvent(revision, value === null, record, 0, record.length),
  );
  return { store, events };
}

for (const [what, keyCount, turnWork] of [
  ["a few events, composed in one call,", 20, Number.POSITIVE_INFINITY],
  ["very many events, composed incrementally,", PACK_EVENT_COUNT, 100],
] as const) {
  test(`${what} are encoded in order, for the requested variant and start revision`, () => {
    const { store, events } = history(keyCount);
    const batch = new EventBatch(events[0]!, new MemoryMeter(() => Infinity));
    for (const event of events.slice(1)) batch.add(event);
    const work = new WatchBudget();
    for (let variant = 0; variant < VARIANT_COUNT; variant++) {
      for (const revision of [1, 2, 3, 5, 6]) {
        let composed = null;
        for (let slice = 0; composed === null; slice++) {
          assert.ok(slice < 1000, "each slice makes progress");
          work.renew(turnWork);
          composed = batch.compose(revision, variant, store, work);
        }
        const seen: SeenEvent[] = [];
        for (let i = 0; i < composed.count; i++) seen.push(decodeEvent(Buffer.concat(composed.pieces(i, i + 1))));
        const wanted = events.filter((event) => event.revision >= revision && isWanted(event.isDelete, variant));
        const expected = wanted.map((event) =>
          decodeEvent(wantsPrevious(variant) ? event.withPrevious(store) : event.plain),
        );
        assert.deepEqual(seen, expected);
        if (seen.length === 0) continue;
        assert.deepEqual([composed.firstRevision, composed.lastRevision], [seen[0]!.revision, seen.at(-1)!.revision]);
        assert.equal(Buffer.concat(composed.pieces()).length, composed.sizeBytes);
      }
    }
  });
}

test("a few events with very large previous values are encoded incrementally, and stay in separate blocks", () => {
  const store = new NaiveStore();
  const keys = Array.from({ length: 20 }, (_, i) => `key${String(i).padStart(2, "0")}`);
  for (const key of keys) store.put(key, key.repeat(BLOCK_BYTES / 10), null);
  store.commit(
    keys.map((key) => ({ key })),
    null,
  );
  const deletions = store.changes.slice(keys.length);
  const events = deletions.map(({ revision, record }) => new ChangeEvent(revision, true, record, 0, record.length));
  const batch = new EventBatch(events[0]!, new MemoryMeter(() => Infinity));
  for (const event of events.slice(1)) batch.add(event);
  const work = new WatchBudget();
  let composed = null;
  let slices = 0;
  for (; composed === null; slices++) {
    work.renew(1000);
    composed = batch.compose(1, variantOf(0, true), store, work);
  }
  assert.ok(slices >= 5, `${slices} slices`);
  assert.ok(composed.sizeBytes > 10 * BLOCK_BYTES);
  assert.equal(composed.pieces(), composed.pieces());
  assert.ok(composed.pieces().every(({ length }) => length <= BLOCK_BYTES));
  for (const [i, key] of keys.entries()) {
    const event = decodeEvent(Buffer.concat(composed.pieces(i, i + 1)));
    assert.deepEqual([event.key, event.previous?.value.length], [key, Math.floor(BLOCK_BYTES / 10) * 5]);
  }
});

/** Is exhausted by exactly what has been allocated. */
class FixedMemory extends MemoryMeter {
  leftBytes: number;

  constructor(sizeBytes: number) {
    super(() => Infinity);
    this.leftBytes = sizeBytes;
  }

  override get isExhausted(): boolean {
    return this.leftBytes < 0;
  }

  override allocated(sizeBytes: number): void {
    this.leftBytes -= sizeBytes;
  }
}

test("events are composed whole or not at all, whatever memory is spare, and previous values need more", () => {
  // The events fill one block, and two with their previous values.
  const { store, events } = history(PACK_EVENT_COUNT, "x".repeat(600));
  const work = new WatchBudget();
  work.renew(Infinity);

  const leastBytesFor = (variant: number): number => {
    for (let spareBytes = 0; ; spareBytes += 100_000) {
      const batch = new EventBatch(events[0]!, new FixedMemory(spareBytes));
      for (const event of events.slice(1)) batch.add(event);
      const composed = batch.compose(1, variant, store, work)!;
      if (composed === TOO_MANY_EVENTS) continue;

      assert.equal(composed.count, events.length);
      assert.ok(composed.sizeBytes < spareBytes);
      return spareBytes;
    }
  };
  assert.ok(leastBytesFor(variantOf(0, true)) > leastBytesFor(variantOf(0, false)));
});
