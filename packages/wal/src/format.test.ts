import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { CORRUPT, classify, mix, PAYLOAD_BYTES, SECTOR_BYTES, sectorsFor, spread, UNWRITTEN } from "./format.ts";

const SALT = 0x1234_5678;

function stamped(sequence: number, startSector: number, length = 1300): Buffer {
  const count = sectorsFor(length);
  const buffer = Buffer.alloc(count * SECTOR_BYTES);
  for (let i = 0; i < length; i++) buffer[i] = (i * 7) & 0xff;
  spread(buffer, length, count, SALT, sequence, startSector);
  return buffer;
}

test("splitting a batch into sectors keeps every byte in order, and zeroes the rest of the last sector", () => {
  for (const length of [1, 499, 500, 501, 1000, 1300, 5000, 5001]) {
    const buffer = stamped(3, 8, length);
    for (let i = 0; i < sectorsFor(length) * PAYLOAD_BYTES; i++) {
      const at = Math.floor(i / PAYLOAD_BYTES) * SECTOR_BYTES + (i % PAYLOAD_BYTES);
      assert.equal(buffer[at], i < length ? (i * 7) & 0xff : 0);
    }
  }
});

test("a sector's stamp identifies its batch within the segment", () => {
  const buffer = stamped(3, 8);
  for (let i = 0; i < 3; i++) assert.equal(classify(buffer, i * SECTOR_BYTES, SALT, 3, 8 + i), 8);
});

test("a sector counts as unwritten for a later segment in the same file, and as corrupt for an earlier one", () => {
  const buffer = stamped(3, 8);
  assert.equal(classify(buffer, 0, SALT, 4, 8), UNWRITTEN);
  assert.equal(classify(buffer, 0, SALT, 4_000_000_000, 8), UNWRITTEN);
  assert.equal(classify(buffer, 0, SALT, 2, 8), CORRUPT);
  assert.equal(classify(Buffer.alloc(SECTOR_BYTES), 0, SALT, 3, 8), UNWRITTEN);
});

test("a sector at the wrong offset or from another WAL is corrupt", () => {
  const buffer = stamped(3, 8);
  assert.equal(classify(buffer, 0, SALT, 3, 9), CORRUPT);
  assert.equal(classify(buffer, 0, SALT + 1, 3, 8), CORRUPT);
});

test("no change of a single bit of a stamp makes it another valid stamp", () => {
  for (const sequence of [1, 2, 300, 0xffff_ffff]) {
    const buffer = stamped(sequence, 8);
    for (let bit = 0; bit < 96; bit++) {
      const at = PAYLOAD_BYTES + (bit >> 3);
      buffer[at]! ^= 1 << (bit & 7);
      assert.equal(classify(buffer, 0, SALT, sequence, 8), CORRUPT, `sequence ${sequence} bit ${bit}`);
      buffer[at]! ^= 1 << (bit & 7);
    }
  }
});

test("the hash changes whenever exactly one input changes", () => {
  const random = new SeededRandom(5);
  for (let i = 0; i < 20_000; i++) {
    const numbers = [0, 0, 0, 0].map(() => random.below(2 ** 32)) as [number, number, number, number];
    const changed: [number, number, number, number] = [...numbers];
    const which = random.below(4);
    changed[which] = (changed[which]! ^ (1 + random.below(2 ** 32 - 1))) >>> 0;
    assert.notEqual(mix(...numbers), mix(...changed));
  }
});
