import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeText } from "./text-decoding.ts";

const TEXT = "\ufeffcl\u00e9 \u{1f511}\r\n";

test("UTF-8 and both byte orders of UTF-16 give the same text, and the bytes stay unchanged", () => {
  for (const bytes of [Buffer.from(TEXT), Buffer.from(TEXT, "utf16le"), Buffer.from(TEXT, "utf16le").swap16()]) {
    const before = Buffer.from(bytes);
    assert.equal(decodeText(bytes), TEXT);
    assert.deepEqual(bytes, before);
  }
});

test("an empty file is empty text, and an incomplete character becomes U+FFFD", () => {
  const texts = ["", "ff", "fffe610062", "feffd83d"].map((hex) => decodeText(Buffer.from(hex, "hex")));
  assert.deepEqual(texts, ["", "\ufffd", "\ufeffa\ufffd", "\ufeff\ufffd"]);
});
