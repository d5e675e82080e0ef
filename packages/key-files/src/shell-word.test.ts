import assert from "node:assert/strict";
import { test } from "node:test";
import { shellWordOf } from "./shell-word.ts";

function wordOf(content: string | Uint8Array): string {
  const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
  return shellWordOf(bytes, (text) => `<${text}>`);
}

test("printable text is quoted as text", () => {
  for (const text of ["app/", "it's a\\b ", "ключ/"]) assert.equal(wordOf(text), `<${text}>`);
});

test("one invalid byte or unprintable character makes every byte an escape", () => {
  assert.equal(wordOf(Uint8Array.of(0x27, 0xff)), "$'\\x27\\xff'");
  assert.equal(wordOf("\ta"), "$'\\x09\\x61'");
  assert.equal(wordOf("\u00a0"), "$'\\xc2\\xa0'");
  assert.equal(wordOf("\u202e"), "$'\\xe2\\x80\\xae'");
  assert.equal(wordOf("\ufeffa"), "$'\\xef\\xbb\\xbf\\x61'");
});
