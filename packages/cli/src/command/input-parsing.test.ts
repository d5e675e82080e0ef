import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, lastArguments, wordsOf } from "./input-parsing.ts";

test("arguments that are not valid UTF-8 keep their bytes", () => {
  const line = Buffer.concat([
    Buffer.from("node\0main.js\0put\0"),
    Buffer.from([0xff, 0x61, 0x80, 0]),
    Buffer.from("鍵😀\0\0"),
  ]);
  const [put, key, value, empty] = lastArguments(line, 4);
  assert.deepEqual([put, value, empty], ["put", "鍵😀", ""]);
  assert.deepEqual([...bytesOf(key!)], [0xff, 0x61, 0x80]);
  assert.deepEqual(bytesOf(value!), Buffer.from("鍵😀"));
});

test("whitespace separates words, except inside quotes", () => {
  assert.deepEqual(wordsOf(`put  key 'a "b" c'\t"d 'e'"`), ["put", "key", `a "b" c`, "d 'e'"]);
  assert.deepEqual(wordsOf(`put a"b c'd`), ["put", `a"b`, "c'd"]);
  assert.deepEqual(wordsOf(" \t"), []);
});

test("double quotes support Go's escape sequences, and each character represents one byte", () => {
  assert.deepEqual(wordsOf(String.raw`"\x00\377\n\"\\" "\u00e9"`), [`\x00\xff\n"\\`, "\xc3\xa9"]);
  for (const wrong of [String.raw`"\q"`, String.raw`"\x1"`, String.raw`"\ud800"`, String.raw`"\400"`]) {
    assert.throws(() => wordsOf(wrong), /^Error: invalid syntax$/, wrong);
  }
});
