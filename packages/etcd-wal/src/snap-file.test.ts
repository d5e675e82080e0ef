import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { index, type Snapshot, term } from "@quorate/raft";
import { EtcdLogDamagedError } from "./format.ts";
import { readSnapFile, writeSnapFile } from "./snap-file.ts";
import { CONF_STATE, contentsOf, DIRECTORY, newDisk, putContents } from "./testing/wal-fixtures.ts";

const SNAPSHOT: Snapshot = {
  data: Buffer.from('{"Root":{}}'),
  metadata: { confState: CONF_STATE, index: index(0x1234), term: term(7) },
};
const PATH = `${DIRECTORY}/0000000000000007-0000000000001234.snap`;

test("a snapshot file is named after its term and index, and is read back as written", () => {
  const disk = newDisk();
  writeSnapFile(disk, DIRECTORY, SNAPSHOT);
  const { data, metadata } = readSnapFile(disk, PATH);
  assert.equal(Buffer.from(data).toString(), '{"Root":{}}');
  assert.deepEqual(metadata, SNAPSHOT.metadata);
  assert.throws(() => readSnapFile(disk, `${PATH}.db`), { code: "ENOENT" });
});

// covers: WA-14
test("a truncated or corrupt snapshot file is rejected", () => {
  const disk = newDisk();
  writeSnapFile(disk, DIRECTORY, SNAPSHOT);
  const whole = contentsOf(disk, PATH);
  for (let at = 0; at < whole.length; at++) {
    for (const bytes of [whole.subarray(0, at), Buffer.from(whole)]) {
      if (bytes.length === whole.length) bytes[at] = bytes[at]! ^ 0x10;
      putContents(disk, PATH, bytes);
      assert.throws(() => readSnapFile(disk, PATH), EtcdLogDamagedError, `at ${at}`);
    }
  }
});

property("a snapshot file with any damage is refused, or says what was written", (round) => {
  const disk = newDisk();
  writeSnapFile(disk, DIRECTORY, SNAPSHOT);
  const good = contentsOf(disk, PATH);
  for (const chance of round.cases(500)) {
    putContents(disk, PATH, chance.mutated(good));
    const read = round.attempt(() => readSnapFile(disk, PATH), EtcdLogDamagedError);
    if (read !== undefined) assert.deepEqual({ ...read, data: Buffer.from(read.data) }, SNAPSHOT);
  }
});
