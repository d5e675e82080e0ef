/**
 * The child process that runs checks inside a temporary copy: `check-process.ts OUTPUT SPEC...` or `check-process.ts
 * OUTPUT TEST_FILE`. It appends one line of JSON to OUTPUT for each simulation run or test file, and stops at the first
 * failure.
 */
import { appendFileSync } from "node:fs";
import { resolve } from "node:path";

export interface CheckResult {
  /** A run spec, or the path of a test file. */
  readonly name: string;
  /** The oracle or test that failed, or null if the check passed. */
  readonly failure: string | null;
  /** The CPU time in seconds. The first check of a process includes the startup time. */
  readonly seconds: number;
  /** The hit count of each probe, keyed by site index. */
  readonly reached: Readonly<Record<number, number>>;
}

const SITES_MAX = 1 << 16;
/** A test that uses less CPU time than this within a minute is considered deadlocked, and fails. */
const IDLE_MICROSECONDS = 50_000;
const [output, ...names] = process.argv.slice(2) as [string, ...string[]];
const record = recorder();

if (names[0]!.endsWith(".test.ts")) await runTests(names[0]!);
else await runSimulations();

async function runTests(file: string): Promise<void> {
  // The sample measures what all unit tests detect, so their sweeps run in full.
  process.env.QUORATE_TEST_THOROUGH = "1";
  const { afterEach } = await import("node:test");
  let failure: string | null = null;
  afterEach((context) => {
    if ((context as { passed?: boolean }).passed !== false) return;
    failure = context.name;
    process.exit(1);
  });
  process.on("exit", (code) => record(file, failure ?? (code === 0 ? null : `exit code ${code}`)));
  let before = process.cpuUsage();
  setInterval(() => {
    const { user, system } = process.cpuUsage(before);
    before = process.cpuUsage();
    if (user + system >= IDLE_MICROSECONDS) return;
    failure = "a test is deadlocked";
    process.exit(1);
  }, 60_000).unref();
  await import(resolve(file));
}

async function runSimulations(): Promise<void> {
  const { simulate } = await import("../../src/simulation.ts");
  const { parseRunSpec } = await import("../../src/engine/run-spec.ts");
  for (const name of names) {
    const { violation } = await simulate(parseRunSpec(name)!);
    record(name, violation?.oracle ?? null);
    if (violation !== null) return;
  }
}

/**
 * Installs the probe counters. The returned function records a check, with the probe hits and CPU time since the
 * previous check.
 */
function recorder(): (name: string, failure: string | null) => void {
  const counts = new Float64Array(SITES_MAX);
  let recordedSeconds = 0;
  Object.assign(globalThis, { $reach: (index: number): number => counts[index]!++ });
  return (name, failure) => {
    const { user, system } = process.cpuUsage();
    const seconds = (user + system) / 1e6 - recordedSeconds;
    recordedSeconds += seconds;
    const reached: Record<number, number> = {};
    for (let index = 0; index < SITES_MAX; index++) if (counts[index]! > 0) reached[index] = counts[index]!;
    counts.fill(0);
    appendFileSync(output, `${JSON.stringify({ name, failure, seconds, reached } satisfies CheckResult)}\n`);
  };
}
