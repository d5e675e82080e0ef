import assert from "node:assert/strict";
import { test } from "node:test";
import { EntrySlabs } from "./entry-slabs.ts";

test("entries of any size do not overlap, and keep no memory of Node's buffer pool allocated", () => {
  const slabs = new EntrySlabs();
  const sizes = Array.from({ length: 200 }, (_, i) => (i * i * 7) % 70_000);
  const pooled = new Set();
  const entries = sizes.map((size, i) => {
    pooled.add(Buffer.allocUnsafe(100).buffer);
    return slabs.allocUnsafe(size).fill(i);
  });
  for (const [i, entry] of entries.entries()) {
    assert.ok(!pooled.has(entry.buffer));
    assert.ok(entry.equals(Buffer.alloc(sizes[i]!, i)));
  }
});
