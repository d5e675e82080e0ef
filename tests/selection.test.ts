import assert from "node:assert/strict";
import { existsSync, globSync } from "node:fs";
import { test } from "node:test";
import { MAIN_FEATURES, testFiles } from "./selection.ts";

test("every test file of the repository is run by `npm test`, among the rest, on the platforms or with the site, and none twice", () => {
  const files = globSync("**/*.test.ts", { exclude: ["**/node_modules/**"] });
  assert.deepEqual((["main", "rest", "platforms", "site"] as const).flatMap(testFiles).sort(), files.sort());
});

test("the files that stand for the main features exist", () => {
  const missing = Object.values(MAIN_FEATURES).flatMap((names) =>
    names.filter((name) => !existsSync(`tests/${name}.test.ts`)),
  );
  assert.deepEqual(missing, []);
});
