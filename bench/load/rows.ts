/**
 * A row of the results, and its statistics. Servers are compared within each round, where the machine's speed was most
 * alike. A row's ratio is the median of those ratios, and its spread reaches from the lowest to the highest.
 */
import type { ServerKind } from "./servers.ts";

/** What a row must reach besides its ratio. */
export interface Conditions {
  /** True if the ratio must hold in the worst round, and not only in the median. Default: false. */
  readonly isForEveryRound?: boolean;
  /** The worst value that Quorate may have, in the row's unit. Default: none. */
  readonly bound?: number;
}

export interface Benchmark extends Conditions {
  readonly name: string;
  /** The minimum ratio to etcd that Quorate must keep. */
  readonly least: number;
  /** Whether a higher or a lower value is the better one; the ratio printed is always "how many times better". */
  readonly better: "higher" | "lower";
}

export interface Measurement {
  readonly value: number;
  readonly unit: string;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly longestMs?: number;
  readonly cpuMicrosPerCall?: number;
  /** Further figures for the cell, by the text that follows each. A median of zero is left out. */
  readonly details?: Readonly<Record<string, number>>;
  /** Like `details`, but the cell gets the highest figure of all rounds, which a median would hide. */
  readonly worstDetails?: Readonly<Record<string, number>>;
  readonly [extra: string]: unknown;
}

/** The values that one result row extracts from a measurement shared with other rows. */
export type Figures = Pick<Measurement, Field | "details" | "worstDetails">;
type Field = "value" | "p50Ms" | "p99Ms" | "longestMs" | "cpuMicrosPerCall";

/** One element for each round; none for a server that was not measured. */
export type ByServer<Seen> = Readonly<Record<ServerKind, readonly Seen[]>>;

export interface Row {
  readonly benchmark: Benchmark;
  readonly seen: ByServer<Measurement>;
}

/** How many times better Quorate is than another server: in the median, the worst and the best round. */
export interface Ratio {
  readonly median: number;
  readonly worst: number;
  readonly best: number;
}

export function ratioTo(other: ServerKind, { benchmark, seen }: Row): Ratio {
  const rounds = seen[other].map(({ value: theirs }, i) => {
    const ours = seen.quorate[i]!.value;
    return benchmark.better === "higher" ? ours / theirs : theirs / ours;
  });
  return { median: median(rounds), worst: Math.min(...rounds), best: Math.max(...rounds) };
}

/** Returns false if a round has no value, or a rate of zero, either of which would make the ratio meaningless. */
export function hasAllFigures({ benchmark, seen }: Row): boolean {
  const values = Object.values(seen).flatMap((rounds) => rounds.map(({ value }) => value));
  return values.every((value) => Number.isFinite(value) && (benchmark.better === "lower" || value > 0));
}

/** Returns true if the row misses its minimum ratio to etcd, or one of its conditions. */
export function isBelow(row: Row): boolean {
  const { least, better, isForEveryRound = false, bound } = row.benchmark;
  const ratio = ratioTo("etcd", row);
  const value = medianOf(row.seen.quorate, "value");
  return (
    (isForEveryRound ? ratio.worst : ratio.median) < least ||
    (bound !== undefined && (better === "higher" ? value < bound : value > bound))
  );
}

/** Compares Quorate with its earlier build. A row is "lost" if its loss is larger than its spread. */
export function lossOf(row: Row): "lost" | "worse in every round" | null {
  const { median, worst, best } = ratioTo("before", row);
  if (1 - median > best - worst) return "lost";
  return best < 1 ? "worse in every round" : null;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** The median of one field over the rounds; NaN where it was not measured. */
export function medianOf(measurements: readonly Measurement[], field: Field): number {
  return median(measurements.map((each) => each[field] ?? Number.NaN));
}

/** Formats the medians of one server's rounds as a table cell. */
export function cellOf(kind: ServerKind, { benchmark, seen }: Row): string {
  const of = (field: Field): string => figure(medianOf(seen[kind], field));
  const { unit, p50Ms, longestMs, cpuMicrosPerCall, details = {}, worstDetails = {} } = seen[kind][0]!;
  const parts = [`${of("value")}${unit}`];
  if (benchmark.isForEveryRound === true) {
    const worstOf = benchmark.better === "higher" ? Math.min : Math.max;
    parts.push(`worst round ${figure(worstOf(...seen[kind].map(({ value }) => value)))}${unit}`);
  }
  if (p50Ms !== undefined) parts.push(`p50 ${of("p50Ms")} ms, p99 ${of("p99Ms")} ms`);
  if (longestMs !== undefined) parts.push(`longest ${of("longestMs")} ms`);
  if (cpuMicrosPerCall !== undefined) parts.push(`${of("cpuMicrosPerCall")} us CPU`);
  for (const label of Object.keys(details)) {
    const value = median(seen[kind].map((each) => each.details![label]!));
    if (value !== 0) parts.push(`${value} ${label}`);
  }
  for (const label of Object.keys(worstDetails)) {
    const values = seen[kind].map((each) => each.worstDetails![label]!).filter((value) => value !== 0);
    if (values.length > 0) parts.push(`${Math.max(...values)} ${label} (${values.length}/${seen[kind].length})`);
  }
  return parts.join("; ");
}

/** Formats the ratio to another server with its spread. A spread that includes 1 shows no winner. */
export function ratioCellOf(other: ServerKind, row: Row): string {
  const { median, worst, best } = ratioTo(other, row);
  return `${worst <= 1 && best >= 1 ? "about equal" : `**${figure(median)}x**`} (${figure(worst)} to ${figure(best)})`;
}

export function figure(value: number): string {
  if (value >= 100) return Math.round(value).toLocaleString("en-US");
  return value >= 10 ? value.toFixed(1) : value.toPrecision(3);
}
