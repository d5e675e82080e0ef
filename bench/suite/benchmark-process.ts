/**
 * Runs one benchmark in a process group of its own, with a scratch directory of its own. However the benchmark or the
 * run ends, no server remains that would disturb the next measurement.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Row } from "../load/rows.ts";
import { dataRoot } from "../load/servers.ts";

export interface BenchmarkRun {
  /** A file in bench/ without its extension, optionally followed by a colon and the file's argument. */
  readonly name: string;
  readonly environment: NodeJS.ProcessEnv;
  /** The time after which the benchmark is killed; null for no limit. */
  readonly limitMs: number | null;
  onRow(row: Row): void;
}

const REMOVAL = { recursive: true, force: true, maxRetries: 5 };

/** Returns the path of the benchmark's file. */
export function fileOf(name: string): string {
  return join(import.meta.dirname, `../${name.split(":")[0]}.ts`);
}

/** Resolves to true if the benchmark has reported all its rows. */
export async function runBenchmark({ name, environment, limitMs, onRow }: BenchmarkRun): Promise<boolean> {
  const scratch = mkdtempSync(join(dataRoot(), "bench-"));
  const env = { ...process.env, ...environment, BENCH_DIR: scratch };
  const child = fork(import.meta.filename, [fileOf(name), ...name.split(":").slice(1)], { env, detached: true });
  child.on("message", (row) => onRow(row as Row));
  const timer = limitMs === null ? undefined : setTimeout(() => child.kill("SIGKILL"), limitMs);
  const [code] = await once(child, "close");
  clearTimeout(timer);
  try {
    process.kill(-child.pid!, "SIGKILL");
  } catch {
    // The benchmark has stopped all its servers.
  }
  rmSync(scratch, REMOVAL);
  return code === 0;
}

if (process.argv[1] === import.meta.filename && process.send !== undefined) {
  process.on("disconnect", () => {
    try {
      rmSync(process.env.BENCH_DIR!, REMOVAL);
    } finally {
      process.kill(-process.pid, "SIGKILL");
    }
  });
  // The benchmark sees the arguments that it would have if it were started directly.
  process.argv.splice(1, 1);
  await import(process.argv[1]!);
  process.exit();
}
