import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeText } from "./text-decoding.ts";

const TEXT = "cl\u00e9 \u{1f511}\r\n";
const MARKED = `\ufeff${TEXT}`;

test("a byte order mark selects the encoding and is dropped, and the bytes stay unchanged", () => {
  const utf16 = Buffer.from(MARKED, "utf16le");
  for (const bytes of [Buffer.from(TEXT), Buffer.from(MARKED), utf16, Buffer.from(utf16).swap16()]) {
    const before = Buffer.from(bytes);
    assert.equal(decodeText(bytes), TEXT);
    assert.deepEqual(bytes, before);
  }
});

test("bytes without a mark are UTF-8, even if they look like UTF-16", () => {
  assert.equal(decodeText(Buffer.from("ab", "utf16le")), "a\0b\0");
});

test("an empty file is empty text, and an incomplete character becomes U+FFFD", () => {
  const texts = ["", "ff", "fffe610062", "feffd83d"].map((hex) => decodeText(Buffer.from(hex, "hex")));
  assert.deepEqual(texts, ["", "\ufffd", "a\ufffd", "\ufffd"]);
});
