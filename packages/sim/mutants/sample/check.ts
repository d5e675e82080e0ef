/**
 * The process that runs checks inside a copy: `check.ts OUTPUT WORLD...` or `check.ts OUTPUT TEST_FILE`. It appends one line of JSON to
 * OUTPUT for each world or test file, and stops at the first failure.
 */
import { appendFileSync } from "node:fs";
import { resolve } from "node:path";

export interface Checked {
  /** A world's recipe, or the path of a test file. */
  readonly name: string;
  /** The oracle or the test that objected. Null: the check passed. */
  readonly failure: string | null;
  /** Processor time, which includes the start of the process for its first check. */
  readonly seconds: number;
  /** How often each probe was reached, by the index of its site. */
  readonly reached: Readonly<Record<number, number>>;
}

const SITES_MAX = 1 << 16;
/** A test that uses less processor time than this within a minute waits for something that never comes, and has failed. */
const IDLE_MICROSECONDS = 50_000;
const [output, ...names] = process.argv.slice(2) as [string, ...string[]];
const record = recorder();

if (names[0]!.endsWith(".test.ts")) await runTests(names[0]!);
else await runWorlds();

async function runTests(file: string): Promise<void> {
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
    failure = "a test never ends";
    process.exit(1);
  }, 60_000).unref();
  await import(resolve(file));
}

async function runWorlds(): Promise<void> {
  const { simulate } = await import("../../src/simulation.ts");
  const { parseRunSpec } = await import("../../src/engine/run-spec.ts");
  for (const name of names) {
    const { violation } = await simulate(parseRunSpec(name)!);
    record(name, violation?.oracle ?? null);
    if (violation !== null) return;
  }
}

/** Installs the probes' counter. The returned function records a check, with what was reached and used since the last. */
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
    appendFileSync(output, `${JSON.stringify({ name, failure, seconds, reached } satisfies Checked)}\n`);
  };
}
