import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { invalidTargetReason, SnapshotChecksum, SnapshotFile } from "./snapshot-download.ts";

const directory = mkdtempSync(join(tmpdir(), "snapshot-file-"));
after(() => rmSync(directory, { recursive: true }));

test("a snapshot gets its final name only when it is finished, and never if it is closed early", async () => {
  const path = join(directory, "one.db");
  writeFileSync(path, "the last one");
  writeFileSync(`${path}.part`, "left by a process that was killed, and longer than the snapshot");
  for (const [isFinished, content] of [
    [false, "the last one"],
    [true, "the new one"],
  ] as const) {
    const file = new SnapshotFile(path);
    file.write(Buffer.from("the new one"));
    if (isFinished) await file.finish();
    file.close();
    assert.equal(readFileSync(path, "utf8"), content);
  }
  assert.deepEqual(readdirSync(directory), ["one.db"]);
});

test("of two concurrent saves to one path, the later snapshot is kept intact", async () => {
  const path = join(directory, "one.db");
  const first = new SnapshotFile(path);
  first.write(Buffer.from("first"));
  const second = new SnapshotFile(path);
  second.write(Buffer.from("sec"));
  await assert.rejects(first.finish(), /another snapshot was saved/);
  first.close();
  second.write(Buffer.from("ond"));
  await second.finish();
  second.close();
  assert.equal(readFileSync(path, "utf8"), "second");

  const late = new SnapshotFile(path);
  const next = new SnapshotFile(path);
  await next.finish();
  next.close();
  late.write(Buffer.from("late"));
  await assert.rejects(late.finish(), /another snapshot was saved/);
  late.close();
  assert.equal(readFileSync(path, "utf8"), "");
  assert.deepEqual(readdirSync(directory), ["one.db"]);
});

test("a snapshot may replace a file or create a new one", () => {
  assert.equal(invalidTargetReason(import.meta.filename), null);
  assert.equal(invalidTargetReason(join(import.meta.dirname, "no-such-file")), null);
});

test("a snapshot never replaces a device", () => {
  for (const path of ["/dev/null", "/dev/stdout", "/dev/../dev/new"])
    assert.match(invalidTargetReason(path)!, /is not a regular file/);
});

const PAGES = Buffer.alloc(1024, "page");
const SNAPSHOT = Buffer.concat([PAGES, createHash("sha256").update(PAGES).digest()]);

function problemOf(snapshot: Uint8Array, pieceBytes: number): string | null {
  const checksum = new SnapshotChecksum();
  for (let at = 0; at < snapshot.length; at += pieceBytes) checksum.add(snapshot.subarray(at, at + pieceBytes));
  return checksum.problem();
}

test("an intact snapshot passes the checksum, however it is split into chunks", () => {
  for (const pieceBytes of [1, 31, 33, 1024, 1040, 2000]) assert.equal(problemOf(SNAPSHOT, pieceBytes), null);
});

test("a snapshot with a corrupt byte is rejected", () => {
  const damaged = Buffer.from(SNAPSHOT);
  damaged[700]! ^= 1;
  assert.match(problemOf(damaged, 100)!, /checksum does not match/);
});

test("a truncated snapshot is reported as having no checksum", () => {
  assert.equal(problemOf(SNAPSHOT.subarray(0, 1000), 100), "sha256 checksum not found [bytes: 1000]");
  assert.equal(problemOf(new Uint8Array(0), 1), "sha256 checksum not found [bytes: 0]");
});
