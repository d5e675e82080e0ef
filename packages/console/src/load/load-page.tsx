/** The "Load" page: request rates, latencies and resource usage of the member that serves the page. */
import { durationText, sizeText } from "@quorate/platform/formats";
import "./load.css";
import { ErrorNotice } from "../components/notice.tsx";
import { countText } from "../components/number-format.ts";
import { useLive, usePage } from "../page-hooks.ts";
import type { PageProps } from "../routing.ts";
import { Chart, type ChartProps, type Figure } from "./chart.tsx";
import { Holdings } from "./holdings.tsx";

const EVERY_MS = 2000;

const DECIMAL_STEPS: readonly number[] = Array.from(
  { length: 30 },
  (_, i) => [1, 2, 5][i % 3]! * 10 ** Math.floor(i / 3),
);
const PERCENT_STEPS: readonly number[] = DECIMAL_STEPS.map((each) => each / 100);
const BINARY_STEPS: readonly number[] = Array.from({ length: 45 }, (_, i) => 2 ** i);

const CHARTS: readonly Omit<ChartProps, "points">[] = [
  {
    title: "Requests per second",
    textOf: rateText,
    steps: DECIMAL_STEPS,
    lines: [
      { label: "Reads", of: "readsPerSecond" },
      { label: "Writes", of: "writesPerSecond" },
      { label: "Others", of: "othersPerSecond" },
    ],
  },
  latencies("Read latency", "readMedian", "read99th"),
  latencies("Write latency", "writeMedian", "write99th"),
  latencies("WAL fsync latency", "syncMedian", "sync99th"),
  {
    title: "Uncommitted writes",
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
    title: "CPU",
    textOf: (value) => `${Math.round(100 * value)} %`,
    steps: PERCENT_STEPS,
    lines: [{ label: "Share of one core", of: "processors" }],
  },
];

function latencies(title: string, median: Figure, slowest: Figure): Omit<ChartProps, "points"> {
  const lines = [
    { label: "Median", of: median },
    { label: "99th percentile", of: slowest },
  ];
  return { title, textOf: (seconds) => durationText(1000 * seconds), lines };
}

export function LoadPage(_: PageProps) {
  const { samples } = usePage();
  const { error } = useLive(async (member, signal) => {
    try {
      samples.add(await (await member.ask("/metrics", null, signal)).text(), Date.now() / 1000);
    } catch (error) {
      if (!signal.aborted) samples.interrupt();
      throw error;
    }
  }, EVERY_MS);
  const points = samples.pointsAt(Date.now() / 1000);
  return (
    <div class="stack">
      <header>
        <h1 class="tight">Load</h1>
        <p class="faint">This member's activity in the last five minutes, sampled while this page is open.</p>
      </header>
      <ErrorNotice error={error} />
      <div class="grid">
        {CHARTS.map((chart) => (
          <Chart key={chart.title} {...chart} points={points} />
        ))}
      </div>
      <Holdings />
    </div>
  );
}

function rateText(perSecond: number): string {
  return perSecond > 0 && perSecond < 10 ? perSecond.toFixed(1) : countText(perSecond);
}
