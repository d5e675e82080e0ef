/** Lays out the tables of `quorate cluster status`: with every column for a pipe, or within the width of a terminal. */
import { columnWidths, tableLines } from "@quorate/platform/table";
import { printable, wrapped } from "@quorate/platform/terminal-text";

type Row = readonly string[];

/** The columns that a terminal omits, in this order, until a table fits. */
const EXPENDABLE: readonly string[] = [
  "APPLIED",
  "INDEX",
  "TERM",
  "RECLAIMABLE",
  "VERSION",
  "ID",
  "PRIORITY",
  "DB SIZE",
  "FOLLOWS",
  "ZONE",
  "QUOTA USED",
  "ENDPOINT",
  "LAG",
];
/** The columns of sentences, which a terminal shows below their row. */
const REMARKS: readonly string[] = ["ERRORS", "ACCESS"];
const GAP = "  ";

/** Renders a table with a border like that of etcdctl 3.6 and earlier. Each column is as wide as its widest cell. */
export function borderedTable(columns: Row, unescaped: readonly Row[]): string {
  const rows = unescaped.map((row) => row.map(printable));
  const widths = columnWidths([columns, ...rows]);
  const rule = `+${widths.map((width) => "-".repeat(width + 2)).join("+")}+`;
  const [head, ...body] = tableLines([columns, ...rows], { widths, left: "| ", gap: " | ", right: " |" });
  return [rule, head, rule, ...body, rule].join("\n");
}

/** Renders a table without a border, with the columns that fit into `width`. */
export function fittedTable(columns: Row, unescaped: readonly Row[], width: number): string {
  const rows = unescaped.map((row) => row.map(printable));
  const widths = columnWidths([columns, ...rows]);
  let shown = [...columns.keys()].filter((i) => !REMARKS.includes(columns[i]!));
  const totalWidth = (): number => shown.reduce((sum, i) => sum + widths[i]! + GAP.length, -GAP.length);
  for (const column of EXPENDABLE) if (totalWidth() > width) shown = shown.filter((i) => columns[i] !== column);

  const [head, ...body] = tableLines(
    [columns, ...rows].map((row) => shown.map((i) => row[i]!)),
    { gap: GAP },
  );
  const remarkOf = (row: Row): string => row.filter((_cell, i) => REMARKS.includes(columns[i]!)).join(" ");
  return [head, ...rows.flatMap((row, i) => [body[i], ...wrapped(remarkOf(row), width, GAP)])].join("\n");
}
