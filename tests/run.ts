/**
 * `npm test`: runs test files in parallel, and reports them as one run of Node's test runner.
 *
 *   node tests/run.ts              the unit tests, and end-to-end tests of the main features (selection.ts)
 *   node tests/run.ts --all        every test but those of --platforms and --kubernetes
 *   node tests/run.ts --chief      the chief longer tests, which CI runs
 *   node tests/run.ts --rest       the other longer tests
 *   node tests/run.ts --platforms  the tests of a release's files (platforms/), one file at a time
 *   node tests/run.ts --kubernetes the tests on real Kubernetes nodes (kubernetes-nodes/), two files at a time
 *   node tests/run.ts --site       the tests of the site, which need its dependencies; tiers can be combined
 *   node tests/run.ts PATH…        these files, or those in these directories, by their paths from the repository's root
 *
 *   --quick       only the files that start no other process
 *   --name TEXT   only the tests with this in their name
 *   --shard 2/4   only the second of four parts
 *   --thorough    runs sweeps in full and draws new seeds, as --all and --rest do
 *   --seed N      the seed of the tests that kill members at random; default: 1, or a new one with --thorough
 *   --node NODE   runs the members and commands on this Node, by name or path; 26 or newer
 *   --bare        hides every program but Node, and runs only the files that could notice
 *   --verbose     lists every test, as is done for a single file
 *   --times       lists the tests that take more than half a second
 */
import { randomInt } from "node:crypto";
import { globSync, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, matchesGlob } from "node:path";
import { parseArgs } from "node:util";
import { bareMachine, environmentOf, programPath } from "./runner/environment.ts";
import { isShared, type Job, jobsOf, runJob } from "./runner/jobs.ts";
import { Report } from "./runner/report.ts";
import { runAtMost, runInParallel } from "./runner/scheduler.ts";
import { CHECKOUT_TIERS, ON_KUBERNETES_NODES, ON_PLATFORMS, TIERS, testFiles } from "./selection.ts";

/** Test files that are small but slow, and so must start first. */
const LONG = [
  "tests/{differential,etcdctl-parity,examples,join,kill,stored-data,witness-seaweedfs}.test.ts",
  "tests/{faults,kubernetes,manual,operations,power-cuts,soak,upgrades}/*",
  "tests/kubernetes-nodes/kubeadm-swap.test.ts",
  "{site/site.test.ts,**/*.long.test.ts}",
];
/** How many times longer the time limits are for the platform tests, which build releases and start virtual machines or nodes. */
const PLATFORMS_SLOWDOWN = 6;
/** A Kubernetes cluster idles for minutes and then needs a core, so the machine's load does not tell whether another fits. */
const CLUSTERS_AT_A_TIME = 2;
const TEST_MINUTES_MAX = 5;
/** Long enough for a file in which one test has used up its own limit. */
const FILE_MINUTES_MAX = Number(process.env.QUORATE_TEST_FILE_MINUTES ?? 10);

const FLAG = { type: "boolean", default: false } as const;
const TEXT = { type: "string" } as const;
const { values: flags, positionals: named } = parseArgs({
  options: {
    ...{ all: FLAG, chief: FLAG, rest: FLAG, platforms: FLAG, kubernetes: FLAG, site: FLAG },
    ...{ quick: FLAG, name: TEXT, shard: TEXT, thorough: FLAG, seed: TEXT, node: TEXT, bare: FLAG },
    ...{ verbose: FLAG, times: FLAG },
  },
  allowPositionals: true,
});
const tiers = TIERS.filter((tier) => (flags.all && CHECKOUT_TIERS.includes(tier)) || (tier !== "main" && flags[tier]));
if (tiers.length === 0) tiers.push("main");
const paths = (named.length > 0 ? named.flatMap(filesAt) : testFiles(...tiers)).filter(
  (path) => !flags.bare || looksForPrograms(path),
);
const isThorough = flags.thorough || tiers.includes("rest");
const seed = flags.seed ?? (isThorough ? `${randomInt(1e9)}` : undefined);
if (seed !== undefined && !/^\d{1,9}$/.test(seed)) refuse(`--seed ${seed} is not a number of up to nine digits`);
const node =
  flags.node === undefined ? undefined : (programPath(flags.node) ?? refuse(`${flags.node} is not installed`));
const isOnPlatforms = paths.some((path) => matchesGlob(path, ON_PLATFORMS));
const isOnNodes = paths.some((path) => matchesGlob(path, ON_KUBERNETES_NODES));
const slowdown = isOnPlatforms || isOnNodes ? PLATFORMS_SLOWDOWN : 1;
const jobs = jobsOf(paths)
  .filter((job) => !flags.quick || isShared(job))
  .sort((a, b) => lengthOf(b) - lengthOf(a))
  .filter(inShard(flags.shard ?? "1/1"));
if (jobs.length === 0) refuse("no test file is selected");

const scratchDirectory = mkdtempSync(join(tmpdir(), "quorate-tests-"));
process.once("exit", () => rmSync(scratchDirectory, { recursive: true, force: true }));
const machine = flags.bare ? bareMachine(scratchDirectory) : {};
const report = new Report({
  isVerbose: flags.verbose || paths.length === 1,
  hasTimes: flags.times,
  repeatFlags: [
    isThorough && "--thorough",
    seed !== undefined && `--seed ${seed}`,
    flags.bare && "--bare",
    node !== undefined && `--node ${flags.node}`,
  ].filter((flag) => flag !== false),
});
if (isOnPlatforms) await runAtMost(1, jobs, runAndReport);
else if (isOnNodes) await runAtMost(CLUSTERS_AT_A_TIME, jobs, runAndReport);
else await runInParallel(jobs, runAndReport);
report.finish();
if (report.hasFailed) process.exitCode = 1;
else if (flags.name !== undefined && !report.hasTestNamed(flags.name))
  refuse(`no test has "${flags.name}" in its name`);

async function runAndReport(job: Job): Promise<void> {
  const result = await runJob(job, {
    scratchDirectory,
    name: flags.name,
    testMinutesMax: TEST_MINUTES_MAX * slowdown,
    fileMinutesMax: FILE_MINUTES_MAX * slowdown,
    environment: { ...environmentOf({ isThorough, seed, node }), ...machine },
  });
  await report.add(result);
}

function filesAt(path: string): string[] {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) refuse(`${path} does not exist`);
  return found.isDirectory() ? globSync(`${path}/**/*.test.ts`, { exclude: ["**/node_modules/**"] }) : [join(path)];
}

function looksForPrograms(path: string): boolean {
  return path.startsWith("tests/") || readFileSync(path, "utf8").includes("harness/programs.ts");
}

/** Estimates a job's duration, so that slow jobs start first. The size of the files is usually a good proxy. */
function lengthOf({ name, files }: Job): number {
  return files.reduce((sum, path) => sum + statSync(path).size, LONG.some((glob) => matchesGlob(name, glob)) ? 1e9 : 0);
}

/** The jobs are dealt out in turn, so that each shard gets long and short ones. */
function inShard(text: string): (job: Job, at: number) => boolean {
  const [number = 0, count = 0] = /^\d+\/\d+$/.test(text) ? text.split("/").map(Number) : [];
  if (number < 1 || number > count) refuse(`--shard ${text} is not a part such as 2/4`);
  return (_job, at) => at % count === number - 1;
}

function refuse(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}
