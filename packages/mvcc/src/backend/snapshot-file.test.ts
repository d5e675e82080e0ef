import assert from "node:assert/strict";
import { test } from "node:test";
import { property, sweep } from "@quorate/platform/testing";
import { readDatabase } from "./snapshot-file.ts";
import { SnapshotCorruptError } from "./storage.ts";
import { MemoryImage } from "./testing/memory-storage.ts";
import { fileOf, minimal, named, record, revisionKey, sourceOf, tombstone } from "./testing/snapshot-suite.ts";

// covers: WA-14

/** Returns corrupt database files, keyed by their defect, each with the expected error message. */
function corruptFiles(): Record<string, readonly [bytes: Buffer, text: RegExp]> {
  const good = fileOf(minimal());
  const { key, meta } = minimal();
  const withRecord = (name: string, value: string): Buffer => fileOf({ meta: meta!, key: { ...key, [name]: value } });
  const withMeta = (name: string, value: string): Buffer => fileOf({ key: key!, meta: { ...meta, [name]: value } });
  const latin = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
  const three = revisionKey(3);
  return {
    nothing: [Buffer.alloc(0), /page 0, offset 0/],
    "no bbolt file": [Buffer.alloc(8192, 1), /neither meta page is intact/],
    "a truncated file": [good.subarray(0, good.length - 100), /the file ends here/],
    "an unknown bucket": [fileOf({ ...minimal(), other: {} }), /bucket "other".*no such bucket/],
    "no records": [fileOf({ meta: meta! }), /bucket key.*missing/],
    "no meta": [fileOf({ key: key! }), /bucket meta.*missing/],
    "a key that is not a revision": [withRecord("foo", latin(record(3))), /bucket key, key 0x666f6f.*not a revision/],
    "a key without its separator": [withRecord(three.replace("_", "-"), latin(record(3))), /not a revision/],
    "a key with an unknown suffix": [withRecord(`${three}u`, latin(record(3))), /not a revision/],
    "revision 0": [withRecord(revisionKey(0), latin(record(0))), /out of range/],
    "a revision beyond 2^53": [withRecord(`\x7f${three.slice(1)}`, latin(record(3))), /out of range/],
    "two records of a revision": [
      withRecord(`${revisionKey(2)}t`, latin(tombstone())),
      /second record of one revision/,
    ],
    "a record that is not a KeyValue": [withRecord(three, "\xff"), /not a KeyValue/],
    "a record without a key": [withRecord(three, "\x20\x01"), /not a KeyValue/],
    "a record of another revision": [withRecord(three, latin(record(4))), /has mod_revision 4/],
    "a record with a future create revision": [withRecord(three, latin(record(3, "v", 4))), /created at revision 4/],
    "a record with create revision 0": [withRecord(three, latin(record(3, "v", 0))), /created at revision 0/],
    "a record without version": [withRecord(three, latin(record(3, "v", 3, 0))), /version 0/],
    "an empty tombstone": [withRecord(`${three}t`, ""), /without contents/],
    "an index of another size": [withMeta("consistent_index", "1"), /key 0x636f.*not an 8-byte number/],
    "a term beyond 2^53": [withMeta("term", "\x7f1234567"), /not an 8-byte number/],
    "a compaction that is not a revision": [withMeta("scheduledCompactRev", "1"), /not a revision/],
    "a compaction beyond 2^53": [withMeta("finishedCompactRev", `\x7f${three.slice(1)}`), /not a revision/],
    "a key too long": [fileOf({ ...minimal(), lease: { ["k".repeat(1025)]: "" } }), /1025 bytes, allowed are 1024/],
    "a user whose record has a different name": [
      fileOf({ ...minimal(), authUsers: { ["k".repeat(1025)]: named("k".repeat(1026)) } }),
      /bucket authUsers.*the record has a different name/,
    ],
    "a long name without a record": [
      fileOf({ ...minimal(), authRoles: { ["k".repeat(1025)]: "\xff" } }),
      /bucket authRoles.*the record is corrupt/,
    ],
    "a hashed name that does not match its record": [
      fileOf({ ...minimal(), authUsers: { ["\xff".repeat(33)]: "" } }),
      /bucket authUsers.*a different name/,
    ],
    "a meta key too long": [withMeta("k".repeat(1025), ""), /1025 bytes, allowed are 1024/],
  };
}

for (const [problem, [bytes, text]] of Object.entries(corruptFiles())) {
  test(`an invalid database is rejected: ${problem}`, () => {
    assert.throws(
      () => readDatabase("/the/file", sourceOf(bytes), new MemoryImage()),
      (error) => {
        assert.ok(error instanceof SnapshotCorruptError, String(error));
        assert.equal(error.path, "/the/file");
        assert.match(error.message, text);
        return true;
      },
    );
  });
}

test("a file with one altered byte is either rejected or yields ascending records", () => {
  const { key, ...others } = minimal();
  const records = Object.fromEntries(
    Array.from({ length: 40 }, (_, i) => [revisionKey(i + 3), Buffer.from(record(i + 3)).toString("latin1")]),
  );
  const whole = fileOf({ ...others, key: { ...key, ...records } });
  let rejections = 0;
  const stride = sweep({ quick: 7, thorough: 1 });
  for (let at = 0; at < whole.length; at += stride) {
    const bytes = Buffer.from(whole);
    bytes[at]! ^= [0x01, 0x80, 0xff, 0x10][at % 4]!;
    const image = new MemoryImage();
    try {
      readDatabase("/the/file", sourceOf(bytes), image);
    } catch (error) {
      if (!(error instanceof SnapshotCorruptError)) throw new Error(`byte ${at}`, { cause: error });
      rejections++;
    }
    for (let i = 1; i < image.records.length; i++) assert.ok(image.records[i - 1]!.main < image.records[i]!.main);
  }
  assert.ok(rejections * stride > 1000, `${rejections} rejections`);
});

test("errors thrown by the target or the source propagate unchanged", () => {
  const cause = new Error("mine");
  const rejecting = {
    addRecord: () => {
      throw cause;
    },
    addRow: () => {},
  };
  const isCause = (error: unknown): boolean => error === cause;
  assert.throws(() => readDatabase("/the/file", sourceOf(fileOf(minimal())), rejecting), isCause);
});

property("a database with any corruption is either rejected or yields ascending records", (round) => {
  const { key, ...others } = minimal();
  const records = Object.fromEntries(
    [3, 4, 5].map((main) => [revisionKey(main), Buffer.from(record(main)).toString("latin1")]),
  );
  const good = fileOf({ ...others, key: { ...key, ...records }, authUsers: { root: named("root") } });
  for (const chance of round.cases(400)) {
    const image = new MemoryImage();
    round.attempt(() => readDatabase("/the/file", sourceOf(chance.overwritten(good)), image), SnapshotCorruptError);
    for (let i = 1; i < image.records.length; i++) {
      const [earlier, later] = [image.records[i - 1]!, image.records[i]!];
      assert.ok((later.main - earlier.main || later.sub - earlier.sub) > 0);
    }
  }
});
