/**
 * `npm run bench`: runs every benchmark (or those named as arguments) and records the results in RESULTS.md, with the
 * commit, the machine, the versions and the disk's fsync latency, without which the results are meaningless. Each run's
 * table is also appended to a page in the directory `out`, with each benchmark's duration; if a benchmark fails, the
 * table goes only there.
 *
 *   ETCD=/path/to/etcd               the etcd to compare with; `none`: no etcd
 *   BEFORE=/path/to/dist/quorate.js  another build of Quorate to measure, in a column of its own
 *   BENCH_ROUNDS=1                   the number of rounds for every benchmark, instead of its default
 *   BENCH_DIR=/path                  a directory on the disk to be measured
 *
 * `large-store` writes 10 GB to each server, and runs only if it is named.
 */
import { execFileSync, spawnSync } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  fdatasyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { cpus, loadavg, release, tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { type Answer, cellOf, figure, median, OTHERS, ratioTo } from "./load/compare.ts";
import { KINDS, otherVersions } from "./load/servers.ts";

const BENCHMARKS = [
  "put",
  "range",
  "txn",
  "json-api",
  "range-large",
  "watch",
  "slow-watchers",
  "lease",
  "upkeep",
  "loop-hold",
  "snapshot",
  "start",
  "start-cpu",
  "busy",
  "auth",
  "pods",
  "encrypted-disk",
  "node-leases",
  "cold-reads",
  "cluster-put",
  "cluster-failover",
  "cluster-catch-up",
  "cluster-memory",
  "cluster-steady",
  "observers",
];
const OUT = join(import.meta.dirname, "out");
const ANSWERS = join(OUT, "answers.jsonl");
const TABLES = join(OUT, "tables.md");
const RESULTS = join(import.meta.dirname, "RESULTS.md");

const asked = process.argv.length > 2 ? process.argv.slice(2) : BENCHMARKS;
// Fail early if a server binary is missing.
const heading = circumstances();
mkdirSync(OUT, { recursive: true });
writeFileSync(ANSWERS, "");
const outcomes = asked.map(ask);
const answers = readFileSync(ANSWERS, "utf8")
  .split("\n")
  .filter((line) => line !== "")
  .map((line) => JSON.parse(line) as Answer);
const figures = `${heading}\n\n${table(answers)}`;
const times = outcomes.map(({ text }) => text).join(", ");
appendFileSync(TABLES, `${figures}\n\n${times}\n\n`);
if (outcomes.every(({ isAnswered }) => isAnswered)) {
  writeResults(figures);
} else {
  console.error(`bench: ${times}. RESULTS.md is unchanged; what was answered is in ${TABLES}`);
  process.exitCode = 1;
}

function ask(benchmark: string): { readonly isAnswered: boolean; readonly text: string } {
  const startedMs = performance.now();
  const { status } = spawnSync(process.execPath, [join(import.meta.dirname, `${benchmark}.ts`)], { stdio: "inherit" });
  const seconds = Math.round((performance.now() - startedMs) / 1000);
  const text = `${benchmark} ${status === 0 ? "took" : "failed after"} ${seconds} s`;
  console.log(`bench: ${text}`);
  return { isAnswered: status === 0, text };
}

/**
 * Replaces the first table of RESULTS.md, or the benchmark's own table if it ran alone and has one. The rest of the
 * page is kept.
 */
function writeResults(figures: string): void {
  const before = readFileSync(RESULTS, "utf8");
  const own = `<!-- figures of ${asked.join(" ")}: written by bench/run.ts -->`;
  const begin = before.includes(own) ? own : "<!-- figures: written by bench/run.ts -->";
  const end = "<!-- end of figures -->";
  const from = before.indexOf(begin);
  const to = before.indexOf(end, from);
  if (from < 0 || to < from) throw new Error("RESULTS.md has lost the marks around its figures");
  const text = `${begin}\n\n${figures}\n\n${end}`;
  writeFileSync(RESULTS, before.slice(0, from) + text + before.slice(to + end.length));
}

function circumstances(): string {
  const git = (...args: string[]): string => execFileSync("git", args, { encoding: "utf8" }).trim();
  const dirty = git("status", "--porcelain", "--untracked-files=no") === "" ? "" : " plus uncommitted changes";
  return [
    `- commit ${git("rev-parse", "--short=12", "HEAD")}${dirty}, ${new Date().toISOString().slice(0, 10)}`,
    `- ${cpus().length} x ${cpus()[0]!.model}, ${Math.round(totalmem() / 2 ** 30)} GiB, Linux ${release().split("-")[0]}, load average ${loadavg()[0]!.toFixed(2)}`,
    `- ${[...otherVersions(), `Node ${process.version}`].join(", ")}`,
    `- fdatasync of 4 KiB: p50 ${Math.round(flushMicros())} us`,
  ].join("\n");
}

function table(rows: readonly Answer[]): string {
  const hasEtcd = KINDS.includes("etcd");
  const head = [
    "question",
    ...KINDS.map((kind) => (kind === "quorate" ? "Quorate" : kind)),
    ...OTHERS.map((other) => (other === "etcd" ? "ratio (rounds)" : "to before (rounds)")),
    ...(hasEtcd ? ["at least", "goal"] : []),
  ];
  const body = rows.map((answer) => {
    const { question: benchmark, seen } = answer;
    const ratios = OTHERS.map((other) => {
      const { ofMedians, least, most } = ratioTo(other, answer);
      const mark = other === "etcd" && ofMedians < benchmark.least ? " **below**" : "";
      return `**${figure(ofMedians)}x** (${figure(least)} to ${figure(most)})${mark}`;
    });
    const owed = hasEtcd ? [`${benchmark.least}x`, `${benchmark.aim}x`] : [];
    return [benchmark.name, ...KINDS.map((kind) => cellOf(seen[kind])), ...ratios, ...owed];
  });
  return [head, head.map(() => "---"), ...body].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function flushMicros(): number {
  const directory = mkdtempSync(join(process.env.BENCH_DIR ?? tmpdir(), "bench-flush-"));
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
