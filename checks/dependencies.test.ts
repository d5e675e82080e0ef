import assert from "node:assert/strict";
import { it } from "node:test";
import { dependencies } from "./dependencies.ts";
import { found } from "./testing.ts";

it("a package declares what it imports, and nothing else", () => {
  const manifest = {
    dependencies: { "@quorate/api": "0.1.0", "@quorate/wal": "0.1.0", yaml: "2.9.1" },
    devDependencies: { buf: "1.0.0" },
  };
  const files = {
    "packages/lease/package.json": JSON.stringify(manifest, null, 2),
    "packages/lease/src/a.ts":
      'import { assert } from "@quorate/platform";\nimport type { Reader } from "@quorate/api/wire";\n',
  };
  assert.deepEqual(found(dependencies, files), [
    "packages/lease/src/a.ts:1: declare @quorate/platform in packages/lease/package.json",
    "packages/lease/package.json:4: remove @quorate/wal, which no file in packages/lease/ imports",
    "packages/lease/package.json:5: remove yaml, which no file in packages/lease/ imports",
  ]);
});
