import assert from "node:assert/strict";
import { test } from "node:test";
import { commonRevision, type KeyVersion, mergeOf } from "./reconcile.ts";

test("the common revision is the last before the first difference, and unknown if a compaction may hide an earlier one", () => {
  const digests = (text: string): Map<number, number> => new Map([...text].map((each, i) => [i + 2, Number(each)]));
  const common = (member: string, cluster: string, compactRevision = 1): number | null => {
    const lastRevision = 1 + Math.min(member.length, cluster.length);
    return commonRevision(digests(member), digests(cluster), { compactRevision, lastRevision });
  };
  assert.deepEqual([common("1234", "1294"), common("1234", "12"), common("1", "9")], [3, 3, 1]);
  assert.deepEqual([common("1234", "1299", 2), common("1234", "1299", 3), common("12", "1299", 4)], [3, null, null]);
});

test("a write is applied only to a key that the cluster has not changed since the common revision", () => {
  const at = (modRevision: number, value: string): KeyVersion => ({
    modRevision,
    value: Buffer.from(value),
    lease: 0n,
  });
  const [old, lost, later, none] = [at(2, "old"), at(5, "lost"), at(5, "later"), undefined];
  const table = [
    [old, lost, old, "put"],
    [none, lost, none, "put"],
    [old, none, old, "delete"],
    [old, lost, at(9, "lost"), "same"],
    [none, none, later, "same"],
    [old, lost, later, "conflict"],
    [old, lost, none, "conflict"],
    [old, none, later, "conflict"],
    [none, lost, later, "conflict"],
    [lost, at(6, "lost too"), later, "conflict"],
  ] as const;
  for (const [base, member, cluster, merge] of table) assert.equal(mergeOf({ base, member, cluster }, false), merge);
  assert.equal(mergeOf({ base: none, member: lost, cluster: none }, true), "conflict");
});
