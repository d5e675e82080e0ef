import assert from "node:assert/strict";
import { test } from "node:test";
import { TableChanges } from "./table-changes.ts";

const bytes = (text: string): Buffer => Buffer.from(text);

test("each key of each table keeps its latest change, which alone is counted", () => {
  const older = new TableChanges();
  older.put("lease", bytes("a"), bytes("first"));
  older.put("lease", bytes("b"), null);
  older.put("alarm", bytes("a"), bytes(""));

  const newer = new TableChanges();
  newer.put("lease", bytes("a"), null);
  newer.put("lease", bytes("b"), bytes("second"));
  older.addAll(newer);
  newer.clear();

  assert.deepEqual(
    [...older],
    [
      { table: "lease", key: bytes("a"), value: null },
      { table: "lease", key: bytes("b"), value: bytes("second") },
      { table: "alarm", key: bytes("a"), value: bytes("") },
    ],
  );
  assert.deepEqual([older.count, older.sizeBytes], [3, 9]);
  assert.deepEqual([newer.count, newer.sizeBytes, [...newer]], [0, 0, []]);
});

test("keys and values are copied, with every possible byte", () => {
  const allBytes = () => Buffer.from(Array.from({ length: 256 }, (_, i) => i));
  const borrowed = allBytes();
  const changes = new TableChanges();
  changes.put("lease", borrowed.subarray(1), borrowed);
  borrowed.fill(0);

  assert.deepEqual([...changes], [{ table: "lease", key: allBytes().subarray(1), value: allBytes() }]);
});
