/**
 * A closed-loop load generator: a fixed number of connections, each with a fixed number of unary calls in flight; each
 * response starts the next call. Unless failures are tolerated, a failed call aborts the run, because a result that
 * includes errors is meaningless.
 */
import { performance } from "node:perf_hooks";
import { LoadConnection, type StreamSink, Verdicts } from "./connection.ts";
import { type Call, numberedPut, putsTemplate } from "./requests.ts";
import { StreamMap } from "./stream-map.ts";

export interface LoopOptions {
  /** The server port. Several ports are assigned to the connections round-robin. */
  readonly port: number | readonly number[];
  readonly connections: number;
  readonly inFlight: number;
  /** Default false. */
  readonly isTls?: boolean;
  /** The auth token sent with every call. Default: none. */
  readonly token?: string | null;
  /** If true, failed calls are counted instead of aborting the run. Default: false. */
  readonly toleratesFailures?: boolean;
  /** The number of calls after which the loop stops. Default: no limit. */
  readonly total?: number;
  /** The next request; called once per call. The message is copied before return. */
  next(): Call;
}

export interface ClosedLoopOptions extends LoopOptions {
  readonly warmupMs: number;
  readonly measureMs: number;
  /** Called when the measurement starts. The measurement lasts at least until this resolves. */
  readonly meanwhile?: () => Promise<void>;
  /** The server whose CPU time is measured. Default: none. */
  readonly server?: { cpuSeconds(): number };
}

export interface LoadResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly longestMs: number;
  /** The server's CPU time per call, in microseconds; 0 if it was not measured. */
  readonly cpuMicrosPerCall: number;
  /** How many calls have failed so far; 0 unless failures are tolerated. */
  readonly failures: number;
}

/**
 * Warms up, measures and closes the loop. With a `total`, the warm-up begins after the last call. Throws if a call
 * fails.
 */
export async function closedLoop(options: ClosedLoopOptions): Promise<LoadResult> {
  const { warmupMs, measureMs, meanwhile, server } = options;
  const loop = await ClosedLoop.open(options);
  try {
    loop.begin();
    if (options.total !== undefined) await loop.untilIdle();
    await sleep(warmupMs);
    const result = await loop.measure(() => Promise.all([sleep(measureMs), meanwhile?.()]), server);
    await loop.rest();
    return result;
  } finally {
    loop.close();
  }
}

/** Makes `total` calls and measures all of them. Throws if a call fails. */
export async function countedLoop(
  options: LoopOptions & Pick<ClosedLoopOptions, "server"> & { readonly total: number },
): Promise<LoadResult> {
  const loop = await ClosedLoop.open(options);
  try {
    loop.begin();
    const result = await loop.measure(() => loop.untilIdle(), options.server);
    await loop.rest();
    return result;
  } finally {
    loop.close();
  }
}

/** A reusable closed loop, for benchmarks that measure several times on the same connections. */
export class ClosedLoop {
  readonly options: LoopOptions;
  readonly #workers: Worker[] = [];
  /** The histogram that records call latencies; null outside a measurement. */
  #histogram: LatencyHistogram | null = null;
  #isResting = true;
  #failure: Error | null = null;
  #failures = 0;
  #begun = 0;

  private constructor(options: LoopOptions) {
    this.options = options;
  }

  static async open(options: LoopOptions): Promise<ClosedLoop> {
    const loop = new ClosedLoop(options);
    const ports = typeof options.port === "number" ? [options.port] : options.port;
    for (let i = 0; i < options.connections; i++) {
      const worker = new Worker(loop);
      worker.connection = await LoadConnection.open(ports[i % ports.length]!, worker, options.isTls, options.token);
      loop.#workers.push(worker);
    }
    return loop;
  }

  begin(): void {
    this.#isResting = false;
    for (const worker of this.#workers) {
      for (let i = 0; i < this.options.inFlight; i++) worker.begin();
      worker.connection.flush();
    }
  }

  /** Measures the calls that are answered until `meanwhile` has resolved, and waits up to five seconds for the first. */
  async measure(meanwhile: () => Promise<unknown>, server?: { cpuSeconds(): number }): Promise<LoadResult> {
    const cpuBefore = server?.cpuSeconds() ?? 0;
    const histogram = new LatencyHistogram();
    this.#histogram = histogram;
    const startedMs = performance.now();
    await meanwhile();
    const endMs = performance.now() + REST_LIMIT_MS;
    while (histogram.total === 0 && this.#isBusy && performance.now() < endMs) await sleep(1);
    this.#histogram = null;
    const tookMs = performance.now() - startedMs;
    const cpuSeconds = (server?.cpuSeconds() ?? 0) - cpuBefore;
    return {
      perSecond: (histogram.total / tookMs) * 1000,
      p50Ms: histogram.quantileMs(0.5),
      p99Ms: histogram.quantileMs(0.99),
      p999Ms: histogram.quantileMs(0.999),
      longestMs: histogram.longestMs,
      cpuMicrosPerCall: (cpuSeconds / histogram.total) * 1e6,
      failures: this.#failures,
    };
  }

  /**
   * Pauses the loop until {@link begin}, and waits up to five seconds for outstanding responses. Throws if a call has
   * failed.
   */
  async rest(): Promise<void> {
    this.#isResting = true;
    const endMs = performance.now() + REST_LIMIT_MS;
    while (this.#isBusy && performance.now() < endMs) await sleep(1);
    if (this.#failure !== null) throw this.#failure;
  }

  async untilIdle(): Promise<void> {
    while (this.#isBusy) await sleep(5);
  }

  get #isBusy(): boolean {
    return this.#workers.some((worker) => worker.isBusy);
  }

  close(): void {
    for (const worker of this.#workers) worker.connection.close();
  }

  /** Whether another call may begin. */
  admitsOne(): boolean {
    return (
      !this.#isResting && this.#failure === null && ++this.#begun <= (this.options.total ?? Number.POSITIVE_INFINITY)
    );
  }

  lost(cause: Error | null): void {
    this.#failure ??= new Error("a connection to the server has gone", { cause });
  }

  finished(startedMs: number, hasSucceeded: boolean): void {
    if (!hasSucceeded && !this.#isResting) {
      if (this.options.toleratesFailures === true) this.#failures++;
      else this.#failure ??= new Error("a call was answered with an error, or not as expected");
    }
    this.#histogram?.addMs(performance.now() - startedMs);
  }
}

class Worker implements StreamSink {
  connection!: LoadConnection;
  readonly #loop: ClosedLoop;
  readonly #startedMs: StreamMap<number>;
  readonly #verdicts: Verdicts;

  constructor(loop: ClosedLoop) {
    this.#loop = loop;
    this.#startedMs = new StreamMap(loop.options.inFlight);
    this.#verdicts = new Verdicts(loop.options.inFlight);
  }

  get isBusy(): boolean {
    return this.#startedMs.size > 0;
  }

  begin(): void {
    if (!this.#loop.admitsOne()) return;
    const call = this.#loop.options.next();
    const streamId = this.connection.call(call.path, call.message, true);
    this.#startedMs.add(streamId, performance.now());
    this.#verdicts.begun(streamId, call);
  }

  data(streamId: number, buffer: Buffer, start: number, end: number): void {
    this.#verdicts.data(streamId, buffer, start, end);
  }

  lost(error: Error | null): void {
    this.#startedMs.clear();
    this.#loop.lost(error);
  }

  ended(streamId: number, hadData: boolean): void {
    const startedMs = this.#startedMs.take(streamId);
    // A server may reset a stream that it has already ended.
    if (startedMs === undefined) return;
    this.#loop.finished(startedMs, this.#verdicts.ended(streamId, hadData));
    this.begin();
  }
}

const REST_LIMIT_MS = 5000;
const BUCKETS = 1024;
const LOG_WIDTH = Math.log(1.02);

/** A latency histogram with buckets 2 % wide, from 1 µs to minutes, for computing percentiles. */
class LatencyHistogram {
  readonly #counts = new Float64Array(BUCKETS);
  #total = 0;
  #longestMs = 0;

  get total(): number {
    return this.#total;
  }

  get longestMs(): number {
    return this.#longestMs;
  }

  addMs(ms: number): void {
    const bucket = Math.log(Math.max(1, ms * 1000)) / LOG_WIDTH;
    this.#counts[Math.min(BUCKETS - 1, bucket | 0)]!++;
    this.#total++;
    if (ms > this.#longestMs) this.#longestMs = ms;
  }

  /** Returns the latency at quantile `share` (0 to 1), in milliseconds; NaN if nothing was recorded. */
  quantileMs(share: number): number {
    let seen = 0;
    for (let i = 0; i < BUCKETS; i++) {
      seen += this.#counts[i]!;
      if (seen > 0 && seen >= share * this.#total) return Math.exp((i + 0.5) * LOG_WIDTH) / 1000;
    }
    return Number.NaN;
  }
}

/**
 * Writes keys 0 to count-1 in ascending order with 256-byte values, as fast as the server accepts them. With
 * `putsPerTxn` above 1, of which `count` must be a multiple, the puts are sent in transactions.
 */
export async function preload(port: number, count: number, putsPerTxn = 1, isTls = false): Promise<void> {
  const template = putsTemplate(putsPerTxn);
  let n = -putsPerTxn;
  const next = (): Call => {
    n += putsPerTxn;
    return putsPerTxn === 1 ? numberedPut(n, n) : template.filled(n, n, 1);
  };
  const inFlight = putsPerTxn > 10 ? 10 : 100;
  await closedLoop({
    port,
    isTls,
    connections: 5,
    inFlight,
    total: count / putsPerTxn,
    warmupMs: 0,
    measureMs: 0,
    next,
  });
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
