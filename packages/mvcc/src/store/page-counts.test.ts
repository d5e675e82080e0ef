import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { decodeAll, deleteRange, op, put, range, TestStore, txn } from "./testing/harness.ts";

const keyOf = (i: number): string => `k${String(i).padStart(4, "0")}`;

function storeOf(count: number): TestStore {
  const it = new TestStore();
  for (let i = 0; i < count; i++) it.put(keyOf(i));
  return it;
}

test("only the first page of a list walks the whole range", () => {
  const { store } = storeOf(1000);
  for (let first = 0; first < 1000; first += 100) {
    const scan = store.startRange(range(first === 0 ? "k" : `${keyOf(first - 1)}\0`, "l", { limit: 100 }));
    let steps = 1;
    while (scan.step(110)) steps++;
    assert.equal(steps, first === 0 ? 10 : 1);
    assert.deepEqual([scan.result.count, scan.result.more], [1000 - first, first < 900]);
  }
});

test("every page has the count that a walk gives, among other lists, writes and compactions", () => {
  const random = new SeededRandom(1);
  const it = storeOf(40);
  const { store } = it;
  const lists = Array.from({ length: 6 }, () => ({ key: "k", revision: 0 }));
  for (let i = 0; i < 20_000; i++) {
    if (random.below(8) === 0) it.put(keyOf(random.below(40)));
    if (random.below(16) === 0) it.delete(keyOf(random.below(40)));
    if (random.below(200) === 0 && store.compactRevision < store.revision) {
      store.compact(store.revision);
      it.compactAll();
    }
    const list = lists[random.below(lists.length)]!;
    if (list.revision < Math.max(store.compactRevision, 1)) list.revision = store.revision;
    const { key, revision } = list;
    const end = random.below(5) === 0 ? keyOf(30) : "l";
    const minModRevision = random.below(5) === 0 ? revision - 20 : 0;
    const page = store.range(range(key, end, { revision, minModRevision, limit: 1 + random.below(4) }));
    assert.equal(page.count, store.range(range(key, end, { revision, countOnly: true })).count);
    list.key = page.more ? `${decodeAll(page.records).at(-1)!.key}\0` : "k";
    if (!page.more) list.revision = 0;
  }
});

test("a page within a transaction counts the transaction's changes since the previous page", () => {
  const { store } = storeOf(10);
  const page = (first: number) => op(range(keyOf(first), "l", { limit: 2 }));
  const { responses } = store.txn(txn([op(put("a")), page(0), op(deleteRange(keyOf(9))), page(2)]));
  assert.deepEqual([responses[1]!.responseRange!.count, responses[3]!.responseRange!.count], [10, 7]);
});
