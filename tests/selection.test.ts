import assert from "node:assert/strict";
import { existsSync, globSync } from "node:fs";
import { test } from "node:test";
import { CHIEF_LONG_TESTS, MAIN_FEATURES, TIERS, testFiles } from "./selection.ts";

test("every test file of the repository is in one tier", () => {
  const files = globSync("**/*.test.ts", { exclude: ["**/node_modules/**"] });
  assert.deepEqual(testFiles(...TIERS).sort(), files.sort());
});

test("the files that are listed for `npm test` and for CI exist", () => {
  const names = [MAIN_FEATURES, CHIEF_LONG_TESTS].flatMap((list) => Object.values(list).flat());
  assert.deepEqual(
    names.filter((name) => !existsSync(`tests/${name}.test.ts`)),
    [],
  );
});
