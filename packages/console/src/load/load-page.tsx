/** Shows what the member that serves this page has to do, and how long it takes. */
import "./load.css";
import { ErrorNotice } from "../components/notice.tsx";
import { countText, sizeText } from "../components/number-format.ts";
import { useLive, usePage } from "../page-hooks.ts";
import type { PageProps } from "../routing.ts";
import { Chart, type ChartProps, type Figure } from "./chart.tsx";

const EVERY_MS = 2000;

const DECIMAL_STEPS: readonly number[] = Array.from(
  { length: 30 },
  (_, i) => [1, 2, 5][i % 3]! * 10 ** Math.floor(i / 3),
);
const PERCENT_STEPS: readonly number[] = DECIMAL_STEPS.map((each) => each / 100);
const BINARY_STEPS: readonly number[] = Array.from({ length: 45 }, (_, i) => 2 ** i);

const CHARTS: readonly Omit<ChartProps, "samples">[] = [
  {
    title: "Requests a second",
    textOf: rateText,
    steps: DECIMAL_STEPS,
    lines: [
      { label: "Reads", of: "readsPerSecond" },
      { label: "Writes", of: "writesPerSecond" },
      { label: "Others", of: "othersPerSecond" },
    ],
  },
  latencies("How long reads take", "them", "readMedian", "read99th"),
  latencies("How long writes take", "them", "writeMedian", "write99th"),
  latencies("How long the disk takes to sync the log", "the syncs", "syncMedian", "sync99th"),
  {
    title: "Writes that wait to be committed",
    textOf: countText,
    steps: DECIMAL_STEPS,
    lines: [{ label: "Proposals", of: "proposalsWaiting" }],
  },
  {
    title: "Clients",
    textOf: countText,
    steps: DECIMAL_STEPS,
    lines: [
      { label: "Connections", of: "connections" },
      { label: "Watchers", of: "watchers" },
    ],
  },
  {
    title: "Memory",
    textOf: sizeText,
    steps: BINARY_STEPS,
    lines: [{ label: "In use", of: "memoryBytes" }],
  },
  {
    title: "Processor",
    textOf: (value) => `${Math.round(100 * value)} %`,
    steps: PERCENT_STEPS,
    lines: [{ label: "Of one processor", of: "processors" }],
  },
];

function latencies(title: string, which: string, median: Figure, slowest: Figure): Omit<ChartProps, "samples"> {
  const lines = [
    { label: `Half of ${which}`, of: median },
    { label: "99 of 100", of: slowest },
  ];
  return { title, textOf: timeText, lines };
}

export function LoadPage(_: PageProps) {
  const { samples } = usePage();
  const { value = samples.list, error } = useLive(async (member, signal) => {
    samples.add(await (await member.ask("/metrics", null, signal)).text(), Date.now() / 1000);
    return samples.list;
  }, EVERY_MS);
  return (
    <div class="stack">
      <header>
        <h1 class="tight">Load</h1>
        <p class="faint">What this member has done in the last five minutes, as long as you have looked.</p>
      </header>
      <ErrorNotice error={error} />
      <div class="grid">
        {CHARTS.map((chart) => (
          <Chart key={chart.title} {...chart} samples={value} />
        ))}
      </div>
    </div>
  );
}

function rateText(perSecond: number): string {
  return perSecond > 0 && perSecond < 10 ? perSecond.toFixed(1) : countText(perSecond);
}

/** 0.00123 is "1.2 ms". */
function timeText(seconds: number): string {
  const ms = seconds * 1000;
  return ms >= 1000
    ? `${Number(seconds.toPrecision(3))} s`
    : `${ms >= 100 ? Math.round(ms) : Number(ms.toPrecision(2))} ms`;
}
