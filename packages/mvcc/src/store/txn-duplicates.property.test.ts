/**
 * Compares the duplicate-key check with a slow reference implementation that follows etcd's algorithm, from the
 * innermost txn outwards, with explicit key sets.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import type { OpInput } from "./requests.ts";
import { deleteRange, op, put, txn } from "./testing/harness.ts";
import { writesTwice } from "./txn-check.ts";

const KEYS = ["a", "b", "c", "d"];

interface Written {
  readonly puts: Set<string>;
  readonly deletes: Set<string>;
}

/** Returns the keys that a branch writes, or null if it writes a key twice. */
function writtenBy(branch: readonly OpInput[]): Written | null {
  const puts = new Set<string>();
  const deletes = new Set<string>();
  const putAll = (keys: Iterable<string>, others: ReadonlySet<string>): boolean => {
    for (const key of keys) {
      if ((puts.has(key) && !others.has(key)) || deletes.has(key)) return false;
      puts.add(key);
    }
    return true;
  };
  for (const { kind, request } of branch) {
    if (kind !== "deleteRange") continue;
    const [key, end] = [Buffer.from(request.key).toString(), Buffer.from(request.rangeEnd).toString()];
    for (const each of KEYS) if (end === "" ? each === key : each >= key && each < end) deletes.add(each);
  }
  for (const { kind, request } of branch) {
    if (kind !== "txn") continue;
    const success = writtenBy(request.success);
    const failure = writtenBy(request.failure);
    if (success === null || failure === null) return null;
    if (!putAll(success.puts, new Set()) || !putAll(failure.puts, success.puts)) return null;
    for (const key of [...success.deletes, ...failure.deletes]) deletes.add(key);
  }
  for (const { kind, request } of branch) {
    if (kind === "put" && !putAll([Buffer.from(request.key).toString()], new Set())) return null;
  }
  return { puts, deletes };
}

const someKey = fc.constantFrom(...KEYS);
const { branch } = fc.letrec<{ branch: OpInput[]; operation: OpInput }>((tie) => ({
  branch: fc.array(tie("operation"), { maxLength: 4, depthIdentifier: "txn" }),
  operation: fc.oneof(
    { depthIdentifier: "txn", maxDepth: 5 },
    { weight: 2, arbitrary: someKey.map((key) => op(put(key))) },
    { weight: 1, arbitrary: someKey.map((key) => op(deleteRange(key))) },
    {
      weight: 1,
      arbitrary: fc.tuple(someKey, fc.constantFrom(...KEYS, "\0", "e")).map(([key, end]) => op(deleteRange(key, end))),
    },
    {
      weight: 4,
      arbitrary: fc.tuple(tie("branch"), tie("branch")).map(([success, failure]) => op(txn(success, failure))),
    },
  ),
}));

test("the duplicate-key check agrees with etcd's algorithm", async () => {
  const seen = new Map<boolean, number>();
  const property = fc.property(branch, (operations) => {
    const isTwice = writtenBy(operations) === null;
    seen.set(isTwice, (seen.get(isTwice) ?? 0) + 1);
    assert.equal(writesTwice(operations), isTwice);
  });
  await fc.assert(property, sweep({ quick: { numRuns: 2000, seed: 1 }, thorough: { numRuns: 5000 } }));
  assert.ok(Math.min(seen.get(true)!, seen.get(false)!) > 500, "both are tried");
});
