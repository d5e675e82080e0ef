/** Lays out rows of text in columns. Every table that a command or a member prints goes through {@link tableLines}. */

export type TableRow = readonly string[];
export type Alignment = "left" | "right" | "center";

export interface TableLayout {
  /** The width of each column. A longer cell shifts the rest of its own row. Default: {@link columnWidths}. */
  readonly widths?: readonly number[];
  /** The alignment of the column with this index. Default: "left". */
  readonly align?: (column: number) => Alignment;
  /** What stands between two columns. Default: two spaces. */
  readonly gap?: string;
  /** What begins each line. Default: nothing. */
  readonly left?: string;
  /** What ends each line. Default: nothing, and then no line ends in a space. */
  readonly right?: string;
}

/** Returns one line for each row, without a newline. The cells are not escaped. */
export function tableLines(rows: readonly TableRow[], layout: TableLayout = {}): string[] {
  const { widths = columnWidths(rows), align = () => "left", gap = "  ", left = "", right = "" } = layout;
  return rows.map((row) => {
    const cells = row.map((cell, column) => padded(cell, widths[column] ?? 0, align(column)));
    return `${left}${cells.join(gap)}${right}`.trimEnd();
  });
}

/** Returns the length of the longest cell in each column, or the width in `least` if that is more. */
export function columnWidths(rows: readonly TableRow[], least: readonly number[] = []): number[] {
  const widths = [...least];
  for (const row of rows) {
    for (const [column, { length }] of row.entries()) widths[column] = Math.max(widths[column] ?? 0, length);
  }
  return widths;
}

function padded(cell: string, width: number, alignment: Alignment): string {
  const spaces = Math.max(0, width - cell.length);
  const before = alignment === "left" ? 0 : alignment === "right" ? spaces : Math.floor(spaces / 2);
  return " ".repeat(before) + cell + " ".repeat(spaces - before);
}
