import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "@quorate/crc32c";
import { statusOfSnapshot } from "./snapshot-status.ts";
import { fileOf, minimal, record, revisionKey, sourceOf, tombstone } from "./testing/snapshot-suite.ts";

const latin = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

test("the status has the last revision, the live keys, and the hash of all buckets and pairs in order", () => {
  const put = { [revisionKey(2)]: latin(record(2)), [revisionKey(3)]: latin(record(3)) };
  const cases = [
    [put, 3, 1],
    [{ ...put, [`${revisionKey(4)}t`]: latin(tombstone()) }, 4, 0],
    // etcd counts the empty record that bumps the revision after a restore as a key.
    [{ ...put, [revisionKey(9)]: "" }, 9, 2],
  ] as const;
  for (const [key, revision, totalKeys] of cases) {
    const file = fileOf({ key, meta: { storageVersion: "3.7.0" } });
    const hash = crc32c(Buffer.from(`key${Object.entries(key).flat().join("")}metastorageVersion3.7.0`, "latin1"));
    const status = { hash, revision, totalKeys, sizeBytes: file.length, storageVersion: "3.7.0" };
    assert.deepEqual(statusOfSnapshot(sourceOf(file)), status);
  }
});

test("a file from etcd before 3.6 has no storage version", () => {
  assert.equal(statusOfSnapshot(sourceOf(fileOf(minimal()))).storageVersion, "");
});

test("a record whose key is not a revision is rejected", () => {
  const file = fileOf({ ...minimal(), key: { foo: latin(record(2)) } });
  assert.throws(() => statusOfSnapshot(sourceOf(file)), { kind: "SnapshotKey", message: /0x666f6f/ });
});
