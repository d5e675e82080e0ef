/**
 * A registry of counters, gauges and histograms that renders the Prometheus text format (version 0.0.4).
 *
 * Callers obtain a series once and keep it, so an update needs no label lookup. Text is generated only for a scrape.
 * Values that other code tracks anyway (queue lengths, indexes, sizes) are read at scrape time, through
 * {@link MetricsRegistry.sampled}.
 */
import { Counter, Gauge, Histogram } from "@quorate/member";

type Labels = Readonly<Record<string, string>>;
type Series = Counter | Gauge | Histogram | (() => number) | (() => Histogram);
/** Returns all series of a metric family with their current values. */
type ReadFamily = () => readonly (readonly [Labels, number | Histogram])[];
type Kind = "counter" | "gauge" | "histogram" | "summary";

/** A Prometheus summary: quantiles (0 to 1) of recent values, and the sum and count of all values. */
export interface Summary {
  readonly quantiles: readonly (readonly [share: number, value: number])[];
  readonly sum: number;
  readonly count: number;
}

interface OneSeries {
  /**
   * The labels of the series: an object until the first scrape, and then their formatted text. Formatting is deferred
   * because doing it for hundreds of series would slow down startup.
   */
  labels: Labels | string;
  readonly series: Series;
}

interface Family {
  readonly name: string;
  readonly help: string;
  readonly kind: Kind;
  readonly series: OneSeries[];
  /** Renders the series that are read at scrape time. Null if the family has none. */
  readonly read: (() => string) | null;
}

export class MetricsRegistry {
  readonly #families = new Map<string, Family>();

  counter(name: string, help: string, labels: Labels = {}): Counter {
    return this.#add(name, help, "counter", labels, new Counter());
  }
  gauge(name: string, help: string, labels: Labels = {}): Gauge {
    return this.#add(name, help, "gauge", labels, new Gauge());
  }
  histogram(name: string, help: string, bounds: readonly number[], labels: Labels = {}): Histogram {
    return this.#add(name, help, "histogram", labels, new Histogram(bounds));
  }
  /** Registers a counter or gauge whose value is read at each scrape. */
  sampled(kind: "counter" | "gauge", name: string, help: string, read: () => number, labels: Labels = {}): void {
    this.#add(name, help, kind, labels, read);
  }

  /** Registers a histogram that other code owns and updates. */
  kept(name: string, help: string, histogram: Histogram | (() => Histogram), labels: Labels = {}): void {
    this.#add(name, help, "histogram", labels, histogram);
  }

  /** Like {@link sampled}, for a family whose set of series changes. Call it once per name. */
  sampledFamily(kind: "counter" | "gauge" | "histogram", name: string, help: string, read: ReadFamily): void {
    const text = (): string => {
      let lines = "";
      for (const [labels, value] of read()) lines += valueText(name, labelsText(labels), value);
      return lines;
    };
    this.#families.set(name, { name, help, kind, series: [], read: text });
  }

  /** Registers a summary that is read at each scrape. Call it once per name. */
  summary(name: string, help: string, read: () => Summary): void {
    this.#families.set(name, { name, help, kind: "summary", series: [], read: () => summaryText(name, read()) });
  }

  /** Returns the body of /metrics: all families that have a series, sorted by name. */
  render(): string {
    let text = "";
    for (const family of [...this.#families.values()].sort((a, b) => (a.name < b.name ? -1 : 1))) {
      let lines = "";
      for (const each of family.series) lines += seriesText(family.name, each);
      lines += family.read?.() ?? "";
      if (lines === "") continue;
      text += `# HELP ${family.name} ${family.help}\n# TYPE ${family.name} ${family.kind}\n${lines}`;
    }
    return text;
  }

  #add<T extends Series>(name: string, help: string, kind: Kind, labels: Labels, series: T): T {
    let family = this.#families.get(name);
    if (family === undefined) {
      family = { name, help, kind, series: [], read: null };
      this.#families.set(name, family);
    }
    family.series.push({ labels, series });
    return series;
  }
}

function seriesText(name: string, each: OneSeries): string {
  const { series } = each;
  const labels = typeof each.labels === "string" ? each.labels : labelsText(each.labels);
  each.labels = labels;
  if (typeof series === "function") return valueText(name, labels, series());
  return valueText(name, labels, series instanceof Histogram ? series : series.value);
}

function valueText(name: string, labels: string, value: number | Histogram): string {
  if (typeof value === "number") return `${name}${braced(labels)} ${numberText(value)}\n`;
  let text = "";
  let cumulative = 0;
  const prefix = labels === "" ? "" : `${labels},`;
  const { bounds, counts, sum } = value;
  for (let i = 0; i < counts.length; i++) {
    cumulative += counts[i]!;
    text += `${name}_bucket{${prefix}le="${numberText(bounds[i] ?? Number.POSITIVE_INFINITY)}"} ${cumulative}\n`;
  }
  return `${text}${name}_sum${braced(labels)} ${sum}\n${name}_count${braced(labels)} ${cumulative}\n`;
}

function summaryText(name: string, { quantiles, sum, count }: Summary): string {
  const lines = quantiles.map(([share, value]) => `${name}{quantile="${share}"} ${numberText(value)}\n`);
  return `${lines.join("")}${name}_sum ${sum}\n${name}_count ${count}\n`;
}

/**
 * Formats a number as Go does. The format matters because histogram bucket bounds are labels, which tools compare as
 * strings.
 */
function numberText(value: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
  const size = Math.abs(value);
  if (size === 0 || (size >= 1e-4 && size < 1e6)) return String(value);
  return value.toExponential().replace(/e([+-])(\d)$/, "e$10$2");
}

function braced(labels: string): string {
  return labels === "" ? "" : `{${labels}}`;
}

/** Formats the labels sorted by name, as is conventional. */
function labelsText(labels: Labels): string {
  return Object.keys(labels)
    .sort()
    .map((name) => `${name}="${escaped(labels[name]!)}"`)
    .join(",");
}

function escaped(value: string): string {
  return value.replace(/[\\"\n]/g, (c) => (c === "\n" ? "\\n" : `\\${c}`));
}
