import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c, crc32cShift } from "./index.ts";

test("crc32c matches the vectors of RFC 3720 appendix B.4", () => {
  assert.equal(crc32c(new Uint8Array(32)), 0x8a9136aa);
  assert.equal(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  assert.equal(crc32c(Uint8Array.from({ length: 32 }, (_, i) => i)), 0x46dd794e);
  assert.equal(crc32c(Buffer.from("123456789")), 0xe3069283);
});

test("crc32c continued over any split equals crc32c of the whole", () => {
  const bytes = Uint8Array.from({ length: 61 }, (_, i) => (i * 37) & 255);
  for (let cut = 0; cut <= bytes.length; cut++) {
    assert.equal(crc32c(bytes, crc32c(bytes, 0, 0, cut), cut), crc32c(bytes));
  }
});

test("the combined checksums of two parts equal crc32c of the whole, whatever the second part's length", () => {
  const bytes = Buffer.alloc(0x101_0200, "a text whose length is a prime.");
  for (const cut of [0, 1, 17]) {
    for (const length of [0, 1, 63, 64, 255, 256, 257, 12_345, 0x1_0000, 0x2_0103, 0x101_0101]) {
      const [first, second] = [crc32c(bytes, 0, 0, cut), crc32c(bytes, 0, cut, cut + length)];
      assert.equal((crc32cShift(first, length) ^ second) >>> 0, crc32c(bytes, 0, 0, cut + length), `${cut}, ${length}`);
    }
  }
});

test("a long range of an array has the checksum of its bytes one by one, also from a signed start value", () => {
  const bytes = Uint8Array.from({ length: 400 }, (_, i) => (i * 37) & 255).subarray(3);
  let expected = -2;
  for (let end = 6; end <= bytes.length; end++) {
    expected = crc32c(bytes, expected, end - 1, end);
    assert.equal(crc32c(bytes, -2, 5, end), expected, `${end}`);
  }
});
