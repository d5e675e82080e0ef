import assert from "node:assert/strict";
import { test } from "node:test";
import { lineWidth, wrapped } from "./terminal-text.ts";

test("text is broken at spaces, with its own indent for the first line", () => {
  assert.deepEqual(wrapped("one two three four", 11, "> ", "  "), ["> one two", "  three", "  four"]);
  assert.deepEqual(wrapped("", 11, "> "), []);
});

test("a long word and a quoted command stay whole", () => {
  assert.deepEqual(wrapped('see /a/long/path or "quorate cluster rescue". Then', 10), [
    "see",
    "/a/long/path",
    "or",
    '"quorate cluster rescue".',
    "Then",
  ]);
});

test("text cannot begin a line or control the terminal", () => {
  assert.deepEqual(wrapped("a\nb \x1b[2J", 30), ["a\\nb \\x1b[2J"]);
});

test("a line has at most 100 columns, also on a terminal of unknown size", () => {
  assert.deepEqual([200, 80, 5, 0, undefined].map(lineWidth), [100, 80, 30, 100, 100]);
});
