import assert from "node:assert/strict";
import { test } from "node:test";
import { oldestNode } from "./oldest-node.ts";
import { found } from "./testing.ts";

test("a built-in that Node 20 lacks is rejected in shipped code only", () => {
  const paths = ["health/src/a.ts", "health/src/a.test.ts", "console/src/a.ts"];
  const files = Object.fromEntries(paths.map((path) => [`packages/${path}`, "Map.groupBy(a, b);"]));
  assert.deepEqual(found(oldestNode, files), [`packages/${paths[0]}:1: Node 20 has no Map.groupBy`]);
});
