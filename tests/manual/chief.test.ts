import assert from "node:assert/strict";
import { test } from "node:test";
import { pagesOf, testPages } from "./pages.ts";

test("the README has commands to try", () => {
  assert.equal(pagesOf("chief")[0]!.name, "README.md");
});

testPages("chief");
