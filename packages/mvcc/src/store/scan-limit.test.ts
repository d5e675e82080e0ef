import assert from "node:assert/strict";
import { test } from "node:test";
import { CompareTarget, SortTarget } from "@quorate/api";
import type { OpInput, TxnInput } from "./requests.ts";
import { isWithinScanLimit } from "./scan-limit.ts";
import { compare, deleteRange, op, put, range, TestStore, txn } from "./testing/harness.ts";

const simulated = new TestStore();
for (let i = 0; i < 100; i++) simulated.put(`a${i}`);
for (let i = 0; i < 400; i++) simulated.put(`b${i}`);

const write = op(put("k"));
const repeated = (count: number, each: OpInput): OpInput[] => Array.from({ length: count }, () => each);

test("a transaction's ranges, deletes and compares count with their keys, in both branches and when nested", () => {
  const all = op(range("a", "b"));
  const ofAll = { rangeEnd: Buffer.from("b") };
  const cases: [request: TxnInput, keyCount: number][] = [
    [txn([write, ...repeated(20, all)]), 2000],
    [txn([write, ...repeated(10, all)], [op(txn(repeated(10, all)))]), 2000],
    [txn(repeated(20, op(deleteRange("a", "b")))), 2000],
    [txn([write], [], new Array(20).fill(compare("a", ofAll))), 2000],
    [txn([write], [], [compare("a", { ...ofAll, target: CompareTarget.VALUE })]), 6400],
    [txn([write, op(range("a", "b", { sortTarget: SortTarget.VALUE }))]), 6400],
  ];
  for (const [request, keyCount] of cases) {
    const fits = (keysMax: number): boolean => isWithinScanLimit(simulated.store.index, request, keysMax);
    assert.deepEqual([fits(keyCount), fits(keyCount - 1)], [true, false]);
  }
});

test("however large the store is, each branch may read all its keys once", () => {
  const all = op(range("\0", "\0"));
  assert.ok(isWithinScanLimit(simulated.store.index, txn([write, all], [all]), 1));
  assert.ok(!isWithinScanLimit(simulated.store.index, txn([write, all, all], [all]), 1));
});
