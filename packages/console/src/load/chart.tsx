/** A line chart of the last five minutes, with a legend that shows the values as text. */
import "uplot/dist/uPlot.min.css";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Point, Sample } from "./metric-samples.ts";

/** The field of a sample that a line plots. */
export type Figure = Exclude<keyof Sample, "at" | "since">;

interface Line {
  readonly label: string;
  readonly of: Figure;
}

export interface ChartProps {
  readonly title: string;
  readonly lines: readonly Line[];
  readonly textOf: (value: number) => string;
  /** The allowed y-axis tick intervals, ascending. Default: round decimal numbers. */
  readonly steps?: readonly number[] | undefined;
  readonly points: readonly Point[];
}

const HEIGHT = 150;
const SHOWN_SECONDS_MIN = 60;
const SHOWN_SECONDS_MAX = 300;
/** The allowed x-axis tick intervals, in seconds. */
const TIME_STEPS: readonly number[] = [20, 30, 60, 120];

export function Chart({ title, lines, textOf, steps, points }: ChartProps) {
  const box = useRef<HTMLDivElement>(null);
  const legend = useRef<HTMLDListElement>(null);
  const plot = useRef<uPlot | null>(null);
  /** The chart sample under the mouse pointer; null if there is none. */
  const [pointed, setPointed] = useState<number | null>(null);
  useEffect(() => {
    const made = new uPlot(optionsOf(legend.current!, { lines, textOf, steps }, setPointed), [[]], box.current!);
    plot.current = made;
    const observer = new ResizeObserver(([entry]) => made.setSize({ width: entry!.contentRect.width, height: HEIGHT }));
    observer.observe(box.current!);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => {
    const times = points.map(({ at }) => at);
    plot.current?.setData([times, ...lines.map(({ of }) => points.map(({ sample }) => sample?.[of] ?? null))]);
  }, [points]);
  const shown = points[pointed ?? points.length - 1]?.sample ?? null;
  return (
    <section class="card chart">
      <h2>{title}</h2>
      <dl ref={legend}>
        {lines.map(({ label, of }, i) => {
          const value = shown?.[of] ?? null;
          return (
            <div key={label} class={`line-${i}`}>
              <dt>{label}</dt>
              {value === null ? (
                <dd class="none">{shown === null ? "unknown" : "none lately"}</dd>
              ) : (
                <dd>{textOf(value)}</dd>
              )}
            </div>
          );
        })}
      </dl>
      <div ref={box} class="plot" aria-hidden="true" />
    </section>
  );
}

/** Builds the uPlot options. Colors are read on each draw, so that they follow the page's theme. */
function optionsOf(
  legend: HTMLElement,
  { lines, textOf, steps }: Pick<ChartProps, "lines" | "textOf" | "steps">,
  point: (index: number | null) => void,
): uPlot.Options {
  const colorOf = (element: Element): string => getComputedStyle(element).color;
  const faint = (): string => colorOf(legend.querySelector("dt")!);
  const grid = { stroke: () => getComputedStyle(legend).borderBottomColor, width: 1 };
  const font = "12px system-ui, sans-serif";
  return {
    width: 300,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "load" } },
    scales: {
      x: {
        range: (_, first, last) => [
          Math.min(Math.max(first, last - SHOWN_SECONDS_MAX), last - SHOWN_SECONDS_MIN),
          last,
        ],
      },
      y: { range: (_, __, highest) => [0, highest > 0 ? highest * 1.1 : 1] },
    },
    axes: [
      {
        stroke: faint,
        font,
        grid: { show: false },
        ticks: { show: false },
        size: 22,
        splits: (_, __, first, last) => timesBetween(first, last),
        values: (_, splits) => splits.map((at) => agoText(splits.at(-1)! - at)),
      },
      {
        stroke: faint,
        font,
        grid,
        ticks: { show: false },
        size: 62,
        ...(steps === undefined ? {} : { incrs: [...steps] }),
        space: 40,
        values: (_, splits) => splits.map((each) => (each === 0 ? "0" : textOf(each))),
      },
    ],
    series: [
      {},
      ...lines.map((_, i) => ({ stroke: () => colorOf(legend.children[i]!), width: 2, points: { show: false } })),
    ],
    hooks: { setCursor: [({ cursor }) => point(cursor.idx ?? null)] },
  };
}

/** Returns the x-axis ticks: evenly spaced times that end at `last`. */
function timesBetween(first: number, last: number): number[] {
  const step = TIME_STEPS.find((each) => (last - first) / each <= 3.5) ?? 120;
  const count = Math.floor((last - first) / step);
  return Array.from({ length: count + 1 }, (_, i) => last - (count - i) * step);
}

function agoText(seconds: number): string {
  if (seconds < 1) return "now";
  return seconds % 60 < 1 ? `−${Math.round(seconds / 60)} min` : `−${Math.round(seconds)} s`;
}
