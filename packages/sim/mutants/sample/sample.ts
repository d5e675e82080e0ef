/**
 * `npm run sim:mutants -- --sample SEED`: measures how many mechanical mutations the simulator and the unit tests find.
 *
 * A baseline pass first executes every simulation run and test file once, on unmutated code with a probe at each
 * mutation site. It shows that they pass, how long they take, and which sites they reach. Each mutation is then tested
 * only with the checks that reach its site. Runs are deterministic, so a run that does not reach a site cannot detect
 * its mutation.
 */
import { createHash } from "node:crypto";
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Mutant } from "../mutant.ts";
import { WorkspaceCopy } from "../workspace-copy.ts";
import type { CheckResult } from "./check-process.ts";
import { isTest, runChecks, runsFor, testMutation, testsFor } from "./mutation-runner.ts";
import { mutated, probed, type SampleOptions, type Site, sampleSites, sitesOf } from "./mutation-sites.ts";
import { appendToJournal, readJournal } from "./result-journal.ts";
import { lineOf, pageWith, type Result, scoresOf } from "./score-report.ts";

const SOURCES = "{raft,member,mvcc,lease,auth,lifecycle}/src/**/*.ts";
/**
 * Every fourth run has observers, as in `npm run sim -- --seeds`. Short runs waste the least time, but some bugs need a
 * long run.
 */
const RUN_SPECS = [
  ...Array.from({ length: 160 }, (_, i) => `${i % 4 === 3 ? "o" : ""}${i + 1}:${[8, 12, 15, 20, 30][i % 5]}s`),
  ...Array.from({ length: 48 }, (_, i) => `l${i + 1}:1s`),
];
const BASELINE_SECONDS_MAX = 600;
const PAGE = join(import.meta.dirname, "../SAMPLES.md");

/** Returns the exit code: 1 if the unmutated code fails a check. */
export async function runSample(draw: SampleOptions, writesPage: boolean): Promise<number> {
  const copy = new WorkspaceCopy();
  const packages = join(copy.root, "packages");
  const read = (file: string): string => readFileSync(join(packages, file), "utf8");
  const sources = globSync(SOURCES, { cwd: packages }).sort();
  const files = sources.filter((file) => !isTest(file) && !file.includes("/testing/"));
  const sites = sitesOf(copy.root, files);
  const rewriting = (
    names: readonly string[],
    rewrite: (code: string, file: string) => string,
  ): Pick<Mutant, "edits"> => ({
    edits: names.map((file) => ({ file, find: read(file), put: rewrite(read(file), file) })),
  });

  const hash = createHash("sha256");
  for (const file of globSync("*/{src,mutants}/**/*.ts", { cwd: packages }).sort())
    hash.update(file).update(read(file));
  const directory = join(
    import.meta.dirname,
    "../../../../node_modules/.cache/quorate-samples",
    hash.digest("hex").slice(0, 12),
  );
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "sites.json"), JSON.stringify(sites));
  console.log(`${sites.length} sites in ${files.length} files; results are kept in ${directory}`);

  const checks = [...RUN_SPECS, ...sources.filter(isTest).map((file) => `packages/${file}`)];
  const probes = rewriting(files, (code, file) => probed(code, file, sites));
  const baseline = await copy.patched(probes, () => runBaseline(copy, checks, join(directory, "baseline.jsonl")));
  const failing = baseline.filter(({ failure }) => failure !== null);
  for (const { name, failure } of failing)
    console.log(`THE UNMUTATED CODE FAILS ${name}, which is excluded: ${failure}`);

  const journal = join(directory, "results.jsonl");
  const known = new Map(readJournal<Result>(journal).map((result) => [result.index, result]));
  const results: Result[] = [];
  for (const index of sampleSites(sites, draw)) {
    const site = sites[index]!;
    const mutation = rewriting([site.file], (code) => mutated(code, site));
    const result = known.get(index) ?? (await copy.patched(mutation, () => tryMutation(copy, index, site, baseline)));
    if (!known.has(index)) appendToJournal(journal, result);
    console.log(`${results.push(result)}. ${lineOf(result)}`);
  }
  const scores = scoresOf(results, sites.length, baseline);
  console.log(`\n${scores}`);
  if (writesPage) writeFileSync(PAGE, pageWith(readFileSync(PAGE, "utf8"), draw, scores));
  return failing.length > 0 ? 1 : 0;
}

async function runBaseline(copy: WorkspaceCopy, checks: readonly string[], journal: string): Promise<CheckResult[]> {
  const baseline = readJournal<CheckResult>(journal);
  while (baseline.length < checks.length) {
    const name = checks[baseline.length]!;
    const { checked, exit } = await runChecks(
      copy,
      isTest(name) ? [name] : RUN_SPECS.slice(baseline.length),
      BASELINE_SECONDS_MAX,
    );
    if (checked.length === 0) checked.push({ name, failure: exit.signal ?? exit.stderr, seconds: 0, reached: {} });
    for (const each of checked) appendToJournal(journal, each);
    baseline.push(...checked);
  }
  return baseline;
}

async function tryMutation(
  copy: WorkspaceCopy,
  index: number,
  site: Site,
  baseline: readonly CheckResult[],
): Promise<Result> {
  const simulator = await testMutation(copy, [runsFor(index, baseline)]);
  const tests = await testMutation(
    copy,
    testsFor(index, site, baseline).map((file) => [file]),
  );
  return { index, site, simulator, tests };
}
