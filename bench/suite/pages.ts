/** Formats rows as the tables of RESULTS.md and of the README, and puts them between the marks on those pages. */
import { cellOf, lossOf, type Row, ratioCellOf } from "../load/rows.ts";
import type { ServerKind } from "../load/servers.ts";

/** The rows of the README's table: the name in RESULTS.md, and the label in the README. */
export const HEADLINES: readonly (readonly [string, string])[] = [
  ["one member, steady: CPU", "Kubernetes with 5,000 nodes, one member: CPU"],
  ["one member, steady: write p99", "The same: p99 of writes"],
  ["one member, lists in pages of 10,000: CPU", "Three lists of 150,000 pods at once, beside those writes: CPU"],
  ["one member, lists in pages of 10,000: write p99", "The same: p99 of writes meanwhile"],
  ["one member: peak RSS", "The same: peak RSS, with etcd's mapped file"],
  ["put 256 B, 10 connections x 100", "Puts, one member, 1,000 in flight"],
  ["three members: put 256 B, 10 connections x 100", "Puts, three members, 1,000 in flight"],
  ["etcd's tool: put 256 B, 10 connections x 100", "Puts from etcd's `benchmark` tool, one member"],
  ["put 256 B, 1 client", "Puts of one client"],
  ["range one key, linearizable, 10 connections x 100", "Linearizable reads, 1,000 in flight"],
  ["pod updates, 12 kB, 10 connections x 10", "Kubernetes pod updates"],
  ["updates of 1,000,000 node leases, 100 in flight: p99", "p99 of node lease updates"],
  [
    "three members: leader killed, until the next write",
    "Failover when the leader's process dies and its port is closed",
  ],
  ["RSS after loading 1M keys", "Memory with a million keys"],
  ["RSS idle, empty", "Memory of an empty member"],
];

/** Returns the table of `rows`, with a column for each of `kinds`. */
export function tableOf(rows: readonly Row[], kinds: readonly ServerKind[]): string {
  const columns: [string, (row: Row) => string][] = [["benchmark", (row) => row.benchmark.name]];
  for (const kind of kinds) columns.push([kind === "quorate" ? "Quorate" : kind, (row) => cellOf(kind, row)]);
  if (kinds.includes("before")) {
    const markOf = (row: Row): string => (lossOf(row) === null ? "" : ` **${lossOf(row)}**`);
    columns.push(["to before (spread)", (row) => ratioCellOf("before", row) + markOf(row)]);
  }
  if (kinds.includes("etcd")) columns.push(["ratio (spread)", (row) => ratioCellOf("etcd", row)]);
  return markdown([columns.map(([head]) => head), ...rows.map((row) => columns.map(([, cell]) => cell(row)))]);
}

/** Returns the README's table and the sentences below it, from the comparisons that the text of RESULTS.md has. */
export function summaryOf(results: string): string {
  const compared = [...results.matchAll(/^\| (.+) \| (.+) \| (.+) \| ((?:\*\*[\d.,]+x\*\*|about equal) .+) \|$/gm)];
  const lines = HEADLINES.flatMap(([name, label]) => {
    const cells = compared.find((each) => each[1] === name)?.slice(2, 5);
    return cells === undefined ? [] : [[label, ...cells.map((cell) => cell.split(";")[0]!)]];
  });
  const behind = compared.filter((each) => each[4]!.startsWith("**0."));
  const equal = compared.filter((each) => each[4]!.startsWith("about"));
  const runs = [...results.matchAll(/, (\d+) rounds(?:\n-|;) (\d+) cores/g)];
  const [rounds, cores] = [1, 2].map((i) => [...new Set(runs.map((run) => run[i]))].join(" or "));
  return `${markdown([["", "etcd", "Quorate", "times better (spread)"], ...lines])}

These are medians of ${rounds} interleaved rounds, on ${cores} cores that the servers share with the load generator.
[The benchmarks](bench/RESULTS.md) have the method and all ${compared.length} comparisons. etcd is ahead in ${behind.length} of them, and ${equal.length} are about equal.`;
}

/** Replaces the text between the marks named `name`. Throws if the page lacks them. */
export function withFigures(page: string, name: string, figures: string): string {
  const begin = `<!-- ${name}: written by bench/run.ts -->`;
  const from = page.indexOf(begin);
  const to = page.indexOf("<!-- end of figures -->", from);
  if (from < 0 || to < 0) throw new Error(`the page has lost the marks around "${name}"`);
  return `${page.slice(0, from)}${begin}\n\n${figures}\n\n${page.slice(to)}`;
}

function markdown([head = [], ...body]: readonly (readonly string[])[]): string {
  return [head, head.map(() => "---"), ...body].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
