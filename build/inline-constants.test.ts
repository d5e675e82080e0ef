import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";
import { inlineConstants, splitConstants } from "./inline-constants.js";

test("constants that are computed from number literals move out, and every line keeps its number", () => {
  const { constants, rest } = splitConstants(
    "const SHIFT = 0x0b; // bits\nexport const MASK: number = (1 << SHIFT) - 1_000;\nuse(MASK);\n",
  );
  assert.equal(constants, "export const SHIFT = 0x0b;\nexport const MASK = (1 << SHIFT) - 1_000;\n");
  assert.deepEqual(rest.split("\n"), [
    'import { SHIFT } from "quorate:constants"; // bits',
    'import { MASK } from "quorate:constants"; export { MASK };',
    "use(MASK);",
    "",
  ]);
});

test("a declaration stays if it is local, mutable, part of a template, or depends on anything else", () => {
  for (const source of [
    "  const LOCAL = 1;",
    "let MUTABLE = 1;",
    "const script = `\nconst QUOTED = 1;\n`;",
    "const DERIVED = IMPORTED + 1;",
    "const CALLED = Math.max(1);",
    "const BIG = 1n;",
    'const TEXT = "1";',
  ]) {
    assert.deepEqual(splitConstants(source), { constants: "", rest: source });
  }
});

test("the build fails if a stray backtick makes a template's text look like a declaration", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-constants-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const entry = join(directory, "entry.ts");
  writeFileSync(entry, 'export const quote = "`";\nexport const script = `\nconst QUOTED = 1;\n`;\n');
  const options = { entryPoints: [entry], bundle: true, write: false, plugins: [inlineConstants] };
  await assert.rejects(build({ ...options, logLevel: "silent" }), /inside a template literal/);
});
