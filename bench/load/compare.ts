/**
 * Runs one benchmark on the servers interleaved, A B, B A, A B ..., and reports its rows. Noisy neighbors can change a
 * single run by a factor of two, and only interleaving cancels that out.
 */
import type { LoadResult } from "./closed-loop.ts";
import { unfrozen } from "./freezes.ts";
import {
  type Benchmark,
  type ByServer,
  type Conditions,
  cellOf,
  type Figures,
  hasAllFigures,
  type Measurement,
  type Row,
  ratioCellOf,
} from "./rows.ts";
import { KINDS, type ServerKind } from "./servers.ts";
import { ROUNDS } from "./settings.ts";

/** The names of the rows that an interrupted run has measured already. bench/run.ts sets this variable. */
export const MEASURED: readonly string[] = JSON.parse(process.env.QUORATE_BENCH_MEASURED ?? "[]");

/** Measures and reports one row. A failure is printed and sets the exit code, so that the next row is still measured. */
export async function compare(
  benchmark: Benchmark,
  measure: (kind: ServerKind) => Promise<Measurement>,
  rounds: number = ROUNDS,
): Promise<void> {
  if (MEASURED.includes(benchmark.name)) return;
  try {
    await report({ benchmark, seen: await interleaved(rounds, measure) });
  } catch (error) {
    console.error(`${benchmark.name} failed:`, error);
    process.exitCode = 1;
  }
}

/** Runs a measurement on the servers interleaved, for use by several result rows. */
export async function interleaved<Seen>(
  rounds: number,
  measure: (kind: ServerKind) => Promise<Seen>,
): Promise<ByServer<Seen>> {
  const seen: Record<ServerKind, Seen[]> = { etcd: [], before: [], quorate: [] };
  for (let round = 0; round < rounds; round++) {
    for (const kind of orderOf(round)) seen[kind].push(await unfrozen(() => measure(kind)));
  }
  return seen;
}

/** Lets the next measurement use the machine during `wait`. Resolves when `wait` has, and it is the caller's turn again. */
export type WhileIdle = <T>(wait: () => Promise<T>) => Promise<T>;

/**
 * Like {@link interleaved}, for measurements that wait long for an idle server. The measurements of `roundsAtOnce`
 * rounds take turns: only one runs at a time, except for what it passes to `whileIdle`.
 */
export async function overlapped<Seen>(
  rounds: number,
  roundsAtOnce: number,
  measure: (kind: ServerKind, whileIdle: WhileIdle) => Promise<Seen>,
): Promise<ByServer<Seen>> {
  const seen: Record<ServerKind, Seen[]> = { etcd: [], before: [], quorate: [] };
  let lastTurn = Promise.resolve();
  /** Waits for the earlier turns, and returns the function that ends this one. */
  const takeTurn = async (): Promise<() => void> => {
    const [earlier, { promise, resolve }] = [lastTurn, Promise.withResolvers<void>()];
    lastTurn = promise;
    await earlier;
    return resolve;
  };
  const run = async (round: number, kind: ServerKind): Promise<void> => {
    let endTurn = await takeTurn();
    const whileIdle: WhileIdle = async (wait) => {
      endTurn();
      const result = await wait();
      endTurn = await takeTurn();
      return result;
    };
    seen[kind][round] = await measure(kind, whileIdle).finally(() => endTurn());
  };
  for (let round = 0; round < rounds;) {
    const runs: Promise<void>[] = [];
    for (const end = Math.min(rounds, round + roundsAtOnce); round < end; round++) {
      for (const kind of orderOf(round)) runs.push(run(round, kind));
    }
    // A failure is thrown only after the other measurements have stopped their servers.
    await Promise.allSettled(runs);
    await Promise.all(runs);
  }
  return seen;
}

/**
 * Like {@link interleaved}, on one server or cluster of each kind that stays for all rounds because it takes long to
 * prepare. `open` provides it to `use`, and disposes of it afterwards.
 */
export function interleavedOn<Subject, Seen>(
  rounds: number,
  open: (kind: ServerKind, use: (subject: Subject) => Promise<ByServer<Seen>>) => Promise<ByServer<Seen>>,
  measure: (subject: Subject) => Promise<Seen>,
): Promise<ByServer<Seen>> {
  return withEach(open, (subjectOf) => interleaved(rounds, (kind) => measure(subjectOf(kind))));
}

/** Runs `use` while `open` provides a server or cluster of each kind. */
export function withEach<Subject, T>(
  open: (kind: ServerKind, use: (subject: Subject) => Promise<T>) => Promise<T>,
  use: (subjectOf: (kind: ServerKind) => Subject) => Promise<T>,
): Promise<T> {
  const openRest = (subjects: readonly Subject[]): Promise<T> =>
    subjects.length === KINDS.length
      ? use((kind) => subjects[KINDS.indexOf(kind)]!)
      : open(KINDS[subjects.length]!, (subject) => openRest([...subjects, subject]));
  return openRest([]);
}

/** Every second round is reversed, so that no server always follows another's cleanup. */
export function orderOf(round: number): readonly ServerKind[] {
  return round % 2 === 0 ? KINDS : KINDS.toReversed();
}

/**
 * Returns a function that reports result rows from shared measurements. Its `value` extracts each row's figure, with or
 * without percentiles.
 */
export function rowsOf<Seen>(seen: ByServer<Seen>, better: Benchmark["better"] = "lower") {
  return (
    name: string,
    least: number,
    value: (each: Seen) => number | Figures,
    unit: string,
    conditions: Conditions = {},
  ): Promise<void> => {
    const of = (kind: ServerKind): Measurement[] =>
      seen[kind].map((each) => {
        const measured = value(each);
        return typeof measured === "number" ? { value: measured, unit } : { ...measured, unit };
      });
    const benchmark = { name, least, better, ...conditions };
    return report({ benchmark, seen: { etcd: of("etcd"), before: of("before"), quorate: of("quorate") } });
  };
}

/** Returns a load's throughput, with its latency percentiles and the server's CPU time per call. */
export function rateOf({ perSecond, p50Ms, p99Ms, cpuMicrosPerCall }: LoadResult): Figures {
  return { value: perSecond, p50Ms, p99Ms, cpuMicrosPerCall };
}

/** Prints the row, and sends it to bench/run.ts if that has started this process. Throws if a round has no figure. */
async function report(row: Row): Promise<void> {
  const cells = KINDS.map((kind) => `${kind.padEnd(10)} ${cellOf(kind, row)}`);
  const others = KINDS.filter((kind) => kind !== "quorate");
  const ratios = others.map((kind) => `${`to ${kind}`.padEnd(10)} ${ratioCellOf(kind, row).replaceAll("*", "")}`);
  console.log([row.benchmark.name, ...cells, ...ratios].join("\n  "));
  if (!hasAllFigures(row)) throw new Error(`a round of "${row.benchmark.name}" has measured nothing`);
  if (process.send !== undefined) await new Promise((resolve) => process.send!(row, undefined, undefined, resolve));
}
