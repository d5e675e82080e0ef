/** Formats rows as the tables of RESULTS.md and of the README, and puts them between the marks on those pages. */
import { cellOf, lossOf, type Row, ratioCellOf } from "../load/rows.ts";
import type { ServerKind } from "../load/servers.ts";

/** The rows of the README's table: the name in RESULTS.md, and the label in the README. */
export const HEADLINES: readonly (readonly [string, string])[] = [
  ["three members: put 256 B, 10 connections x 100", "Concurrent puts, three members"],
  ["range one key, linearizable, 10 connections x 100", "Concurrent linearizable reads, one member"],
  ["three members: leader killed, until the next write", "Failover after the leader's process dies"],
  ["a follower's disk stalls: served from 5 s on", "Requests served once a follower's disk has hung for 5 s"],
  ["three members, steady: CPU", "Kubernetes with 5,000 nodes, three members: CPU"],
  ["three members, lists in pages of 10,000: CPU", "Listing 150,000 pods, three members: CPU"],
  ["three members, lists in pages of 10,000: write p99", "Write latency during those lists, p99"],
  ["three members: peak RSS", "Peak memory of a member with those lists"],
  ["RSS idle, empty", "Memory of an empty member"],
];

/** The pages that show {@link summaryOf}, each with its path to RESULTS.md. */
export const SUMMARY_PAGES: readonly (readonly [page: string, link: string])[] = [
  ["README.md", "bench/RESULTS.md"],
  ["site/front-page.md", "../bench/RESULTS.md"],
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
export function summaryOf(results: string, link: string): string {
  const compared = [...results.matchAll(/^\| (.+) \| (.+) \| (.+) \| ((?:\*\*[\d.,∞]+x\*\*|about equal) .+) \|$/gm)];
  const lines = HEADLINES.flatMap(([name, label]) => {
    const [, , etcd, quorate, ratio] = compared.find((each) => each[1] === name) ?? [];
    return ratio === undefined ? [] : [[label, rounded(etcd!), rounded(quorate!), verdictOf(ratio)]];
  });
  const behind = compared.filter((each) => each[4]!.startsWith("**0."));
  const equal = compared.filter((each) => each[4]!.startsWith("about"));
  const runs = [...results.matchAll(/, (\d+) rounds(?:\n-|;) (\d+) cores/g)];
  const [rounds, cores] = [1, 2].map((i) => [...new Set(runs.map((run) => run[i]))].join(" or "));
  return `${markdown([["", "etcd", "Quorate", "better"], ...lines])}

These are medians of ${rounds} rounds, on ${cores} cores that are shared with the load generator.
Of [all ${compared.length} comparisons](${link}), etcd wins ${behind.length}, and ${equal.length} are about equal.`;
}

/** Returns a cell's first figure with two significant digits, and its unit. */
function rounded(cell: string): string {
  return cell.split(";")[0]!.replace(/^[\d.,]+/, (digits) => twoDigits(Number(digits.replaceAll(",", ""))));
}

function verdictOf(ratioCell: string): string {
  if (ratioCell.startsWith("about")) return "about equal";
  const ratio = Number.parseFloat(ratioCell.replace(/[*,]/g, ""));
  return ratio > 1 ? `Quorate, ${twoDigits(ratio)}x` : `etcd, ${twoDigits(1 / ratio)}x`;
}

function twoDigits(value: number): string {
  return value.toLocaleString("en-US", { minimumSignificantDigits: 2, maximumSignificantDigits: 2 });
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
