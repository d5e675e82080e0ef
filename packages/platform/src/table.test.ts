import assert from "node:assert/strict";
import { test } from "node:test";
import { columnWidths, tableLines } from "./table.ts";

const ROWS = [
  ["a", "bbbb", ""],
  ["ccc", "d", "e"],
];

test("each column is as wide as its longest cell, and no line ends in a space", () => {
  assert.deepEqual(tableLines(ROWS), ["a    bbbb", "ccc  d     e"]);
  assert.deepEqual(columnWidths(ROWS, [5, 1]), [5, 4, 1]);
});

test("cells are aligned by their column, within a frame", () => {
  const align = (column: number) => (["right", "center", "left"] as const)[column]!;
  assert.deepEqual(tableLines(ROWS, { align, gap: "|", left: "[", right: "]" }), ["[  a|bbbb| ]", "[ccc| d  |e]"]);
});

test("a cell that is longer than its given width shifts only its own row", () => {
  assert.deepEqual(tableLines(ROWS, { widths: [2] }), ["a   bbbb", "ccc  d  e"]);
});

test("a table may have more rows than a call can have arguments", () => {
  assert.equal(tableLines(Array.from({ length: 200_000 }, () => ["a", "b"])).length, 200_000);
});
