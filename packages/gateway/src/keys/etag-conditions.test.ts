import assert from "node:assert/strict";
import { test } from "node:test";
import { type EntityTag, entityTagsOf, revisionsOf } from "./etag-conditions.ts";

test("ETag lists are parsed with and without quotes", () => {
  const revisions = (text: string): readonly number[] =>
    revisionsOf(entityTagsOf(text, "If-Match") as readonly EntityTag[], true);
  assert.equal(entityTagsOf(" * ", "If-Match"), "*");
  assert.deepEqual(revisions('"17"'), [17]);
  assert.deepEqual(revisions("17"), [17]);
  assert.deepEqual(revisions('"17" ,"18",19'), [17, 18, 19]);
  assert.deepEqual(revisions('W/"17", "18"'), [18], "a weak tag permits no change");
  assert.deepEqual(revisions('"", "0", "x, y", "99999999999999999999", "017"'), [], "no key has these");
});

test("malformed ETags are rejected", () => {
  const many = Array.from({ length: 65 }, (_, i) => `"${i}"`).join();
  for (const text of ["", "x", '"17', "*, *", '"1" "2"', many]) {
    assert.throws(() => entityTagsOf(text, "If-Match"), { name: "Error", message: /^If-Match / }, text);
  }
});
