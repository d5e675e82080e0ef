import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/world/testing";
import fc from "fast-check";
import { type KeyState, mergeStepOf } from "./merge-plan.ts";

type Write = readonly [key: string, isDelete: boolean];

/** A model of a store, which remembers the keys that `apply` has changed. Every value is unique. */
class Store {
  readonly keys: Map<string, KeyState>;
  readonly changed = new Set<string>();
  revision: number;

  constructor(from?: Store) {
    this.keys = new Map(from?.keys);
    this.revision = from?.revision ?? 1;
  }

  apply(side: string, writes: readonly Write[]): this {
    for (const [key, isDelete] of writes) {
      const before = this.keys.get(key);
      if (isDelete && before === undefined) continue;
      const modRevision = ++this.revision;
      const value = Buffer.from(`${side} ${modRevision}`);
      this.changed.add(key);
      if (isDelete) this.keys.delete(key);
      else this.keys.set(key, { createRevision: before?.createRevision ?? modRevision, modRevision, lease: 0n, value });
    }
    return this;
  }
}

const KEYS = ["a", "b", "c", "d"];
const writes = fc.array(fc.tuple(fc.constantFrom(...KEYS), fc.boolean()), { maxLength: 5 });

property("a merge takes or names every change of the old cluster, and keeps those of the new one", (round) => {
  const histories = fc.tuple(writes, writes, writes, writes);
  const holds = fc.property(histories, fc.boolean(), fc.boolean(), (history, isTailCommitted, isCompacted) => {
    const [before, tail, ofOld, ofNew] = history;
    const shared = new Store().apply("shared", before);
    const rescued = new Store(shared).apply("tail", tail);
    const old = new Store(isTailCommitted ? rescued : shared).apply("old", ofOld);
    const current = new Store(rescued);
    current.revision = 1000;
    current.apply("new", ofNew);
    const revisions = { shared: shared.revision, rescued: rescued.revision, first: 1000 };
    for (const key of KEYS) {
      const states = { old: old.keys.get(key), current: current.keys.get(key) };
      const step = mergeStepOf({ ...states, wasRescued: isCompacted ? null : rescued.keys.has(key) }, revisions);
      const merged = step === null || step.obstacle !== null ? states.current : states.old;
      const isNamed = step?.obstacle === "conflict";
      const isKept = states.current !== undefined || rescued.keys.has(key);
      if (current.changed.has(key) && isKept && !(isCompacted && states.current === undefined)) {
        assert.equal(merged, states.current, "a change of the new cluster stays");
      }
      if (old.changed.has(key) && !current.changed.has(key) && !isNamed)
        assert.deepEqual(merged?.value, states.old?.value);
      if (old.changed.has(key) && states.old !== undefined) assert.ok(isNamed || merged === states.old);
      if (tail.length === 0 && !current.changed.has(key)) assert.ok(!isNamed, "only changes of both are conflicts");
      if (!old.changed.has(key)) assert.equal(merged, states.current, "only the old cluster's changes are applied");
      if (!old.changed.has(key) && !rescued.changed.has(key)) assert.equal(step, null);
    }
  });
  fc.assert(holds, round.runs(3000));
});

test("a put that has changed only the lease of a key is listed", () => {
  const current = { createRevision: 2, modRevision: 2, lease: 7n, value: Buffer.from("same") };
  const old = { ...current, modRevision: 6, lease: 0n };
  const step = mergeStepOf({ old, current, wasRescued: true }, { shared: 5, rescued: 5, first: 1000 });
  assert.deepEqual(step, { change: "put", obstacle: "lease" });
});
