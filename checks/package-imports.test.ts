import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { packageImports } from "./package-imports.ts";
import { found } from "./testing.ts";

function advices(path: string, text: string): string[] {
  return found(packageImports, { [path]: text }).map((line) => line.replace(/:[^:]*$/, ""));
}

describe("the table of allowed imports", () => {
  it("lets a package import only what its row lists", () => {
    const text = 'import type {\n  Log,\n} from "@quorate/platform";\nexport * from "@quorate/host/offline-tools";\n';
    const path = "packages/raft/src/a.ts";
    assert.deepEqual(advices(path, text), [`${path}:4: raft must not import @quorate/host/offline-tools`]);
  });

  it("can allow a single export of a module", () => {
    const path = "packages/membership/src/a.ts";
    assert.deepEqual(advices(path, 'import { createHash } from "node:crypto";'), []);
    assert.deepEqual(advices(path, 'import { createHash, randomBytes } from "node:crypto";'), [
      `${path}:1: membership must not import node:crypto`,
    ]);
    assert.deepEqual(advices(path, 'const fs = await import("node:fs");'), [
      `${path}:1: membership must not import node:fs`,
    ]);
  });

  it("treats a computed specifier as an import of any module", () => {
    const path = "packages/member/src/a.ts";
    for (const text of ["import(`node:fs`);", "import(name);"]) assert.equal(advices(path, text).length, 1, text);
    assert.deepEqual(advices("packages/server/src/a.ts", "import(name);"), []);
  });

  it("supports rows for part of a package, and ignores tests", () => {
    const text = 'import { Worker } from "node:worker_threads";';
    assert.deepEqual(advices("packages/client/src/machine/clock.ts", text), []);
    assert.deepEqual(advices("packages/mvcc/src/backend/storage.test.ts", text), []);
    assert.equal(advices("packages/mvcc/src/backend/storage.ts", text).length, 1);
  });

  it("forbids test helpers in production code, but not in the simulator", () => {
    const text = 'import { SimulatedMachine } from "@quorate/member/testing";\nimport "./testing/a.ts";';
    assert.equal(advices("packages/member/src/a.ts", text).length, 2);
    assert.deepEqual(advices("packages/sim/src/a.ts", text.split("\n")[0]!), []);
  });

  it("requires other packages to be imported by package name", () => {
    const path = "packages/platform/src/a.ts";
    assert.deepEqual(advices(path, 'import { Timers } from "./clock.ts";\nimport "../src/clock.ts";'), []);
    assert.deepEqual(advices(path, 'import manifest from "../../../package.json" with { type: "json" };'), []);
    assert.deepEqual(advices(path, 'import { Lessor } from "../../lease/src/lessor.ts";'), [
      `${path}:1: platform must not import ../../lease/src/lessor.ts`,
    ]);
  });

  it("allows no imports in a package without a row", () => {
    assert.equal(advices("packages/unlisted/src/a.ts", 'import "@quorate/platform";').length, 1);
  });
});
