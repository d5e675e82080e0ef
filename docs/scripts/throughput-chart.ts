/** Draws the bar chart of Quorate's and etcd's throughput from the tables in bench/RESULTS.md. */
import { COLORS, type Color, rectangle, svg, text, vertical } from "./svg.ts";

/** The charted rows: the section and first cell that identify each in the results, and its label in the chart. */
export const ROWS: readonly (readonly [section: string, name: string, label: string, detail: string])[] = [
  [
    "One member",
    "range one key, linearizable, 10 connections x 100",
    "Linearizable reads",
    "one member, 1,000 in flight",
  ],
  ["One member", "put 256 B, 10 connections x 100", "Puts, one member", "256 B, 1,000 in flight"],
  ["Three members", "three members: put 256 B, 10 connections x 100", "Puts, three members", "256 B, 1,000 in flight"],
  [
    "Kubernetes workloads",
    "pod updates, 12 kB, 10 connections x 10",
    "Kubernetes pod updates",
    "one member, 12 kB, 100 in flight",
  ],
  ["One member", "put 256 B, 1 client", "Puts of one client", "one member, 256 B, 1 in flight"],
];

const AXIS_X = 235;
const LONGEST_BAR = 485;

/** @throws Error if `results`, the text of bench/RESULTS.md, lacks a charted row. */
export function throughputChart(results: string): string {
  const rows = ROWS.map(([section, name, label, detail]) => ({ label, detail, ...ratesOf(results, section, name) }));
  const [, rounds, cores] = /, (\w+ rounds?)\n- (\d+) cores/.exec(results) ?? [];
  if (rounds === undefined) throw new Error("bench/RESULTS.md does not state its rounds and cores");
  const highest = Math.max(...rows.flatMap(({ etcd, quorate }) => [etcd, quorate]));
  const bar = (y: number, server: string, rate: number, color: Color): string[] => {
    const width = Math.round((10 * LONGEST_BAR * rate) / highest) / 10;
    return [
      rectangle([AXIS_X, y], [width, 19], COLORS[color].strong),
      text([AXIS_X + Math.round(width) + 7, y + 14], `${rate.toLocaleString("en-US")} ${server}`, {
        anchor: "start",
        color,
      }),
    ];
  };
  const bottom = 56 + 58 * rows.length;
  return svg({ title: "Requests per second of Quorate and etcd", width: 860, height: bottom + 60 }, [
    text([AXIS_X, 34], "Requests per second (more is better)", { anchor: "start", size: 16, isBold: true }),
    ...rows.flatMap(({ label, detail, etcd, quorate }, index) => {
      const y = 60 + 58 * index;
      return [
        text([AXIS_X - 12, y + 16], label, { anchor: "end", isBold: true }),
        text([AXIS_X - 12, y + 33], detail, { anchor: "end", size: 12, color: "gray" }),
        ...bar(y, "Quorate", quorate, "blue"),
        ...bar(y + 21, "etcd", etcd, "gray"),
      ];
    }),
    vertical(AXIS_X, 52, bottom - 6, "gray", { heads: "none" }),
    text([AXIS_X, bottom + 10], "0", { size: 12, color: "gray" }),
    text(
      [430, bottom + 40],
      `Servers and load generator on ${cores} shared cores, ${rounds}. Method and all figures: bench/RESULTS.md`,
      { color: "gray" },
    ),
  ]);
}

/** Returns the requests per second in the row `name` of a section's table. */
export function ratesOf(results: string, section: string, name: string): { etcd: number; quorate: number } {
  const lines =
    results
      .split(/^## /m)
      .find((part) => part.startsWith(`${section}\n`))
      ?.split("\n") ?? [];
  const cellsOf = (first: string): string[] =>
    lines.find((line) => line.startsWith(`| ${first} |`))?.split(" | ") ?? [];
  const rateOf = (column: string): number => {
    const digits = /^([\d,]+)\/s/.exec(cellsOf(name)[cellsOf("benchmark").indexOf(column)] ?? "")?.[1];
    if (digits === undefined)
      throw new Error(`bench/RESULTS.md has no rate of ${column} for "${name}" under "${section}"`);
    return Number(digits.replaceAll(",", ""));
  };
  return { etcd: rateOf("etcd"), quorate: rateOf("Quorate") };
}
