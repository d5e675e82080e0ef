import assert from "node:assert/strict";
import { test } from "node:test";
import { UNLIMITED_VOLUME, type VolumeSpace } from "@quorate/platform";
import { type DiskUsage, reportsOf } from "./disk-headroom.ts";

const MIB = 1024 * 1024;
const EMPTY: DiskUsage = {
  databaseBytes: 0,
  unflushedBytes: 0,
  walBytes: 16 * MIB,
  segmentBytes: 16 * MIB,
  reserveFileBytes: 0,
};

function volume(freeMebibytes: number, more: Partial<VolumeSpace> = {}): VolumeSpace {
  return { ...UNLIMITED_VOLUME, totalBytes: 10_240 * MIB, freeBytes: freeMebibytes * MIB, ...more };
}

function roomOf(data: VolumeSpace, usage: Partial<DiskUsage> = {}): number {
  return reportsOf(data, null, { ...EMPTY, ...usage })[0]!.roomBytes / MIB;
}

test("the margin is 64 MiB with the WAL for a small database, and 184 MiB for the largest", () => {
  assert.equal(roomOf(volume(1000), { walBytes: 0 }), 1000 - 64);
  assert.equal(roomOf(volume(1000), { walBytes: 0, databaseBytes: 4096 * MIB }), 1000 - 184);
});

test("the headroom stays the same when the WAL or the reserve file uses free space", () => {
  assert.equal(roomOf(volume(68), { walBytes: 48 * MIB }), roomOf(volume(100)));
  assert.equal(roomOf(volume(92), { reserveFileBytes: 8 * MIB }), roomOf(volume(100)));
});

test("an unlimited volume has headroom, and one without free inodes has none", () => {
  assert.equal(roomOf(UNLIMITED_VOLUME), Number.POSITIVE_INFINITY);
  const states = [15, 16, 32].map((freeInodes) => {
    const { roomBytes, missingBytes, limitedBy } = reportsOf(volume(1000, { freeInodes }), null, EMPTY)[0]!;
    return [roomBytes < 0, missingBytes > 0, limitedBy];
  });
  assert.deepEqual(states, [
    [true, true, "inodes"],
    [false, true, "inodes"],
    [false, false, undefined],
  ]);
});
