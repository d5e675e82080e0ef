import assert from "node:assert/strict";
import { test } from "node:test";
import { Range, toBuffer } from "./range.ts";

test("a range is made from a key, a prefix, or two bounds", () => {
  assert.deepEqual(Range.from("a"), new Range("a", ""));
  assert.deepEqual(Range.from({ prefix: "a/" }), new Range("a/", "a0"));
  assert.deepEqual(Range.from({ start: "a", end: "b" }), new Range("a", "b"));
  assert.deepEqual(Range.prefix(""), new Range("\0", "\0"));
  assert.deepEqual(Range.prefix(Buffer.from([1, 255])), new Range(Buffer.from([1, 255]), Buffer.from([2])));
});

test("a range includes its start but not its end, and may have no end", () => {
  const range = new Range("b", "d");
  assert.deepEqual(
    ["a", "b", "c", "d"].map((key) => range.includes(key)),
    [false, true, true, false],
  );
  assert.deepEqual(
    ["a", "b", "z"].map((key) => new Range("b", "\0").includes(key)),
    [false, true, true],
  );
  assert.deepEqual(
    ["b", "ba"].map((key) => new Range("b").includes(key)),
    [true, false],
  );
});

test("compare orders ranges and detects overlap", () => {
  assert.equal(new Range("a", "b").compare(new Range("b", "c")), -1);
  assert.equal(new Range("b", "c").compare(new Range("a", "b")), 1);
  assert.equal(new Range("a", "c").compare(new Range("b", "d")), 0);
  assert.equal(new Range("a", "\0").compare(new Range("x")), 0);
  assert.equal(new Range("a").compare(new Range("b")), -1);
});

test("bytes, strings and numbers can be stored, and other values are not silently stringified", () => {
  assert.deepEqual([toBuffer("é"), toBuffer(1.5), toBuffer(new Uint8Array([7]))].map(String), ["é", "1.5", "\x07"]);
  for (const input of [undefined, null, true, {}, 5n]) assert.throws(() => toBuffer(input as never), TypeError);
});
