/**
 * Runs one benchmark on the servers interleaved, A B A B ..., and reports ratios of medians. Noisy neighbors can change
 * a single run by a factor of two, and only interleaving cancels that out.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import type { LoadResult } from "./closed-loop.ts";
import { KINDS, type ServerKind } from "./servers.ts";

export interface Benchmark {
  readonly name: string;
  /** The minimum ratio to etcd that Quorate must keep, and its target ratio. */
  readonly least: number;
  readonly aim: number;
  /** Whether a higher or a lower value is the better one; the ratio printed is always "how many times better". */
  readonly better: "higher" | "lower";
  /** Default: {@link ROUNDS}. */
  readonly rounds?: number;
}

export interface Measurement {
  readonly value: number;
  readonly unit: string;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly longestMs?: number;
  readonly cpuMicrosPerCall?: number;
  readonly [extra: string]: number | string | undefined;
}

/** The values that one result row extracts from a measurement shared with other rows. */
export type Figures = Pick<Measurement, "value" | "p50Ms" | "p99Ms" | "longestMs" | "cpuMicrosPerCall">;

/** How many times better Quorate is than another server: by the medians, and in the lowest and the highest round. */
export interface Ratio {
  readonly ofMedians: number;
  readonly least: number;
  readonly most: number;
}

/** One element for each round; none for a server that is not among {@link KINDS}. */
export type ByServer<Seen> = Readonly<Record<ServerKind, readonly Seen[]>>;

export interface Answer {
  readonly question: Benchmark;
  readonly seen: ByServer<Measurement>;
}

/** The servers of this run with which Quorate is compared. */
export const OTHERS: readonly ServerKind[] = KINDS.filter((kind) => kind !== "quorate");
export const ROUNDS: number = roundsOr(5);
const OUT = join(import.meta.dirname, "../out");

/** Returns the number of rounds: BENCH_ROUNDS if it is set, else the benchmark's `usual` number. */
export function roundsOr(usual: number): number {
  const rounds = Number(process.env.BENCH_ROUNDS ?? usual);
  if (!Number.isInteger(rounds) || rounds < 1) throw new Error("BENCH_ROUNDS must be a whole number from 1 on");
  return rounds;
}

export async function compare(
  benchmark: Benchmark,
  measure: (kind: ServerKind) => Promise<Measurement>,
): Promise<void> {
  const answer: Answer = { question: benchmark, seen: await interleaved(benchmark.rounds ?? ROUNDS, measure) };
  console.log(linesOf(answer));
  mkdirSync(OUT, { recursive: true });
  appendFileSync(join(OUT, "answers.jsonl"), `${JSON.stringify(answer)}\n`);
}

/** Runs a measurement on the servers interleaved, for use by several result rows. */
export async function interleaved<Seen>(
  rounds: number,
  measure: (kind: ServerKind) => Promise<Seen>,
): Promise<ByServer<Seen>> {
  const seen: Record<ServerKind, Seen[]> = { etcd: [], before: [], quorate: [] };
  for (let round = 0; round < rounds; round++) for (const kind of KINDS) seen[kind].push(await measure(kind));
  return seen;
}

/**
 * Returns a function that records result rows from shared measurements. Its `value` extracts each row's figure, with or
 * without percentiles.
 */
export function rowsOf<Seen>(seen: ByServer<Seen>, better: Benchmark["better"] = "lower") {
  return async (
    name: string,
    least: number,
    aim: number,
    value: (each: Seen) => number | Figures,
    unit: string,
  ): Promise<void> => {
    const turn: Record<ServerKind, number> = { etcd: 0, before: 0, quorate: 0 };
    await compare({ name, least, aim, better, rounds: seen.quorate.length }, async (kind) => {
      const measured = value(seen[kind][turn[kind]++]!);
      return typeof measured === "number" ? { value: measured, unit } : { ...measured, unit };
    });
  };
}

/** Returns a load's throughput, with its latency percentiles and the server's CPU time per call. */
export function rateOf({ perSecond, p50Ms, p99Ms, cpuMicrosPerCall }: LoadResult): Figures {
  return { value: perSecond, p50Ms, p99Ms, cpuMicrosPerCall };
}

export function ratioTo(other: ServerKind, { question: benchmark, seen }: Answer): Ratio {
  const ratioOf = (ours: number, theirs: number): number =>
    benchmark.better === "higher" ? ours / theirs : theirs / ours;
  const rounds = seen[other].map((theirs, i) => ratioOf(seen.quorate[i]!.value, theirs.value));
  const ofMedians = ratioOf(medianOf(seen.quorate, "value"), medianOf(seen[other], "value"));
  return { ofMedians, least: Math.min(...rounds), most: Math.max(...rounds) };
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** The median of one field over the rounds; NaN where it was not measured. */
function medianOf(measurements: readonly Measurement[], field: keyof Figures): number {
  return median(measurements.map((each) => each[field] ?? Number.NaN));
}

/** Formats the medians of one server's rounds as a table cell. */
export function cellOf(measurements: readonly Measurement[]): string {
  const of = (field: keyof Figures): string => figure(medianOf(measurements, field));
  const { unit, p50Ms, longestMs, cpuMicrosPerCall } = measurements[0]!;
  const parts = [`${of("value")}${unit}`];
  if (p50Ms !== undefined) parts.push(`p50 ${of("p50Ms")} ms, p99 ${of("p99Ms")} ms`);
  if (longestMs !== undefined) parts.push(`longest ${of("longestMs")} ms`);
  if (cpuMicrosPerCall !== undefined) parts.push(`${of("cpuMicrosPerCall")} us CPU`);
  return parts.join("; ");
}

function linesOf(answer: Answer): string {
  const { question: benchmark, seen } = answer;
  const ratios = OTHERS.map((other) => {
    const { ofMedians, least, most } = ratioTo(other, answer);
    const owed = other === "etcd" ? `; at least ${benchmark.least}x, goal ${benchmark.aim}x` : "";
    return `${`to ${other}`.padEnd(10)} ${figure(ofMedians)}x (rounds ${figure(least)} to ${figure(most)}${owed})`;
  });
  return [benchmark.name, ...KINDS.map((kind) => `${kind.padEnd(10)} ${cellOf(seen[kind])}`), ...ratios].join("\n  ");
}

export function figure(value: number): string {
  if (value >= 100) return Math.round(value).toLocaleString("en-US");
  return value >= 10 ? value.toFixed(1) : value.toPrecision(3);
}
