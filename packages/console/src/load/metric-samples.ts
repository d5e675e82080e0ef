/** Converts a member's cumulative Prometheus metrics into current rates and latencies. */

/** A member's activity between two scrapes. Latencies are in seconds, and null if there were no observations. */
export interface Sample {
  /** The time of the sample, in seconds since the Unix epoch. */
  readonly at: number;
  /** The time of the scrape before. If that is not the previous sample's time, nothing is known in between. */
  readonly since: number;
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  readonly othersPerSecond: number;
  readonly readMedian: number | null;
  readonly read99th: number | null;
  readonly writeMedian: number | null;
  readonly write99th: number | null;
  readonly syncMedian: number | null;
  readonly sync99th: number | null;
  readonly watchers: number;
  readonly connections: number;
  readonly proposalsWaiting: number;
  readonly memoryBytes: number;
  /** CPU usage, where 1 is one fully used core. */
  readonly processors: number;
}

/** A moment on the charts; `sample` is null if nothing is known about it. */
export interface Point {
  readonly at: number;
  readonly sample: Sample | null;
}

const HANDLED = "grpc_server_handled_total";
const REQUESTS = "etcd_server_request_duration_seconds";
const SYNCS = "etcd_disk_wal_fsync_duration_seconds";
const WATCHERS = "etcd_debugging_mvcc_watcher_total";
const CONNECTIONS = "quorate_connections";
const PENDING = "etcd_server_proposals_pending";
const MEMORY = "process_resident_memory_bytes";
const PROCESSOR = "process_cpu_seconds_total";
const NAMES: ReadonlySet<string> = new Set([
  HANDLED,
  `${REQUESTS}_bucket`,
  `${REQUESTS}_count`,
  `${SYNCS}_bucket`,
  WATCHERS,
  CONNECTIONS,
  PENDING,
  MEMORY,
  PROCESSOR,
]);

/** Types of the request histogram. Unlike the counters by method, it tells read-only transactions from the others. */
const READS: readonly (string | undefined)[] = ["Range", "ReadonlyTxn"];
const WRITES: readonly (string | undefined)[] = ["Put", "DeleteRange", "Txn"];
const KEPT_SECONDS = 300;
/** Scrapes further apart than this yield no sample: the page was hidden, or the member did not answer. */
const GAP_SECONDS = 7;

/** The samples of the last five minutes. */
export class Samples {
  list: readonly Sample[] = [];
  #last: { readonly at: number; readonly metrics: Metrics } | null = null;

  /** Notes a failed scrape, so that no sample spans the outage. */
  interrupt(): void {
    this.#last = null;
  }

  /**
   * Returns what the charts draw at the time `now`. A point without a sample breaks their lines. The last point is such a
   * one unless the latest sample is current.
   */
  pointsAt(now: number): readonly Point[] {
    const points: Point[] = [];
    for (const sample of this.list) {
      const previous = points.at(-1);
      if (previous !== undefined && previous.at !== sample.since) points.push({ at: sample.since, sample: null });
      points.push({ at: sample.at, sample });
    }

    const latest = this.list.at(-1);
    const isCurrent = latest !== undefined && latest.at === this.#last?.at && now - latest.at < GAP_SECONDS;
    return isCurrent ? points : [...points, { at: now, sample: null }];
  }

  /** Adds a scrape of /metrics. The first scrape yields no sample. */
  add(text: string, at: number): void {
    const metrics = parseMetrics(text, NAMES);
    const last = this.#last;
    this.#last = { at, metrics };
    if (last === null || at <= last.at || at - last.at > GAP_SECONDS) return;
    // A restart resets the member's counters, so skip this interval.
    if (sumOf(metrics, PROCESSOR) < sumOf(last.metrics, PROCESSOR)) return;
    const sample = sampleOf(last.metrics, metrics, { since: last.at, at });
    this.list = [...this.list.filter((each) => each.at > at - KEPT_SECONDS), sample];
  }
}

function sampleOf(before: Metrics, after: Metrics, { since, at }: Pick<Sample, "since" | "at">): Sample {
  const rate = (name: string, isWanted?: (labels: Series["labels"]) => boolean): number =>
    Math.max(0, sumOf(after, name, isWanted) - sumOf(before, name, isWanted)) / (at - since);
  const rateOfTypes = (types: readonly (string | undefined)[]): number =>
    rate(`${REQUESTS}_count`, ({ type }) => types.includes(type));
  const quantile = (part: number, types: readonly (string | undefined)[]): number | null =>
    quantileBetween(before, after, REQUESTS, part, ({ type }) => types.includes(type));

  // The histogram leaves out streams.
  const readsPerSecond = rateOfTypes(READS) + rate(HANDLED, ({ grpc_method }) => grpc_method === "RangeStream");
  const writesPerSecond = rateOfTypes(WRITES);
  return {
    at,
    since,
    readsPerSecond,
    writesPerSecond,
    othersPerSecond: Math.max(0, rate(HANDLED) - readsPerSecond - writesPerSecond),
    readMedian: quantile(0.5, READS),
    read99th: quantile(0.99, READS),
    writeMedian: quantile(0.5, WRITES),
    write99th: quantile(0.99, WRITES),
    syncMedian: quantileBetween(before, after, SYNCS, 0.5),
    sync99th: quantileBetween(before, after, SYNCS, 0.99),
    watchers: sumOf(after, WATCHERS),
    connections: sumOf(after, CONNECTIONS, ({ endpoint }) => endpoint === "client"),
    proposalsWaiting: sumOf(after, PENDING),
    memoryBytes: sumOf(after, MEMORY),
    processors: rate(PROCESSOR),
  };
}

/** One time series of a metric: its labels and value. */
interface Series {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** Time series by metric name. */
type Metrics = ReadonlyMap<string, readonly Series[]>;

/** Parses only the series with these names, because there are thousands. */
function parseMetrics(text: string, names: ReadonlySet<string>): Metrics {
  const found = new Map<string, Series[]>();
  for (const line of text.split("\n")) {
    const nameEnd = line.search(/[{ ]/);
    const name = line.slice(0, nameEnd);
    if (!names.has(name)) continue;
    const valueStart = line.lastIndexOf(" ") + 1;
    const labels = Object.fromEntries(
      [...line.slice(nameEnd, valueStart).matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(([, label, value]) => [
        label,
        value,
      ]),
    );
    const list = found.get(name) ?? [];
    if (list.length === 0) found.set(name, list);
    list.push({ labels, value: Number(line.slice(valueStart).replace("Inf", "Infinity")) });
  }
  return found;
}

/** Returns the sum of the metric's time series whose labels satisfy `isWanted`; 0 if there are none. */
function sumOf(metrics: Metrics, name: string, isWanted: (labels: Series["labels"]) => boolean = () => true): number {
  return (metrics.get(name) ?? []).reduce((sum, { labels, value }) => sum + (isWanted(labels) ? value : 0), 0);
}

/**
 * Estimates a quantile of the observations that a histogram gained between two scrapes. The result is in seconds, and
 * is interpolated within a bucket. Returns null if the histogram gained no observations. `part` selects the quantile,
 * such as 0.99. `name` is the histogram's name without "_bucket".
 */
function quantileBetween(
  before: Metrics,
  after: Metrics,
  name: string,
  part: number,
  isWanted: (labels: Series["labels"]) => boolean = () => true,
): number | null {
  const bounds = new Map<number, number>();
  const add = (metrics: Metrics, sign: number): void => {
    for (const { labels, value } of metrics.get(`${name}_bucket`) ?? []) {
      if (!isWanted(labels)) continue;
      const bound = Number(labels.le?.replace("Inf", "Infinity"));
      bounds.set(bound, (bounds.get(bound) ?? 0) + sign * value);
    }
  };
  add(after, 1);
  add(before, -1);
  const buckets = [...bounds].sort(([a], [b]) => a - b);
  const total = buckets.at(-1)?.[1] ?? 0;
  if (total <= 0) return null;
  const wanted = part * total;
  let lowerBound = 0;
  let lowerCount = 0;
  for (const [bound, count] of buckets) {
    if (count >= wanted) {
      if (bound === Number.POSITIVE_INFINITY) return lowerBound;
      return lowerBound + ((bound - lowerBound) * (wanted - lowerCount)) / (count - lowerCount);
    }
    lowerBound = bound;
    lowerCount = count;
  }
  return lowerBound;
}
