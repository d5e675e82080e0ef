/** Aggregates the members' statistics into the tables of `quorate top`, as text or as JSON. */

import {
  OTHERS,
  summedUsage,
  USAGE_TABLES,
  type Usage,
  type UsageFigures,
  type UsageNames,
  type UsageTable,
  usageIdOf,
} from "@quorate/api/messages";
import { combineHoldings } from "@quorate/health";
import { durationText, localTimeText, sizeText } from "@quorate/platform/formats";
import { columnWidths, tableLines } from "@quorate/platform/table";
import { printable } from "@quorate/platform/terminal-text";
import { holdingLines, holdingsJson } from "../session/holdings-table.ts";
import type { TrafficReports } from "./traffic-collector.ts";

/** The numeric columns, keyed by the names that --sort accepts. */
export const FIGURES = {
  calls: "calls",
  time: "timeMicros",
  in: "bytesIn",
  out: "bytesOut",
  scanned: "scannedKeys",
  changes: "changes",
} as const;

export interface View {
  readonly nowMs: number;
  /** The length of the time window that was requested from the members. */
  readonly lastMs: number;
  /** The number of rows per table, not counting the summary row for the rows that are not shown. */
  readonly limit: number;
  /** The column to sort by; undefined sorts by all columns combined. */
  readonly sort: keyof UsageFigures | undefined;
  /** The screen width. Names are truncated to fit it, as long as they stay readable. Infinity disables truncation. */
  readonly columns: number;
}

const TABLES = ["details", "clients", "methods", "prefixes"] as const;

/**
 * Returns the rows for each table with which the output fits into `lineCount` lines. The title takes one line. Each table
 * takes three besides its rows: an empty line, the headings, and the row that sums up the omitted rows.
 */
export function rowsThatFit({ missing, holdings }: TrafficReports, lineCount: number): number {
  const tableCount = TABLES.length + (holdings.some((each) => each.holdings.length > 0) ? 1 : 0);
  const rows = Math.floor((lineCount - 1 - missing.length) / tableCount) - 3;
  return Math.max(tableCount > TABLES.length ? 1 : 2, rows);
}

interface Row extends Usage {
  /** The members that served these calls, the one with the most calls first. */
  readonly members: readonly string[];
}

function rowsOf({ received }: TrafficReports, table: UsageTable, { limit, sort }: View): Row[] {
  const all = received.flatMap(({ name, top }) => top[table].map((row) => ({ name, row, id: usageIdOf(row, table) })));
  all.sort((a, b) => b.row.calls - a.row.calls);
  const rows = all.map(({ row }) => row);
  return summedUsage(rows, table, limit, sort).map((sum) => {
    const members = isOthers(sum, table) ? [] : all.filter(({ id }) => id === usageIdOf(sum, table));
    return { ...sum, members: members.map(({ name }) => name) };
  });
}

function isOthers(row: Usage, table: UsageTable): boolean {
  return USAGE_TABLES[table].every((name) => row[name] === OTHERS);
}

/** Formats the tables as JSON. Times are Unix times in milliseconds. */
export function jsonOf(reports: TrafficReports, view: View): string {
  const { nowMs } = view;
  const members = reports.received.map(({ name, top }) => ({
    name,
    fromMs: nowMs - top.coveredMs,
    knownFromMs: nowMs - top.knownMs,
  }));
  const missing = reports.missing.map(({ name, why }) => ({ name, why }));
  const tables = TABLES.map((table) => {
    const shown = [...USAGE_TABLES[table], ...Object.values(FIGURES), "members"] as const;
    return [table, rowsOf(reports, table, view).map((row) => Object.fromEntries(shown.map((key) => [key, row[key]])))];
  });
  const holdings = holdingsJson(combineHoldings(reports.holdings));
  return JSON.stringify({ untilMs: nowMs, members, missing, ...Object.fromEntries(tables), holdings });
}

export function textOf(reports: TrafficReports, view: View): string {
  const { nowMs, lastMs } = view;
  const { received, missing } = reports;
  const lines: string[] = [];
  if (received.length > 0) {
    const coveredMs = Math.max(...received.map(({ top }) => top.coveredMs));
    const names = received.map(({ name }) => name).join(", ");
    lines.push(`Calls at ${names} since ${localTimeText(nowMs - coveredMs)} (${durationText(coveredMs)})`);
  }
  for (const { name, top } of received.filter(({ top }) => top.knownMs < lastMs)) {
    lines.push(
      `${name} has no statistics before ${localTimeText(nowMs - top.knownMs)}: they are reset at each start, and kept for two days.`,
    );
  }
  for (const { name, why } of missing) lines.push(`${name} ${why}`);
  for (const table of TABLES) {
    const rows = rowsOf(reports, table, view);
    if (rows.length > 0) lines.push("", ...linesOf(rows, table, view));
  }
  const held = holdingLines(combineHoldings(reports.holdings), view.limit, true);
  if (held.length > 0) lines.push(...(lines.length > 0 ? [""] : []), ...held);
  return lines.map((line) => `${line}\n`).join("");
}

/** The columns that are dropped, in this order, if the screen is too narrow even with truncated names. */
const DISPENSABLE = ["scannedKeys", "bytesIn", "timeMicros"] as const;

function linesOf(rows: readonly Row[], table: UsageTable, { columns, sort }: View): string[] {
  const hasUsers = rows.some(({ user }) => user !== "" && user !== OTHERS);
  const order: readonly (keyof UsageNames)[] = ["program", "user", "address", "method", "prefix"];
  const names = order.filter(
    (name) => (USAGE_TABLES[table] as readonly string[]).includes(name) && (name !== "user" || hasUsers),
  );
  const linesWithout = (dropped: readonly (keyof UsageFigures)[]): string[] => {
    const figures = Object.entries(FIGURES).filter(([, figure]) => figure === sort || !dropped.includes(figure));
    const headings = [...names, "at", ...figures.map(([name]) => name)].map((name) => name.toUpperCase());
    const cells = rows.map((row) => [
      ...names.map((name, i) => (i > 0 && isOthers(row, table) ? "" : printable(row[name]) || "-")),
      row.members.join(),
      ...figures.map(([, figure]) => figureText(figure, row[figure])),
    ]);
    return aligned([headings, ...cells], names.length + 1, columns);
  };
  for (let count = 0; ; count++) {
    const lines = linesWithout(DISPENSABLE.slice(0, count));
    if (lines[0]!.length <= columns || count === DISPENSABLE.length) return lines;
  }
}

/** Names are never truncated to fewer than this many characters, because shorter names would be meaningless. */
const CUT_WIDTH_MIN = 15;

/**
 * Aligns the cells into columns. The first `textCount` columns are left-aligned text, and the others are right-aligned
 * numbers.
 */
function aligned(lines: readonly (readonly string[])[], textCount: number, columns: number): string[] {
  const widths = columnWidths(lines);
  while (widths.reduce((sum, width) => sum + width + 2, -2) > columns) {
    const widest = Math.max(...widths.slice(0, textCount));
    if (widest <= CUT_WIDTH_MIN) break;
    widths[widths.indexOf(widest)]!--;
  }

  const cut = (cell: string, i: number): string =>
    cell.length > widths[i]! ? `${cell.slice(0, widths[i]! - 1)}…` : cell;
  return tableLines(
    lines.map((cells) => cells.map(cut)),
    { widths, align: (i) => (i < textCount ? "left" : "right") },
  );
}

function figureText(figure: keyof UsageFigures, amount: number): string {
  if (amount === 0) return "-";
  if (figure === "timeMicros") return durationText(amount / 1000);
  return figure === "bytesIn" || figure === "bytesOut" ? sizeText(amount) : countText(amount);
}

function countText(count: number): string {
  if (count < 1e6) return count.toLocaleString("en-US");
  return count < 1e9 ? `${(count / 1e6).toFixed(1)} M` : `${(count / 1e9).toFixed(1)} G`;
}
