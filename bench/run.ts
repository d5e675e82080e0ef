/**
 * `npm run bench`: builds this checkout, measures every row, and writes RESULTS.md, its chart and the README's table.
 *
 *   npm run bench                    all rows. After an interruption or a failure, it measures those that are missing
 *   npm run bench -- --fresh         discards the saved rows first
 *   npm run bench -- --large         also the large databases, which write 10 GB in each round
 *   npm run bench NAME…              only these files of bench/; prints their table, and saves nothing
 *   npm run bench control-plane      if the names make up one section of RESULTS.md: like a full run, for that section
 *
 *   ETCD=/path/to/etcd               the etcd to compare with; `none`: no etcd
 *   BEFORE=/path/to/dist/quorate.js  an earlier build of Quorate, against which each row is checked for a loss
 *   BENCH_DIR=/path                  a directory on the disk to be measured
 *   BENCH_ROUNDS=1                   the number of rounds; default: 5
 *   BENCH_SCALE=0.1                  shrinks data sets and durations, to try the benchmarks out
 *
 * The rows are saved in the directory `out`, with a report that includes BEFORE's columns. The committed pages are
 * written only from five rounds or more at full size.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { drawings, IMAGES } from "../docs/scripts/drawings.ts";
import { sleep } from "./load/closed-loop.ts";
import { isBelow, lossOf, type Row, ratioCellOf } from "./load/rows.ts";
import { KINDS, type ServerKind, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";
import { fileOf, runBenchmark } from "./suite/benchmark-process.ts";
import { ENTRIES, type Entry, sectionNamedBy } from "./suite/benchmarks.ts";
import { circumstancesOf, identityNow, measureFsyncMicros, ROOT, whyUnpublished } from "./suite/circumstances.ts";
import { HEADLINES, SUMMARY_PAGES, summaryOf, tableOf, withFigures } from "./suite/pages.ts";
import { SavedRun } from "./suite/saved-run.ts";

const REPORT = join(import.meta.dirname, "out/report.md");
/** How long a member runs before it has saved its compile cache. */
const COMPILE_CACHE_MS = 6000;
/** A benchmark is killed after this many times its estimated duration. */
const OVERRUN_MAX = 4;

const FLAG = { type: "boolean", default: false } as const;
const { values: flags, positionals: named } = parseArgs({
  options: { fresh: FLAG, large: FLAG },
  allowPositionals: true,
});
const isFullRun = named.length === 0;
for (const name of named) if (!existsSync(fileOf(name))) refuse(`there is no benchmark "${name}" in bench/`);
if (process.env.QUORATE === undefined)
  execFileSync(process.execPath, [join(ROOT, "build/build.js")], { stdio: "inherit" });
const namedSection = sectionNamedBy(named);
if (isFullRun) await runAll(ENTRIES.filter(({ isLarge }) => flags.large || !isLarge));
else if (namedSection !== null && whyUnpublished() === null) await runAll(namedSection);
else await runNamed();

async function runNamed(): Promise<void> {
  if (namedSection !== null) console.log(`bench: RESULTS.md will stay unchanged, because ${whyUnpublished()}`);
  const rows: Row[] = [];
  await fillCompileCaches();
  for (const name of named) {
    if (!(await runBenchmark({ name, environment: {}, limitMs: null, onRow: (row) => rows.push(row) })))
      process.exitCode = 1;
  }
  if (rows.length > 0) console.log(`\n${tableOf(rows, KINDS)}`);
  printMisses(rows);
}

async function runAll(entries: readonly Entry[]): Promise<void> {
  const saved = join(import.meta.dirname, isFullRun ? "out/run" : `out/run-${entries[0]!.name.split(":")[0]}`);
  if (flags.fresh) rmSync(saved, { recursive: true, force: true });
  const run = new SavedRun(saved, identityNow());
  const requireSameIdentity = (): void => {
    const conflict = run.conflictWith(identityNow());
    if (conflict !== null) refuse(`${conflict}; adding \`-- --fresh\` discards that run`);
  };
  const missing = (): Entry[] => entries.filter(({ name }) => run.outcomeOf(name)?.isComplete !== true);
  requireSameIdentity();
  const unpublished = whyUnpublished();
  if (unpublished !== null) console.log(`bench: RESULTS.md will stay unchanged, because ${unpublished}`);
  if (missing().length > 0) await fillCompileCaches();
  for (const entry of missing()) {
    await measure(entry, run);
    requireSameIdentity();
  }

  const rows = entries.flatMap(({ name }) => run.outcomeOf(name)!.rows);
  const heading = circumstancesOf(entries.map(({ name }) => run.outcomeOf(name)!.fsyncMicros))
    .map((fact) => `- ${fact}`)
    .join("\n");
  const report = [...sectionsOf(entries, run, KINDS)].map(([section, figures]) => `## ${section}\n\n${figures}`);
  writeFileSync(REPORT, `${[heading, ...report].join("\n\n")}\n`);
  printMisses(rows);
  console.log(`bench: the tables are in ${REPORT}`);
  const isPublished = unpublished === null && (isFullRun || missing().length === 0);
  if (isPublished) publish(heading, sectionsOf(entries, run, ["etcd", "quorate"]), rows);
  const failed = missing().map(({ name }) => name);
  if (failed.length > 0) refuse(`${failed.join(", ")} failed; the same command measures only what is missing`);
}

function printMisses(rows: readonly Row[]): void {
  for (const row of rows) {
    if (row.seen.etcd.length > 0 && isBelow(row)) console.log(`bench: below: ${row.benchmark.name}`);
    if (row.seen.before.length > 0 && lossOf(row) !== null)
      console.log(`bench: ${lossOf(row)}: ${row.benchmark.name}: ${ratioCellOf("before", row).replaceAll("*", "")}`);
  }
}

/** Runs one benchmark, and saves each row as it arrives. */
async function measure({ name, seconds, isLarge }: Entry, run: SavedRun): Promise<void> {
  const rows = new Map(run.outcomeOf(name)?.rows.map((row) => [row.benchmark.name, row]));
  const fsyncMicros = measureFsyncMicros();
  const save = (isComplete: boolean): void => run.save(name, { rows: [...rows.values()], isComplete, fsyncMicros });
  const startedMs = performance.now();
  const isComplete = await runBenchmark({
    name,
    environment: { QUORATE_BENCH_MEASURED: JSON.stringify([...rows.keys()]), ...(isLarge ? { ETCD: "none" } : {}) },
    limitMs: OVERRUN_MAX * seconds * 1000 * Math.max(1, ROUNDS / 5),
    onRow: (row) => {
      rows.set(row.benchmark.name, row);
      save(false);
    },
  });
  save(isComplete);
  const tookSeconds = Math.round((performance.now() - startedMs) / 1000);
  console.log(`bench: ${name} ${isComplete ? "took" : "failed after"} ${tookSeconds} s`);
}

/** Returns each section's table by its heading, with the names of the benchmarks whose rows are missing. */
function sectionsOf(entries: readonly Entry[], run: SavedRun, kinds: readonly ServerKind[]): Map<string, string> {
  const sections = new Map<string, string>();
  for (const [section, own] of Map.groupBy(entries, (entry) => entry.section)) {
    const rows = own.flatMap(({ name }) => run.outcomeOf(name)!.rows);
    const failed = own.filter(({ name }) => !run.outcomeOf(name)!.isComplete).map(({ name }) => `\`${name}\``);
    const table = tableOf(
      rows,
      kinds.filter((kind) => kind !== "etcd" || !own[0]!.isLarge),
    );
    const note =
      failed.length === 0 ? "" : `\n\nRows of ${failed.join(", ")} are missing, because the benchmark failed.`;
    const facts = circumstancesOf(own.map(({ name }) => run.outcomeOf(name)!.fsyncMicros));
    const date = own[0]!.isLarge || !isFullRun ? `Measured at ${facts.join("; ")}.\n\n` : "";
    sections.set(section, date + table + note);
  }
  return sections;
}

function publish(heading: string, sections: ReadonlyMap<string, string>, rows: readonly Row[]): void {
  const absent = HEADLINES.find(([name]) => !rows.some(({ benchmark }) => benchmark.name === name));
  if (isFullRun && absent !== undefined)
    refuse(`RESULTS.md is unchanged, because the README needs the row "${absent[0]}"`);
  const results = join(import.meta.dirname, "RESULTS.md");
  let page = readFileSync(results, "utf8");
  if (isFullRun) page = withFigures(page, "Circumstances", heading);
  for (const [section, figures] of sections) page = withFigures(page, section, figures);
  for (const [name, link] of SUMMARY_PAGES) {
    const path = join(ROOT, name);
    writeFileSync(path, withFigures(readFileSync(path, "utf8"), "Performance", summaryOf(page, link)));
  }
  writeFileSync(results, page);
  for (const [name, content] of Object.entries(drawings())) writeFileSync(join(IMAGES, name), content);
  console.log("bench: RESULTS.md, its chart and the README's table are written");
}

/** Starts each build once, because only the first start after an installation has to compile the code. */
async function fillCompileCaches(): Promise<void> {
  for (const kind of KINDS) if (kind !== "etcd") await withServer(kind, () => sleep(scaled(COMPILE_CACHE_MS)));
}

function refuse(message: string): never {
  console.error(`bench: ${message}`);
  process.exit(1);
}
