import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { layers } from "./layers.ts";
import { found } from "./testing.ts";

function advices(path: string, text: string): string[] {
  return found(layers, { [`packages/server/src/${path}`]: text }).map((line) => line.split(": ")[1]!);
}

describe("the order of the server's directories", () => {
  it("lets a file import from its own directory, from lower ones and from other packages", () => {
    const text = 'import "./a.ts";\nimport "../tls/a.ts";\nimport "@quorate/raft";\nimport "node:fs";';
    assert.deepEqual(advices("peers/b.ts", text), []);
    assert.deepEqual(advices("peers/streams/b.ts", 'import "../a.ts";'), []);
  });

  it("rejects every kind of import from a higher directory", () => {
    const from = "../process/a.ts";
    for (const text of [`import type { A } from "${from}";`, `export * from "${from}";`, `await import("${from}");`]) {
      assert.deepEqual(advices("peers/b.ts", text), [`peers must not import ${from}`]);
    }
    assert.equal(advices("peers/streams/b.ts", 'import "../../process/a.ts";').length, 1);
  });

  it("rejects an indirect import through an entry point", () => {
    for (const from of ["../index.ts", "@quorate/server", "@quorate/server/embedding"]) {
      assert.deepEqual(advices("peers/b.ts", `import "${from}";`), [`peers must not import ${from}`]);
    }
  });

  it("requires a new directory to be listed, and ignores tests and entry points", () => {
    assert.deepEqual(advices("utils/a.ts", ""), ["add the directory utils to the order in checks/layers.ts"]);
    for (const path of ["tls/a.test.ts", "tls/testing/a.ts", "testing/a.ts", "index.ts"]) {
      assert.deepEqual(advices(path, 'import "../process/a.ts";'), []);
    }
  });
});
