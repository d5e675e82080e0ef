import assert from "node:assert/strict";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { WorkspaceCopy } from "../workspace-copy.ts";
import type { CheckResult } from "./check-process.ts";
import { runsFor, TEST_SECONDS, testMutation, testsFor } from "./mutation-runner.ts";
import { mutated, probed, sampleSites, sitesOf } from "./mutation-sites.ts";
import { appendToJournal, readJournal } from "./result-journal.ts";
import { pageWith } from "./score-report.ts";

const CODE = `// Characters beyond ASCII move no site: ─▶ 𝄞 a < b
function write(log: Array<string>, count: number): string {
  assert(count >= 0, "a < b");
  if (count > 2) return "too many";
  log.push("sync");
  return log.join();
}
`;
const root = mkdtempSync(join(tmpdir(), "quorate-sample-"));
after(() => rmSync(root, { recursive: true }));
mkdirSync(join(root, "packages"));
writeFileSync(join(root, "packages/a.ts"), CODE);
const SITES = sitesOf(root, ["a.ts"]);

function write(code: string, count: number, $reach?: (index: number) => void): string {
  return runInNewContext(`${stripTypeScriptTypes(code)}; write([], ${count})`, { assert, $reach });
}

function checked(
  name: string,
  seconds: number,
  reached: CheckResult["reached"],
  failure: string | null = null,
): CheckResult {
  return { name, seconds, reached, failure };
}

test("guards, comparisons and calls are sites, and assertions, types and comments are not", () => {
  assert.deepEqual(
    SITES.map((site) => [site.line, site.kind, write(mutated(CODE, site), 1), write(mutated(CODE, site), 3)]),
    [
      [4, "guard removed", "sync", "sync"],
      [4, "comparison flipped", "too many", "sync"],
      [5, "call dropped", "", "too many"],
    ],
  );
});

test("probes change no result, and a guard is reached only when its condition holds", () => {
  const runs = [1, 3].map((count) => {
    const reached: number[] = [];
    return [write(probed(CODE, "a.ts", SITES), count, (index) => reached.push(index)), reached];
  });
  assert.deepEqual(runs, [
    ["sync", [1, 2]],
    ["too many", [1, 0]],
  ]);
});

test("the seed determines the sample, and paths restrict it", () => {
  const sites = Array.from({ length: 200 }, (_each, at) => ({ ...SITES[0]!, file: at < 100 ? "a.ts" : "b.ts" }));
  const draw = (seed: number, ...paths: string[]): number[] => sampleSites(sites, { seed, count: 20, paths });
  assert.deepEqual(draw(1), draw(1));
  assert.notDeepEqual(draw(1), draw(2));
  assert.equal(new Set(draw(1)).size, 20);
  assert.ok(draw(1).some((index) => index < 100) && draw(1, "b").every((index) => index >= 100));
});

test("a mutation is tested only with checks that pass and reach it, the most promising first, within the budget", () => {
  const baseline = [
    checked("1:8s", 1, { 0: 1 }),
    checked("2:8s", 1, { 0: 9 }),
    checked("3:8s", 1, { 1: 9 }),
    checked("4:8s", 1, { 0: 9 }, "liveness"),
    checked("packages/slower.test.ts", TEST_SECONDS + 1, { 0: 1 }),
    checked("packages/slow.test.ts", TEST_SECONDS, { 0: 1 }),
    checked("packages/a.test.ts", 2, { 0: 1 }),
  ];
  assert.deepEqual(
    [...runsFor(0, baseline), ...testsFor(0, SITES[0]!, baseline)].map(({ name }) => name),
    ["2:8s", "1:8s", "packages/a.test.ts", "packages/slow.test.ts"],
  );
});

test("the first failing test finds a mutation, and a killed process does not", async () => {
  const copy = new WorkspaceCopy();
  const verdictOf = async (...bodies: string[]): Promise<string> => {
    const batches = bodies.map((body, at) => {
      writeFileSync(
        join(copy.root, `${at}.test.ts`),
        `import { test } from "node:test"; test("claim", () => { ${body} });`,
      );
      return [checked(`${at}.test.ts`, 10, {})];
    });
    const { verdict, by } = await testMutation(copy, batches);
    return `${verdict} ${by}`.trim();
  };
  assert.equal(await verdictOf(), "not reached");
  assert.equal(await verdictOf(""), "survives");
  assert.equal(await verdictOf("", "throw 1", "throw 2"), "found 1.test.ts: claim");
  assert.equal(await verdictOf('process.kill(process.pid, "SIGXCPU"); for (;;);'), "hangs 0.test.ts");
});

test("a journal resumes after its last complete line", () => {
  const path = join(root, "journal");
  appendToJournal(path, 1);
  appendFileSync(path, '{"cut');
  assert.deepEqual(readJournal(path), [1]);
  appendToJournal(path, 2);
  assert.deepEqual(readJournal(path), [1, 2]);
});

test("a sample replaces its own section of the page and no other", () => {
  const page = "# Samples\n\n## Sample 1\n\nold\n\nolder\n\n### Notes\n\nkept\n";
  const draw = { seed: 1, count: 1, paths: [] };
  assert.equal(pageWith(page, draw, "new"), page.replace("old\n\nolder", "new"));
  assert.equal(pageWith(page, { ...draw, seed: 2 }, "new"), `${page}\n## Sample 2\n\nnew\n`);
});
