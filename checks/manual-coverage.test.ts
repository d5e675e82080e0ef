/** The manual has the pages that messages point to, its guides are short, and its metrics reference is complete. */
import assert from "node:assert/strict";
import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const ROOT = join(import.meta.dirname, "..");
/** Printed by `quorate --help` and `quorate cluster roll` of earlier releases. */
const PRINTED_EARLIER = ["docs/compatibility.md", "docs/many-readers.md"];

function textOf(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

function wordsOf(page: string): number {
  return textOf(page).match(/\S+/g)!.length;
}

test("every page that the commands or the server name exists, and so do those that earlier releases print", () => {
  const sources = globSync("packages/{cli,server,health,lifecycle}/src/**/*.ts", { cwd: ROOT });
  const named = sources.flatMap((path) => textOf(path).match(/\bdocs\/[\w/-]+\.md/g) ?? []);
  assert.ok(named.length > 0);
  const missing = [...named, ...PRINTED_EARLIER].filter((page) => !existsSync(join(ROOT, page)));
  assert.deepEqual(missing, []);
});

test("the tutorial, concepts and guides have at most 1,000 words each, and 22,000 together", () => {
  const pages = globSync("docs/{start,concepts,guides}/*.md", { cwd: ROOT });
  const tooLong = pages.filter((page) => wordsOf(page) > 1000);
  assert.deepEqual(tooLong, [], "move limits and formats to docs/reference, or split off a task");
  const total = pages.map(wordsOf).reduce((sum, words) => sum + words);
  assert.ok(total <= 22_000, `${total} words`);
});

test("the README has at most 650 words, and the reference 45,000", () => {
  assert.ok(wordsOf("README.md") <= 650, `${wordsOf("README.md")} words`);
  const total = globSync("docs/reference/**/*.md", { cwd: ROOT })
    .map(wordsOf)
    .reduce((sum, words) => sum + words);
  assert.ok(total <= 45_000, `${total} words: state each fact once, and what only a maintainer needs at the code`);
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
