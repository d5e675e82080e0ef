import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { FINDINGS } from "../../packages/health/src/finding-table.ts";
import { findingReference, REFERENCE_PATH } from "./finding-reference.ts";

test("the page of findings is current, and has a row for each finding", () => {
  const page = readFileSync(REFERENCE_PATH, "utf8");
  assert.equal(page, findingReference(), "out of date: run npm run docs:findings");
  const listed = [...page.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, kind]) => kind);
  assert.deepEqual(listed, Object.keys(FINDINGS), "each row of the table needs a one-line comment");
});
