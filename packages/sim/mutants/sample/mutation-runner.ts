/** Selects the simulation runs or test files that can detect a mutation, runs them, and returns a verdict. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { type Exit, SIMULATOR, type WorkspaceCopy } from "../workspace-copy.ts";
import type { CheckResult } from "./check-process.ts";
import type { Site } from "./mutation-sites.ts";
import { readJournal } from "./result-journal.ts";

/**
 * The budget per mutation, in seconds of CPU time as measured in the baseline. A mutation that passes that many runs or
 * test files survives.
 */
export const SIMULATION_SECONDS = 10;
export const TEST_SECONDS = 15;
/**
 * A process hangs if it exceeds this multiple of its baseline time plus the grace period. Runs take twice as long until
 * the JIT has compiled them.
 */
const HANG_FACTOR = 3;
const GRACE_SECONDS = 5;

export interface MutationOutcome {
  /** "hangs" includes running out of memory, and does not count as found. */
  readonly verdict: "found" | "hangs" | "survives" | "not reached";
  /** The run spec and its violated oracle, or the test file and its failed test. */
  readonly by: string;
  readonly seconds: number;
}

export function isTest(name: string): boolean {
  return name.endsWith(".test.ts");
}

/** Executes simulation runs, or one test file, in one process. Stops at the first failure. */
export async function runChecks(
  copy: Pick<WorkspaceCopy, "root" | "run">,
  names: readonly string[],
  secondsMax: number,
): Promise<{ checked: CheckResult[]; exit: Exit }> {
  const output = join(copy.root, "checked.jsonl");
  rmSync(output, { force: true });
  const flags = isTest(names[0]!) ? ["--test-force-exit"] : SIMULATOR.slice(0, -1);
  const exit = await copy.run([...flags, "packages/sim/mutants/sample/check-process.ts", output, ...names], {
    secondsMax,
  });
  return { checked: readJournal(output), exit };
}

/** Returns the simulation runs for a site, ordered by probe hits per second of CPU time, highest first. */
export function runsFor(index: number, baseline: readonly CheckResult[]): CheckResult[] {
  const rate = ({ reached, seconds }: CheckResult): number => reached[index]! / seconds;
  const runs = reaching(index, baseline).filter(({ name }) => !isTest(name));
  return within(
    SIMULATION_SECONDS,
    runs.sort((a, b) => rate(b) - rate(a)),
  );
}

/**
 * Returns the test files for a site: its own file's test, then the tests in its directory, then all others. Within each
 * group, the fastest is first.
 */
export function testsFor(index: number, site: Site, baseline: readonly CheckResult[]): CheckResult[] {
  const stem = `packages/${site.file.replace(/ts$/, "")}`;
  const directory = stem.slice(0, stem.lastIndexOf("/") + 1);
  const distance = ({ name }: CheckResult): number => (name.startsWith(stem) ? 0 : name.startsWith(directory) ? 1 : 2);
  const tests = reaching(index, baseline).filter(({ name }) => isTest(name));
  return within(
    TEST_SECONDS,
    tests.sort((a, b) => distance(a) - distance(b) || a.seconds - b.seconds),
  );
}

/**
 * Returns the checks that reach the site and pass. A check that fails on unmutated code proves nothing about a
 * mutation.
 */
function reaching(index: number, baseline: readonly CheckResult[]): CheckResult[] {
  return baseline.filter(({ failure, reached }) => failure === null && index in reached);
}

function within(seconds: number, checks: readonly CheckResult[]): CheckResult[] {
  return checks.filter((_, i) => secondsOf(checks.slice(0, i)) < seconds);
}

export function secondsOf(runs: readonly { readonly seconds: number }[]): number {
  return runs.reduce((sum, { seconds }) => sum + seconds, 0);
}

/** Runs each batch in its own process, in the copy that the caller has mutated, until a check fails. */
export async function testMutation(
  copy: Pick<WorkspaceCopy, "root" | "run">,
  batches: readonly (readonly CheckResult[])[],
): Promise<MutationOutcome> {
  let outcome: MutationOutcome = { verdict: "not reached", by: "", seconds: 0 };
  for (const batch of batches.filter(({ length }) => length > 0)) {
    const secondsMax = HANG_FACTOR * secondsOf(batch) + GRACE_SECONDS;
    const { checked, exit } = await runChecks(
      copy,
      batch.map(({ name }) => name),
      secondsMax,
    );
    const seconds = outcome.seconds + (exit.signal === "SIGXCPU" ? secondsMax : secondsOf(checked));
    const failed = checked.find(({ failure }) => failure !== null);
    if (failed !== undefined) return { verdict: "found", by: `${failed.name}: ${failed.failure}`, seconds };
    const unfinished = batch[checked.length]?.name;
    if (unfinished === undefined) outcome = { verdict: "survives", by: "", seconds };
    else if (exit.code === 1) return { verdict: "found", by: `${unfinished}: an uncaught error`, seconds };
    else return { verdict: "hangs", by: unfinished, seconds };
  }
  return outcome;
}
