/**
 * A job is one process that runs test files. A file that is long, or starts or measures processes, is a job of its own. The other unit tests of a
 * package share one (shared-process.ts), because starting Node and loading the package takes longer than most of them.
 *
 * A file that runs too long is killed with all its child processes and fails by name, while the other jobs continue. Node's own
 * timeout stops a hanging test earlier, but not a file that hangs outside its tests or blocks its thread.
 */
import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join, matchesGlob, resolve } from "node:path";
import { run } from "node:test";
import type { TestEvent } from "node:test/reporters";
import { pathToFileURL } from "node:url";
import { LONG_TESTS } from "../selection.ts";
import type { Environment } from "./environment.ts";
import { exitedChildrenCpuSeconds, killTree } from "./process-tree.ts";

export interface Job {
  /** The path of its only file, or the directory of its package or tool. */
  readonly name: string;
  /** Paths from the repository's root. */
  readonly files: readonly string[];
}

export interface JobOptions {
  /** A directory for the job's own files, which the caller removes. */
  readonly scratchDirectory: string;
  readonly testMinutesMax: number;
  readonly fileMinutesMax: number;
  /** Only tests whose name contains this text run. Default: all. */
  readonly name?: string | undefined;
  readonly environment: Environment;
}

export interface JobResult {
  readonly job: Job;
  readonly events: readonly TestEvent[];
  /** False if the process exited before its last test had ended. */
  readonly isComplete: boolean;
  readonly seconds: number;
  /** The CPU time of the job and of the processes that it has waited for. NaN outside Linux. */
  readonly cpuSeconds: number;
}

/** Matches test files that start processes or threads, or measure their own process. */
const NEEDS_OWN_PROCESS = /"node:(child_process|worker_threads)"|\/harness\/|process\.(memoryUsage|cpuUsage)/;
/**
 * A preload script that makes stdout blocking. Otherwise Node queues output when the runner's pipe is full, and
 * `--test-force-exit` drops that queue with the last results.
 */
const WAIT_FOR_THE_RUNNER = "process.stdout._handle?.setBlocking?.(true)";
/** Simulated disks are buffers, which otherwise cause a full collection every few tests. This saves a fifth of the CPU time. */
const FEWER_COLLECTIONS = ["--external-memory-accounted-in-global-limit", "--initial-old-space-size=256"];

/** Groups test files into jobs. */
export function jobsOf(paths: readonly string[]): Job[] {
  const nameOf = (path: string): string => (mayShare(path) ? /^(packages\/)?[^/]+/.exec(path)![0] : path);
  return [...Map.groupBy(paths, nameOf)].map(([name, files]) => ({ name, files }));
}

/** Whether the job's files start no process or thread. */
export function isShared({ name, files }: Job): boolean {
  return name !== files[0];
}

function mayShare(path: string): boolean {
  if (/^(tests|site)\//.test(path) || matchesGlob(path, LONG_TESTS)) return false;
  return !NEEDS_OWN_PROCESS.test(readFileSync(path, "utf8"));
}

/** Node's runner does not return the process that it starts. These callbacks get it, by the absolute path of its file. */
const onStart = new Map<string, (child: ChildProcess) => void>();
subscribe("child_process", (message) => {
  const { process: child } = message as { process: ChildProcess };
  child.once("spawn", () => onStart.get(resolve(child.spawnargs.at(-1)!))?.(child));
});
let accountedCpuSeconds = exitedChildrenCpuSeconds();

/** Runs a job to its end. Failures are among the events. */
export async function runJob(job: Job, options: JobOptions): Promise<JobResult> {
  const path = isShared(job) ? writeSharedFile(job, options.scratchDirectory) : job.name;
  const startMs = performance.now();
  let cpuSeconds = Number.NaN;
  onStart.set(resolve(path), (child) => {
    watch(child, progressFileOf(path), options.fileMinutesMax);
    child.once("exit", () => {
      cpuSeconds = exitedChildrenCpuSeconds() - accountedCpuSeconds;
      accountedCpuSeconds += cpuSeconds;
    });
  });
  const events: TestEvent[] = await run({
    files: [path],
    ...(options.name === undefined
      ? {}
      : { testNamePatterns: [options.name.replaceAll(/[\\^$.*+?()[\]{}|/]/g, "\\$&")] }),
    execArgv: [
      // With V8's compilers in the background, `process.exit` can deadlock (nodejs/node#54918).
      "--no-concurrent-sparkplug",
      "--no-maglev-build-code-on-background",
      ...(isShared(job) ? FEWER_COLLECTIONS : []),
      "--test-force-exit",
      `--import=data:text/javascript,${encodeURIComponent(WAIT_FOR_THE_RUNNER)}`,
      `--test-timeout=${options.testMinutesMax * 60_000}`,
    ],
    env: options.environment,
  }).toArray();
  // Node's runner counts a file that exits with 0 in the middle as passed. Only a file that reaches its end sends a summary.
  const isComplete = events.some(({ type, data }) => type === "test:summary" && data.file !== undefined);
  return { job, events, isComplete, seconds: (performance.now() - startMs) / 1000, cpuSeconds };
}

/** Writes a test file that runs the job's files in one process, and returns its path. */
function writeSharedFile({ name, files }: Job, directory: string): string {
  const path = join(directory, `${name.replaceAll("/", "-")}.test.mjs`);
  const together = pathToFileURL(join(import.meta.dirname, "shared-process.ts"));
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
function watch(child: ChildProcess, progressFile: string, minutesMax: number): void {
  // Empty if the process runs a single file, which the runner names.
  let running = "";
  let sinceMs = Date.now();
  const look = (): void => {
    if (!existsSync(progressFile)) return;
    running = readFileSync(progressFile, "utf8");
    sinceMs = Math.max(sinceMs, statSync(progressFile).mtimeMs);
  };
  const check = (): void => {
    look();
    const leftMs = sinceMs + minutesMax * 60_000 - Date.now();
    if (leftMs > 0) {
      timer = setTimeout(check, leftMs);
      return;
    }
    killTree(child.pid!);
    child.emit("error", new Error(`${running || "the file"} did not end within ${minutesMax} minutes`));
  };
  let timer = setTimeout(check, minutesMax * 60_000);
  child.prependOnceListener("exit", (code, signal) => {
    clearTimeout(timer);
    look();
    if (running === "") return;
    const how = signal === null ? `exit code ${code}` : signal;
    child.emit("error", new Error(`${running} ended its process with ${how}; the files behind it did not run`));
  });
}
