import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import type { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const RANGE = "/etcdserverpb.KV/Range";
const ALL = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]), serializable: true };
const KEYS = 16_001;

const keyOf = (i: number): Buffer => Buffer.from(`k${100_000 + i}`);
/** Values of many sizes, 37 MB in all, which is more than one batch. */
const valueAt = (i: number): Buffer => Buffer.alloc(i % 997 === 500 ? 300_000 : (i * 31) % 4000, `value ${i} `);

/** Returns a member whose records are on disk, in an order that is unrelated to the order of their keys. */
async function withScatteredRecords(): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving({ recordMemory: { chunkBytes: 64 * 1024, cacheBytes: 128 * 1024 } });
  const { state } = simulated.member;
  const scatter = (n: number): number => (n * 5563) % KEYS;
  for (const n of Array.from({ length: KEYS }, (_, i) => i).sort((a, b) => scatter(a) - scatter(b))) {
    const [key, value] = [keyOf(n), valueAt(n)];
    const write = state.store.begin();
    write.put(key, 0, key.length, value, 0, value.length, 0n);
    write.commit();
  }
  state.backend.applied(state.backend.appliedIndex, state.backend.appliedTerm);
  state.whenFlushed(() => {});
  simulated.settle();
  return simulated;
}

function assertComplete({ messages }: FakeCall): void {
  const { kvs } = RangeResponse.decode(messages[0]!, 0, messages[0]!.length);
  assert.equal(kvs.length, KEYS);
  for (const [i, { key, value }] of kvs.entries()) assert.ok(keyOf(i).equals(key) && valueAt(i).equals(value));
}

test("responses with scattered records are complete and in key order, and share one batch's memory", async () => {
  const simulated = await withScatteredRecords();
  const { longReads, state } = simulated.member;
  const other = {};
  const isBatchHeld = (): boolean => {
    const isFree = longReads.claimBatch(other);
    longReads.releaseBatch(other);
    return !isFree;
  };
  const runUntilBatched = (): void => {
    while (!isBatchHeld()) assert.ok(simulated.platform.runTurn(), "the records are read in a batch");
  };

  const cancelled = simulated.send(RANGE, RangeRequest, ALL);
  runUntilBatched();
  cancelled.cutOff();
  assert.ok(!isBatchHeld(), "a call that ends early releases its batch");

  const calls = [simulated.send(RANGE, RangeRequest, ALL), simulated.send(RANGE, RangeRequest, ALL)];
  runUntilBatched();
  state.store.deleteRange({ ...ALL, prevKv: false });
  state.store.compact(state.store.revision);
  state.backend.applied(state.backend.appliedIndex, state.backend.appliedTerm);
  while (calls.some(({ messages }) => messages.length === 0)) {
    state.store.compactionStep(1_000_000);
    assert.ok(simulated.platform.runTurn(), "the responses go on");
  }
  for (const call of calls) assertComplete(call);
  assert.ok(!isBatchHeld());
});
