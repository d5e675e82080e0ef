import assert from "node:assert/strict";
import { test } from "node:test";
import { nodePlatform, scriptNameOf } from "./node-platform.ts";

test("a program is named after its script, and after its project if the script's name is generic", () => {
  const paths = ["/srv/jobs/report.js", "/srv/billing/dist/index.js", "C:\\shop\\main.mjs", "/app.js", undefined];
  assert.deepEqual(paths.map(scriptNameOf), ["report.js", "billing/index.js", "shop/main.mjs", "app.js", "node"]);
});

test("a name that is invalid in a header is sanitized", () => {
  assert.equal(nodePlatform(undefined, " zähler\n ").program, "z?hler?");
  assert.equal(nodePlatform(undefined, "x".repeat(10_000)).program!.length, 80);
});
