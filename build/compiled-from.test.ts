import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";

const root = mkdtempSync(join(tmpdir(), "quorate-compiled-"));
after(() => rmSync(root, { recursive: true }));

test("the build reruns when the sources or the output have changed, and for packaging after a partial build", async () => {
  const script = join(root, "build/compiled-from.js");
  cpSync(join(import.meta.dirname, "compiled-from.js"), script);
  cpSync(join(import.meta.dirname, "commit.js"), join(root, "build/commit.js"));
  for (const name of ["dist", "packages"]) mkdirSync(join(root, name));
  for (const name of ["package.json", "package-lock.json", "dist/quorate.js"])
    writeFileSync(join(root, name), '{ "type": "module" }');
  const { isCompiled, remember, sourcesNow } = await import(pathToFileURL(script).href);
  const found = (): boolean[] => [false, true].map((isWhole) => isCompiled({ isWhole }));

  assert.deepEqual(found(), [false, false], "nobody has compiled");
  remember(sourcesNow(), { isWhole: true });
  assert.deepEqual(found(), [true, true]);
  remember(sourcesNow(), { isWhole: false });
  assert.deepEqual(found(), [true, false]);

  for (const name of ["packages/new.ts", "package-lock.json", "dist/quorate.js"]) {
    writeFileSync(join(root, name), `changed ${name}`);
    assert.deepEqual(found(), [false, false], name);
    remember(sourcesNow(), { isWhole: true });
    assert.deepEqual(found(), [true, true], name);
  }

  const before = sourcesNow();
  writeFileSync(join(root, "packages/new.ts"), "saved while the rest was compiled");
  remember(before, { isWhole: true });
  assert.deepEqual(found(), [false, false]);
});
