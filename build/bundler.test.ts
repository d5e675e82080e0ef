import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

const ROOT = join(import.meta.dirname, "..");
const PRINT_BUNDLE = `
  import { Bundler } from ${JSON.stringify(import.meta.resolve("./bundler.js"))};
  const { outputFiles } = await new Bundler().build({ entryPoints: [process.argv[1]], bundle: true, write: false });
  console.log(outputFiles[0].text);
`;

function bundleBuiltIn(cwd: string): string {
  const entry = join(ROOT, "packages/platform/src/assert.ts");
  return execFileSync(process.execPath, ["--input-type=module", "--eval", PRINT_BUNDLE, entry], {
    cwd,
    encoding: "utf8",
  });
}

test("a bundle is the same whether npm builds it from the root or from a workspace", () => {
  assert.equal(bundleBuiltIn(join(ROOT, "packages/cli")), bundleBuiltIn(ROOT));
});
