/**
 * A registry of counters, gauges and histograms that renders the Prometheus text format (version 0.0.4).
 *
 * Callers obtain a series once and keep it, so an update needs no label lookup. Text is generated only for a scrape.
 * Values that other code tracks anyway (queue lengths, indexes, sizes) are read at scrape time, through
 * {@link MetricsRegistry.collect}.
 */
import { Counter, Gauge, Histogram } from "@quorate/member";

type Labels = Readonly<Record<string, string>>;
type Kind = "counter" | "gauge" | "histogram" | "summary";

/** A Prometheus summary: quantiles (0 to 1) of recent values, and the sum and count of all values. */
export interface Summary {
  readonly quantiles: readonly (readonly [share: number, value: number])[];
  readonly sum: number;
  readonly count: number;
}

/** A boolean is rendered as 1 or 0. */
type Value = number | boolean | Histogram | Summary;
/** The series of a metric with labels. A metric without any series is not rendered. */
export type LabeledValues = readonly (readonly [Labels, Value])[];
/** Current values, by the metric's kind and name. */
export type MetricTable = Partial<Record<Kind, Record<string, readonly [help: string, value: Value | LabeledValues]>>>;

interface Family {
  readonly help: string;
  readonly kind: Kind;
  /**
   * The labels of a series are an object until the first scrape, and then their formatted text. Formatting is deferred
   * because doing it for hundreds of series would slow down startup.
   */
  readonly series: { labels: Labels | string; readonly instrument: Counter | Gauge | Histogram }[];
}

export class MetricsRegistry {
  readonly #families = new Map<string, Family>();
  readonly #collectors: (() => MetricTable)[] = [];

  counter(name: string, help: string, labels: Labels = {}): Counter {
    return this.#add(name, help, "counter", labels, new Counter());
  }
  gauge(name: string, help: string, labels: Labels = {}): Gauge {
    return this.#add(name, help, "gauge", labels, new Gauge());
  }
  histogram(name: string, help: string, bounds: readonly number[], labels: Labels = {}): Histogram {
    return this.#add(name, help, "histogram", labels, new Histogram(bounds));
  }
  /** Registers metrics that are read at each scrape. No other call may register the same names. */
  collect(read: () => MetricTable): void {
    this.#collectors.push(read);
  }

  /** Returns the body of /metrics: all families that have a series, sorted by name. */
  render(): string {
    const texts = new Map<string, string>();
    const add = (name: string, help: string, kind: string, lines: readonly string[]): void => {
      if (lines.length > 0) texts.set(name, `# HELP ${name} ${help}\n# TYPE ${name} ${kind}\n${lines.join("")}`);
    };
    for (const [name, { help, kind, series }] of this.#families) {
      const lines = series.map((each) => {
        if (typeof each.labels !== "string") each.labels = labelsText(each.labels);
        const { labels, instrument } = each;
        return valueText(name, labels, instrument instanceof Histogram ? instrument : instrument.value);
      });
      add(name, help, kind, lines);
    }
    for (const [kind, rows] of this.#collectors.flatMap((read) => Object.entries(read()))) {
      for (const [name, [help, value]] of Object.entries(rows)) {
        const series: LabeledValues = Array.isArray(value) ? value : [[{}, value as Value]];
        const lines = series.map(([labels, each]) => valueText(name, labelsText(labels), each));
        add(name, help, kind, lines);
      }
    }
    const names = [...texts.keys()].sort();
    return names.map((name) => texts.get(name)).join("");
  }

  #add<T extends Counter | Gauge | Histogram>(
    name: string,
    help: string,
    kind: Kind,
    labels: Labels,
    instrument: T,
  ): T {
    if (!this.#families.has(name)) this.#families.set(name, { help, kind, series: [] });
    this.#families.get(name)!.series.push({ labels, instrument });
    return instrument;
  }
}

/** The label value that stands for all values beyond the limit of {@link onFirstUse}. */
export const OTHER = "other";

/**
 * Returns a lookup of series by their label values, which calls `create` once for each combination. After `countMax`
 * combinations, further ones share the series of {@link OTHER}.
 */
export function onFirstUse<T>(create: (...labels: string[]) => T, countMax: number = Infinity): typeof create {
  const known = new Map<string, T>();
  const seriesOf = (...labels: string[]): T => {
    const key = labels.join(" ");
    if (!known.has(key)) {
      if (key !== OTHER && known.size >= countMax) return seriesOf(OTHER);
      known.set(key, create(...labels));
    }
    return known.get(key)!;
  };
  return seriesOf;
}

function valueText(name: string, labels: string, value: Value): string {
  if (typeof value !== "object") return `${name}${braced(labels)} ${numberText(Number(value))}\n`;
  if ("quantiles" in value) return summaryText(name, value);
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
