/**
 * `npm run fuzz`: runs the parsers' property tests with new seeds. Each test file runs in its own process, in sequence,
 * so that a parser that hangs or crashes is reported like any other failure.
 */
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { RoundReport } from "@quorate/platform/testing";
import { PARSERS } from "./parsers.ts";

const USAGE = `Usage: npm run fuzz -- [NAME...] [--minutes N] [--seed N]

Tries the parsers with valid, damaged and oddly cut input, in rounds of one seed each.

  NAME         only the parser of this name, or else those that have it in theirs; default: all
  --minutes N  the time that they share; default 5. Each gets at least one round, and with 0 exactly one
  --seed N     the seed of the first round, below 2^30; default: a random one
  --list       prints the names and the test files
  --help       prints this

A failure prints the command that repeats it. Exit code: 0 all held, 1 a property failed, 2 wrong usage.`;

const PACKAGES = join(import.meta.dirname, "../../packages");
/** Later rounds count on from the seed, and must stay within 32 bits. */
const SEED_END = 2 ** 30;
/** A round takes seconds at most, so a process that exceeds its time share by this much is assumed to hang. */
const HANG_TIMEOUT_MS = 120_000;

interface FuzzOptions {
  readonly names: readonly string[];
  readonly minutes: number;
  readonly seed: number;
}

interface Outcome {
  readonly passed: readonly NonNullable<RoundReport["passed"]>[];
  /** Null if all properties held. */
  readonly failure: { readonly seed: number; readonly output: string } | null;
}

const fuzzOptions = parseOptions(process.argv.slice(2));
if (fuzzOptions !== null) fuzz(fuzzOptions);

function fuzz({ names, minutes, seed }: FuzzOptions): void {
  const untilMs = performance.now() + minutes * 60_000;
  const repeats: string[] = [];
  console.log(`seeds from ${seed} on\n${row("parser", "rounds", "cases", "refused")}`);
  for (const [i, name] of names.entries()) {
    const shareMs = Math.max(0, untilMs - performance.now()) / (names.length - i);
    const { passed, failure } = tryFile(join(PACKAGES, PARSERS[name]!), seed, shareMs);
    const total = (figure: "caseCount" | "refusalCount"): number => passed.reduce((sum, each) => sum + each[figure], 0);
    console.log(row(name, passed.length, total("caseCount"), total("refusalCount") || "-"));
    if (failure === null) continue;
    console.log(`\n${name} FAILED\n${failure.output}`);
    repeats.push(`npm run fuzz -- ${name} --seed ${failure.seed} --minutes 0`);
  }
  console.log(repeats.length === 0 ? "all properties held" : `to repeat what failed:\n${repeats.join("\n")}`);
  process.exitCode = repeats.length === 0 ? 0 : 1;
}

function tryFile(path: string, seed: number, shareMs: number): Outcome {
  const directory = mkdtempSync(join(tmpdir(), "quorate-fuzz-"));
  const reportPath = join(directory, "rounds");
  writeFileSync(reportPath, "");
  const asked = { FUZZ_SEED: `${seed}`, FUZZ_SECONDS: `${shareMs / 1000}`, FUZZ_REPORT: reportPath };
  const child = spawnSync(process.execPath, ["--test-only", "--test-force-exit", "--test-reporter=spec", path], {
    // Under another test runner, Node would report in that runner's binary format.
    env: { ...process.env, ...asked, NODE_TEST_CONTEXT: undefined },
    encoding: "utf8",
    timeout: Math.ceil(shareMs) + HANG_TIMEOUT_MS,
    killSignal: "SIGKILL",
  });
  const lines = readFileSync(reportPath, "utf8").split("\n").slice(0, -1);
  rmSync(directory, { recursive: true });
  const reports = lines.map((line): RoundReport => JSON.parse(line));
  const passed = reports.flatMap((report) => report.passed ?? []);
  if (child.status === 0 && passed.length > 0) return { passed, failure: null };
  const unfinished = reports.find((report, i) => report.passed === null && !reports[i + 1]?.passed);
  const where = unfinished === undefined ? "outside of a round" : `in "${unfinished.claim}"`;
  const ending = child.error?.message ?? child.signal ?? `exit code ${child.status}`;
  const output = `${child.stdout}${child.stderr}\n${where}: ${ending}\n`;
  return { passed, failure: { seed: unfinished?.seed ?? seed, output } };
}

/** Parses the arguments. Returns null after printing help, the list or a usage error. */
function parseOptions(args: string[]): FuzzOptions | null {
  const [text, truth] = [{ type: "string" }, { type: "boolean" }] as const;
  try {
    const options = { minutes: text, seed: text, list: truth, help: truth };
    const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
    const names = positionals.length === 0 ? Object.keys(PARSERS) : [...new Set(positionals.flatMap(namesLike))];
    const { minutes = "5", seed = `${randomInt(2, SEED_END / 2)}` } = values;
    if (!/^\d*\.?\d+$/.test(minutes)) throw new Error("--minutes takes a number from 0 on");
    if (!/^\d+$/.test(seed) || Number(seed) >= SEED_END) throw new Error("--seed takes a whole number below 2^30");
    if (values.help) console.log(USAGE);
    else if (values.list) for (const name of names) console.log(`${name.padEnd(20)} packages/${PARSERS[name]}`);
    else return { names, minutes: Number(minutes), seed: Number(seed) };
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    process.exitCode = 2;
  }
  return null;
}

function namesLike(word: string): string[] {
  const names = Object.hasOwn(PARSERS, word) ? [word] : Object.keys(PARSERS).filter((name) => name.includes(word));
  if (names.length === 0) throw new Error(`no parser has "${word}" in its name; --list prints them`);
  return names;
}

function row(name: string, ...figures: readonly (number | string)[]): string {
  return name.padEnd(20) + figures.map((figure) => `${figure}`.padStart(10)).join("");
}
