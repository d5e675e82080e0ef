/**
 * The manual has the pages that messages point to, its front page has the README's code, and its metrics
 * reference is complete.
 */
import assert from "node:assert/strict";
import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const ROOT = join(import.meta.dirname, "..");

function textOf(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

test("every page that the commands or the server name exists", () => {
  const sources = globSync("packages/{cli,host,server,health,lifecycle}/src/**/*.ts", { cwd: ROOT });
  const named = sources.flatMap((path) => textOf(path).match(/\bdocs\/[\w/-]+\.md/g) ?? []);
  assert.ok(named.length > 0);
  const missing = named.filter((page) => !existsSync(join(ROOT, page)));
  assert.deepEqual(missing, []);
});

test("the front page's command and code are the README's, which a test runs", () => {
  const blocks = [...textOf("site/front-page.md").matchAll(/^```\w+\n(.*?)^```$/gms)];
  assert.equal(blocks.length, 2);
  for (const [, code] of blocks) assert.ok(textOf("README.md").includes(code!), code);
});

test("the metrics reference lists every recorded metric of Quorate's own", () => {
  const reference = textOf("docs/reference/metrics.md");
  const recorded = textOf("tests/promises/metrics.txt").match(/^quorate_\w+$/gm)!;
  const missing = recorded.filter((name) => !reference.includes(`\`${name}\``));
  assert.deepEqual(missing, []);
});
