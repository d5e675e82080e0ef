import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { names } from "./path-references.ts";
import { found } from "./testing.ts";

const files = {
  "packages/server/src/kv/kv.ts": "",
  "packaging/Dockerfile": "",
  "docs/internals/decisions/0004-compiled.md": "# Compiled, for running\n",
};

function advices(path: string, text: string): string[] {
  return found(names, { ...files, [path]: text }).map((line) => line.replace(/^\S+ /, ""));
}

describe("the rule for paths in docs and comments", () => {
  it("accepts shortened paths", () => {
    const text =
      "`kv.ts`, `kv/kv.ts`, `server/kv/kv.ts`, `packages/server/src/kv/`, server/kv, packaging/Dockerfile, decision 0004";
    assert.deepEqual(advices("README.md", text), []);
    assert.deepEqual(advices("packages/server/src/a.ts", `// ${text} and ./kv/kv.ts`), []);
  });

  it("rejects files, directories and decisions that do not exist", () => {
    assert.deepEqual(advices("README.md", "`kv/range.ts`, `server/src/gone/`, server/gone, decision 0005"), [
      "there is no file kv/range.ts: correct the name",
      "there is no directory or file server/src/gone: correct the name",
      "there is no directory or file server/gone: correct the name",
      "docs/internals/decisions has no decision 0005: correct the number",
    ]);
    assert.deepEqual(advices("packages/server/src/a.ts", "// ./kv.ts"), ["there is no file ./kv.ts: correct the name"]);
  });

  it("ignores code, glob patterns, URLs and file names of other languages", () => {
    assert.deepEqual(advices("packages/server/src/a.ts", 'open("gone.json");'), []);
    assert.deepEqual(advices("README.md", "`*.test.ts`, https://example.org/gone.md, `server.go`, /debug/pprof/"), []);
  });

  it("requires a row for each directory in a table of directories", () => {
    const table = "| directory of `server/src` | is for |\n| --- | --- |\n| **calls** | |\n";
    assert.deepEqual(advices("README.md", `${table}| \`kv\` | keys and \`values\` |\n`), []);
    assert.deepEqual(advices("README.md", `${table}| \`watch\`, \`lease\` | events |\n`), [
      "there is no directory watch in server/src: correct the name",
      "there is no directory lease in server/src: correct the name",
      "add a row for the directory kv of server/src",
    ]);
  });

  it("checks links, including their heading anchors", () => {
    const there =
      "[a](docs/internals/decisions/0004-compiled.md#compiled-for-running) [b](docs/) [c](https://example.org/)";
    assert.deepEqual(advices("README.md", there), []);
    assert.deepEqual(advices("README.md", "[a](docs/gone.md) [b](docs/internals/decisions/0004-compiled.md#gone)"), [
      "there is no docs/gone.md: correct the link",
      "docs/internals/decisions/0004-compiled.md has no heading #gone: correct the link",
    ]);
  });
});
