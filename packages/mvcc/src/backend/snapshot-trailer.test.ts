import assert from "node:assert/strict";
import { test } from "node:test";
import type { BboltSink, BboltSource } from "@quorate/bbolt";
import * as fc from "fast-check";
import { decodeRow, MetadataRowWriter, rowOf } from "./revision-metadata-row.ts";
import { readDatabase, writeDatabase } from "./snapshot-file.ts";
import {
  encodeMetadataRows,
  metadataLookup,
  readTrailerSection,
  visitMetadataRows,
  writeTrailerSection,
} from "./snapshot-trailer.ts";
import { SnapshotCorruptError } from "./storage.ts";

class MemoryFile implements BboltSink, BboltSource {
  bytes: Buffer = Buffer.alloc(0);

  write(from: Uint8Array, start: number, end: number, position: number): void {
    this.bytes = Buffer.concat([this.bytes], Math.max(this.bytes.length, position + end - start));
    this.bytes.set(from.subarray(start, end), position);
  }

  read(into: Uint8Array, length: number, position: number): number {
    return this.bytes.subarray(position, position + length).copy(into);
  }

  sizeBytes(): number {
    return this.bytes.length;
  }
}

/** Returns a database without a trailer, whose only row has this value. */
function database(value: Uint8Array = Buffer.from("value")): MemoryFile {
  const file = new MemoryFile();
  const scan = (table: string, visit: (key: Uint8Array, value: Uint8Array) => void): void => {
    if (table === "cluster") visit(Buffer.from("key"), value);
  };
  writeDatabase({ scan, scanRecords: () => {} }, file, () => {});
  return file;
}

const ROWS = encodeMetadataRows((visit) => {
  for (const revision of [2, 9]) {
    const writer = new MetadataRowWriter();
    writer.add(revision, 1000 * revision, `user${revision}`, "10.0.0.1", "put");
    visit(Buffer.from([0, 0, 0, 0, 0, 0, 0, revision]), writer.row().value);
  }
});

test("a restore reads the revision metadata in the trailer, and nothing of the CA", () => {
  const file = database();
  const ca = Buffer.alloc(5000, "ca");
  writeTrailerSection(file, writeTrailerSection(file, file.sizeBytes(), "ca", ca), "stamps", ROWS);
  assert.equal(file.sizeBytes() % 4096, 0);
  const users: string[] = [];
  readDatabase("f", file, {
    addRecord: () => {},
    addRow(table, key, value) {
      assert.ok(!Buffer.from(value).includes("cacaca"));
      if (table === "stamps") users.push(decodeRow(rowOf(key[7]!, value))[0]!.user);
    },
  });
  assert.deepEqual(users, ["user2", "user9"]);
  assert.deepEqual(readTrailerSection("f", file, "ca"), ca);
});

test("a revision's metadata is found across rows", () => {
  const lookUp = metadataLookup("f", ROWS);
  assert.deepEqual(
    [1, 2, 2, 5, 9, 10].map((revision) => lookUp(revision)?.user ?? ""),
    ["", "user2", "user2", "", "user9", ""],
  );
});

test("a stored value cannot imitate a trailer", () => {
  const forged = new MemoryFile();
  writeTrailerSection(forged, 0, "ca", Buffer.from("forged"));
  assert.equal(readTrailerSection("f", database(forged.bytes), "ca"), null);
});

test("a truncated section is corruption", () => {
  const file = database();
  writeTrailerSection(file, file.sizeBytes(), "stamps", ROWS);
  file.bytes = file.bytes.subarray(0, -1);
  assert.throws(() => readTrailerSection("f", file, "stamps"), SnapshotCorruptError);
});

test("modified revision metadata is rejected as corrupt, or is still decodable", async () => {
  const check = (at: number, byte: number, cutBytes: number): void => {
    const payload = Buffer.from(ROWS)
      .fill(byte, at, at + 1)
      .subarray(0, ROWS.length - cutBytes);
    try {
      visitMetadataRows("f", payload, (_key, value) => decodeRow(rowOf(1, value)));
    } catch (error) {
      assert.ok(error instanceof SnapshotCorruptError, error as Error);
    }
  };
  await fc.assert(
    fc.property(fc.nat(ROWS.length - 1), fc.nat(255), fc.oneof(fc.constant(0), fc.nat(ROWS.length)), check),
    {
      seed: 1,
      numRuns: 2000,
    },
  );
});
