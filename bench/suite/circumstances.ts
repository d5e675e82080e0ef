/** Describes what a run measures, and where: the commit, the builds, the settings, the machine and its disk. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { closeSync, fdatasyncSync, globSync, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { availableParallelism, cpus, release, totalmem, type } from "node:os";
import { dirname, join } from "node:path";
import { median } from "../load/rows.ts";
import { BEFORE, dataRoot, etcdVersion, QUORATE } from "../load/servers.ts";
import { ROUNDS } from "../load/settings.ts";
import type { Identity } from "./saved-run.ts";

export const ROOT: string = join(import.meta.dirname, "../..");
const ROUNDS_MIN = 5;

export function identityNow(): Identity {
  return {
    commit: git("rev-parse", "--short=12", "HEAD"),
    build: digestOf(QUORATE),
    "earlier build": BEFORE === "" ? "none" : digestOf(BEFORE),
    versions: versions(),
    machine: machine(),
    directory: dataRoot(),
    rounds: String(ROUNDS),
    settings: sizeSettings(),
  };
}

/** Returns why this run's figures do not belong in RESULTS.md, or null if they do. */
export function whyUnpublished(): string | null {
  if (etcdVersion() === null) return "etcd is not measured";
  if (process.env.QUORATE !== undefined) return "QUORATE names another build";
  if (ROUNDS < ROUNDS_MIN) return `there are fewer than ${ROUNDS_MIN} rounds`;
  if (sizeSettings() !== "") return `the benchmarks are changed by ${sizeSettings()}`;
  const changes = git("status", "--porcelain", "--", "packages", "build", "package.json", "package-lock.json");
  return changes === "" ? null : "the product has uncommitted changes";
}

/** Returns the facts that head the figures. `fsyncMicros` has one sample for each benchmark. */
export function circumstancesOf(fsyncMicros: readonly number[]): string[] {
  return [
    `commit ${git("rev-parse", "--short=12", "HEAD")}, ${new Date().toISOString().slice(0, 10)}, ${ROUNDS} rounds`,
    machine(),
    versions(),
    `fdatasync of 4 KiB: p50 ${Math.round(Math.min(...fsyncMicros))} to ${Math.round(Math.max(...fsyncMicros))} us`,
  ];
}

/** Measures the median latency of a write of 4 KiB with fdatasync. */
export function measureFsyncMicros(): number {
  const directory = mkdtempSync(join(dataRoot(), "bench-fsync-"));
  const file = openSync(join(directory, "f"), "w");
  const page = Buffer.alloc(4096, 1);
  const times: number[] = [];
  for (let i = 0; i < 300; i++) {
    const startedMs = performance.now();
    writeSync(file, page, 0, page.length, (i % 64) * page.length);
    fdatasyncSync(file);
    times.push((performance.now() - startedMs) * 1000);
  }
  closeSync(file);
  rmSync(directory, { recursive: true });
  return median(times.slice(100));
}

function machine(): string {
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB`;
  return `${availableParallelism()} cores (${cpus()[0]!.model}), ${memory}, ${type()} ${release().split("-")[0]}`;
}

function versions(): string {
  return `${etcdVersion() ?? "no etcd"}, Node ${process.versions.node}`;
}

function sizeSettings(): string {
  const names = Object.keys(process.env).filter((name) => /^BENCH_(?!DIR$|ROUNDS$)/.test(name));
  return names
    .sort()
    .map((name) => `${name}=${process.env[name]}`)
    .join(" ");
}

/** Returns a hash of the scripts in the directory of `program`. */
function digestOf(program: string): string {
  const hash = createHash("sha256").update(readFileSync(program));
  const cwd = dirname(program);
  for (const name of globSync("*.{js,cjs}", { cwd }).sort()) hash.update(readFileSync(join(cwd, name)));
  return hash.digest("hex").slice(0, 12);
}

function git(...args: string[]): string {
  return execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }).trim();
}
