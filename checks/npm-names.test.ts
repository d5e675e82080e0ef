import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { npmNames } from "./npm-names.ts";
import { found } from "./testing.ts";

describe("the npm names that are not ours", () => {
  it("may not be given to a package manager", () => {
    for (const text of [
      "Run `npx quorate serve`.",
      "npx --no -- quorate",
      "npx --package=quorate@latest etcdctl",
      "npm install -g quorate",
      "npm i etcd3 @quorate/client@^1.1.0",
      "yarn global add quorate",
      "pnpm dlx quorate",
      'run("bun", ["add", "--exact", "quorate"])',
      "npm install store@npm:quorate",
      'import "npm:@quorate/client";',
      "https://www.npmjs.com/package/quorate",
    ]) {
      assert.notDeepEqual(found(npmNames, { "docs/a.md": text }), [], text);
    }
  });

  it("may be an alias, a file, a script or a directory", () => {
    for (const text of [
      "npm install quorate@npm:NAME @quorate/client@npm:OTHER",
      "yarn add quorate@file:./a.tgz",
      "npm install -g ./quorate-*.tgz ../quorate/quorate-client-1.1.0.tgz quorate-1.1.0.tgz",
      "npm run quorate -- version",
      "npx node dist/quorate.js",
      "`npm install` makes quorate",
      '{ "bin": { "quorate": "dist/quorate.js" }, "dependencies": { "quorate": "npm:NAME@1" } }',
    ]) {
      assert.deepEqual(found(npmNames, { "docs/a.md": text }), [], text);
    }
  });

  it("are dependencies only of workspaces, at the version that npm links", () => {
    const api = { "packages/api/package.json": '{ "name": "@quorate/api", "version": "1.1.0" }' };
    const on = (version: string): string => `{ "peerDependencies": { "@quorate/api": "${version}" } }`;
    assert.deepEqual(found(npmNames, { ...api, "packages/b/package.json": on("1.1.0") }), []);
    assert.equal(found(npmNames, { ...api, "packages/b/package.json": on("1.0.0") }).length, 1);
    assert.deepEqual(found(npmNames, { ...api, "examples/b/package.json": on("1.1.0") }), [
      "examples/b/package.json:1: npm would fetch @quorate/api, which is no workspace of this version",
    ]);
  });
});
