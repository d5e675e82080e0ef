/**
 * `npm test`: runs the test files in parallel, and reports them as one run of Node's test runner.
 *
 *   node tests/run.ts             the unit tests, and end-to-end tests of the main features (selection.ts)
 *   node tests/run.ts --all       every test but those of --platforms and --site
 *   node tests/run.ts --platforms the tests of a release's files (platforms/), one file at a time
 *   node tests/run.ts --site      the tests of the site, which need its dependencies
 *   node tests/run.ts --rest      only the tests that --all adds
 *   node tests/run.ts --quick     only tests that start no other process
 *   node tests/run.ts FILE…       these files, by their paths from the repository root
 *   node tests/run.ts --times     also prints each process's duration to stderr
 *
 * Test files that start or measure processes each get their own process. The others share one process per package
 * (harness/shared-process-runner.ts), because starting Node and loading the package takes longer than most of them.
 *
 * Long tests that only compute, such as the simulator's, run in the background: at low priority, on the CPU time that
 * the others leave while they wait. A test with a real timer must not run there, because it may get little CPU time.
 *
 * A file that runs too long is killed with all its child processes and fails by name, while the other processes
 * continue. Node's own timeout stops a hanging test earlier, but not a file that hangs outside its tests or blocks its
 * thread.
 */
import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join, matchesGlob } from "node:path";
import { Readable } from "node:stream";
import { run } from "node:test";
import { spec, type TestEvent } from "node:test/reporters";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { MAIN_FEATURE_FILES, ON_PLATFORMS, testFiles, UNIT_TESTS } from "./selection.ts";

/** Matches test files that start processes or threads, or measure their own process. */
const NEEDS_OWN_PROCESS = /"node:(child_process|worker_threads)"|\/harness\/|process\.(memoryUsage|cpuUsage)/;
/** Test files that are small but slow, and so must start first. */
const LONG =
  "tests/{differential,etcdctl-parity,examples,kill,manual,stored-data,operations/*,faults/*,kubernetes/{rollout,scaling,witness},upgrades/*}.test.ts";

/** The packages whose tests take long and depend on no real clock, and so run in the background. */
const COMPUTING: readonly string[] = ["sim", "member", "mvcc", "wal", "raft"];
/** A test file that runs in the background although it starts processes. */
const COMPUTING_APART = "packages/sim/mutants/commands.test.ts";
/** How many times longer the time limits are in the background, where a file may have to wait for all the others. */
const BACKGROUND_SLOWDOWN = 4;
/** The same for the platform tests, which build releases and start virtual machines. */
const PLATFORMS_SLOWDOWN = 6;

/**
 * The number of test files to run in parallel beyond one per core, since tests also wait for processes, timers and the
 * disk. More would make clusters time out at startup.
 */
const WAITING_FILES = 1;
const TEST_MINUTES_MAX = 5;
/** A line at the end of a run, such as "pass 12". */
const COUNT = /^(\w+) ([\d.]+)$/;
/** Long enough for a file in which one test has used up its own limit. */
const FILE_MINUTES_MAX = Number(process.env.QUORATE_TEST_FILE_MINUTES ?? 10);
/**
 * A preload script that makes stdout blocking. Otherwise Node queues output when the runner's pipe is full, and
 * `--test-force-exit` drops that queue with the last results.
 */
const WAIT_FOR_THE_RUNNER = "process.stdout._handle?.setBlocking?.(true)";
const LOWER_PRIORITY =
  'process.getBuiltinModule("os").setPriority(Math.max(10, process.getBuiltinModule("os").getPriority()))';
/**
 * A preload script that turns off the members' JIT warm-up, which is half of the CPU time of a start. It leaves the
 * warm-up on for the unit tests and the main features, so that they run as in `npm test`.
 */
const SKIP_WARM_UP = `
  const isOfTheRest = (path) => path.startsWith("tests/") && !${JSON.stringify(MAIN_FEATURE_FILES)}.includes(path);
  const file = process.getBuiltinModule("path").relative(".", process.argv[1] ?? ".");
  if (isOfTheRest(file)) process.env.QUORATE_WARM_UP ??= "0";`;

const FLAG = { type: "boolean", default: false } as const;
const { values: flags, positionals: named } = parseArgs({
  options: { all: FLAG, rest: FLAG, platforms: FLAG, site: FLAG, quick: FLAG, times: FLAG },
  allowPositionals: true,
});
const selection = (["platforms", "site", "rest", "all"] as const).find((name) => flags[name]) ?? "main";
const paths = named.length > 0 ? named : testFiles(selection);
const isOnPlatforms = paths.some((path) => matchesGlob(path, ON_PLATFORMS));
const foregroundSlowdown = isOnPlatforms ? PLATFORMS_SLOWDOWN : 1;

const sharing = paths.filter(mayShare);
const apart = flags.quick ? [] : paths.filter((path) => !mayShare(path)).sort((a, b) => lengthOf(b) - lengthOf(a));
const directory = mkdtempSync(join(tmpdir(), "quorate-tests-"));
process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
const packages = Map.groupBy(sharing, (path) => path.split("/")[1]!);
// In both lists, the longest begin first.
const foreground = [
  ...[...packages.keys()]
    .filter((name) => !COMPUTING.includes(name))
    .sort((a, b) => packages.get(b)!.length - packages.get(a)!.length)
    .map(sharedProcess),
  ...apart.filter((path) => path !== COMPUTING_APART),
];
const background = [
  ...COMPUTING.filter((name) => packages.has(name)).map(sharedProcess),
  ...apart.filter((path) => path === COMPUTING_APART),
];

subscribe("child_process", (message) => watch((message as { process: ChildProcess }).process));
const cores = availableParallelism();
const runs = [
  start(foreground, isOnPlatforms ? 1 : cores + WAITING_FILES, TEST_MINUTES_MAX * foregroundSlowdown, []),
  start(background, cores, TEST_MINUTES_MAX * BACKGROUND_SLOWDOWN, [LOWER_PRIORITY]),
];
Readable.from(asOneRun(runs)).compose(spec).pipe(process.stdout);

/** `first`: scripts that run first in each process. */
function start(
  files: readonly string[],
  concurrency: number,
  testMinutesMax: number,
  first: readonly string[],
): AsyncIterable<TestEvent> {
  const scripts = [WAIT_FOR_THE_RUNNER, ...(flags.rest || flags.all ? [SKIP_WARM_UP] : []), ...first];
  return run({
    files,
    concurrency,
    execArgv: [
      // The same V8 flags as a member uses: packages/server/src/system/v8-thread-flags.ts.
      "--no-concurrent-sparkplug",
      "--no-maglev-build-code-on-background",
      "--test-force-exit",
      ...scripts.map((script) => `--import=data:text/javascript,${encodeURIComponent(script)}`),
      `--test-timeout=${testMinutesMax * 60_000}`,
    ],
    env: {
      // The compiled build starts in a third of the CPU time.
      QUORATE_TEST_NODE: process.execPath,
      NODE_COMPILE_CACHE: join(process.cwd(), "node_modules/.cache/quorate"),
      // etcd, Helm and Kubernetes collect garbage less often, which costs memory and saves CPU time.
      GOGC: "400",
      ...process.env,
    },
  });
}

/** Concatenates the events of several runs, and ends with their summed counts. Sets the exit code. */
async function* asOneRun(runs: readonly AsyncIterable<TestEvent>[]): AsyncGenerator<TestEvent> {
  const totals = new Map<string, number>();
  let summary: TestEvent | undefined;
  for (const events of runs) {
    for await (const event of events) {
      const isOfTheRun = (event.data as { file?: string } | undefined)?.file === undefined;
      const [, name, count] = (event.type === "test:diagnostic" && isOfTheRun && COUNT.exec(event.data.message)) || [];
      if (name !== undefined) {
        totals.set(name, name === "duration_ms" ? performance.now() : (totals.get(name) ?? 0) + Number(count));
      } else if (event.type === "test:summary" && isOfTheRun) {
        summary = event;
        if (!event.data.success) process.exitCode = 1;
      } else {
        yield event;
      }
    }
  }
  for (const [name, total] of totals) {
    yield { type: "test:diagnostic", data: { nesting: 0, level: "info", message: `${name} ${Math.round(total)}` } };
  }
  yield summary!;
}

function mayShare(path: string): boolean {
  return matchesGlob(path, UNIT_TESTS) && !NEEDS_OWN_PROCESS.test(readFileSync(path, "utf8"));
}

/** Estimates a test file's duration, so that slow files start first. File size is usually a good proxy. */
function lengthOf(path: string): number {
  return matchesGlob(path, LONG) ? Number.MAX_SAFE_INTEGER : statSync(path).size;
}

/** Writes a test file that runs a package's test files in one process, and returns its path. */
function sharedProcess(name: string): string {
  const files = packages.get(name)!;
  const path = join(directory, `${name}.test.mjs`);
  const together = pathToFileURL(join(import.meta.dirname, "harness/shared-process-runner.ts"));
  const call = `runTogether(${JSON.stringify(files)}, ${JSON.stringify(progressFileOf(path))});`;
  // On a busy machine, the process may time out before it has recorded its first file.
  writeFileSync(progressFileOf(path), files[0]!);
  writeFileSync(path, `import { runTogether } from "${together}";\n${call}\n`);
  return path;
}

/** Returns the path of the file in which a shared process records the test file that it is running. */
function progressFileOf(path: string): string {
  return `${path}.running`;
}

/** Fails the test file that `child` is running, by name, if it crashes the process or times out. */
function watch(child: ChildProcess): void {
  // Empty if the process runs a single file, which the runner names.
  let running = "";
  const startMs = Date.now();
  let sinceMs = startMs;
  const look = (): void => {
    const path = progressFileOf(child.spawnargs.at(-1)!);
    if (!existsSync(path)) return;
    running = readFileSync(path, "utf8");
    sinceMs = Math.max(startMs, statSync(path).mtimeMs);
  };
  const check = (): void => {
    look();
    const isInBackground = background.some((path) => child.spawnargs.at(-1)!.endsWith(path));
    const minutesMax = FILE_MINUTES_MAX * (isInBackground ? BACKGROUND_SLOWDOWN : foregroundSlowdown);
    const leftMs = sinceMs + minutesMax * 60_000 - Date.now();
    if (leftMs > 0) {
      timer = setTimeout(check, leftMs);
      return;
    }
    for (const pid of [...descendantsOf(child.pid!), child.pid!]) end(pid);
    child.emit("error", new Error(`${running || "the file"} did not end within ${minutesMax} minutes`));
  };
  let timer = setTimeout(check, FILE_MINUTES_MAX * 60_000);
  child.prependOnceListener("exit", (code, signal) => {
    clearTimeout(timer);
    if (flags.times)
      process.stderr.write(`${((Date.now() - startMs) / 1000).toFixed(1)} s ${child.spawnargs.at(-1)}\n`);
    look();
    if (running === "") return;
    const how = signal === null ? `exit code ${code}` : signal;
    child.emit("error", new Error(`${running} ended its process with ${how}; the files behind it did not run`));
  });
}

/** Returns all descendants of a process, or none on systems without /proc. */
function descendantsOf(pid: number): number[] {
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").split(" ").filter(Boolean).map(Number);
    return children.flatMap((child) => [...descendantsOf(child), child]);
  } catch {
    return [];
  }
}

function end(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has already exited.
  }
}
