import assert from "node:assert/strict";
import { constants, tmpdir } from "node:os";
import { test } from "node:test";
import { promisify } from "node:util";
import { isNoSpace, UNLIMITED_VOLUME } from "@quorate/platform";
import { withQuotaCode } from "./disk.ts";
import { spaceOfCounts, volumeSpace, volumeSpaceInBackground } from "./volume-space.ts";

/** As virtiofs reports, with a `bsize` that is not the unit. */
const COUNTS = {
  type: 0x65735546,
  bsize: 1_048_576,
  frsize: 10,
  blocks: 1000,
  bfree: 150,
  bavail: 100,
  files: 50,
  ffree: 20,
};

test("only root may use reserved blocks, and zero blocks or inodes mean no limit", () => {
  const expected = { device: 0, totalBytes: 10_000, freeBytes: 1000, writableBytes: 1000, freeInodes: 20 };
  assert.deepEqual(spaceOfCounts(COUNTS, false), expected);
  assert.deepEqual(spaceOfCounts(COUNTS, true), { ...expected, writableBytes: 1500 });
  assert.deepEqual(spaceOfCounts({ ...COUNTS, blocks: 0, bavail: 0 }, false), UNLIMITED_VOLUME);
  assert.equal(spaceOfCounts({ ...COUNTS, files: 0, ffree: 0 }, false).freeInodes, Number.POSITIVE_INFINITY);
});

test("on Btrfs root can write no more than others", () => {
  assert.equal(spaceOfCounts({ ...COUNTS, type: 0x9123683e, bavail: 0 }, true).writableBytes, 0);
});

test("both ways of measuring see the same volume, and a directory that is gone is an error", async () => {
  const { device, totalBytes } = (await promisify(volumeSpaceInBackground)(tmpdir()))!;
  assert.deepEqual([device, totalBytes], [volumeSpace(tmpdir()).device, volumeSpace(tmpdir()).totalBytes]);
  await assert.rejects(promisify(volumeSpaceInBackground)("/no/such/directory"), { code: "ENOENT" });
});

test("a used-up disk quota, for which Node has no name, counts as a lack of space", () => {
  const errno = -constants.errno.EDQUOT;
  const error = Object.assign(new Error("UNKNOWN: unknown error, write"), { errno, code: "UNKNOWN", syscall: "write" });
  assert.deepEqual([isNoSpace(withQuotaCode(error)), error.message], [true, "EDQUOT: disk quota exceeded, write"]);
});
