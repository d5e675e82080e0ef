import assert from "node:assert/strict";
import { test } from "node:test";
import { getSystemErrorName } from "node:util";
import { crc32 } from "node:zlib";
import { findFlippedBit, flipBit, isLostBytesError } from "./corruption.ts";

const MESSAGE_BYTES = 40;

function flipped(...bits: number[]): number {
  const bytes = Buffer.alloc(MESSAGE_BYTES + 4, "a message");
  bytes.writeUInt32LE(crc32(bytes.subarray(0, MESSAGE_BYTES), 77), MESSAGE_BYTES);
  for (const bit of bits) flipBit(bytes, bit);
  return findFlippedBit(crc32(bytes.subarray(0, MESSAGE_BYTES), 77) ^ bytes.readUInt32LE(MESSAGE_BYTES), MESSAGE_BYTES);
}

test("each flipped bit of a message or its checksum is located, and two flips are not mistaken for one", () => {
  assert.equal(flipped(), -1);
  for (let bit = 0; bit < (MESSAGE_BYTES + 4) * 8; bit++) {
    assert.equal(flipped(bit), bit);
    for (let other = 0; other < bit; other += 7) assert.equal(flipped(bit, other), -1);
  }
});

test("the codes that Node gives to EIO, EBADMSG and EUCLEAN mean lost data, and that of EACCES does not", () => {
  const isLost = (errno: number): boolean => isLostBytesError({ code: getSystemErrorName(-errno) });
  assert.deepEqual([5, 74, 117, 13].map(isLost), [true, true, true, false]);
});
