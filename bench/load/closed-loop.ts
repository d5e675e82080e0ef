/**
 * The closed loop: so many connections, so many unary calls in flight on each; an answer starts the next call. A failed call
 * ends the run, because a figure with errors in it means nothing, unless failures are what is measured.
 */
import { LoadConnection, type StreamSink, Verdicts } from "./connection.ts";
import { type Call, keyOf, noiseOf, putCall } from "./requests.ts";

export interface LoopOptions {
  /** With several ports, the connections go to them in turn. */
  readonly port: number | readonly number[];
  readonly connections: number;
  readonly inFlight: number;
  /** Default false. */
  readonly isTls?: boolean;
  /** Presented with every call. Default: none. */
  readonly token?: string | null;
  /** Calls that fail are counted instead of ending the run; default false. */
  readonly toleratesFailures?: boolean;
  /** Stop after so many calls. Default: no limit. */
  readonly total?: number;
  /** The next request; called once per call. The message is copied before return. */
  next(): Call;
}

export interface ClosedLoopOptions extends LoopOptions {
  readonly warmupMs: number;
  readonly measureMs: number;
  /** Called when measuring starts; measuring goes on until this has resolved too. */
  readonly meanwhile?: () => Promise<void>;
  /** Whose processor time is measured. Default: nobody's. */
  readonly server?: { cpuSeconds(): number };
}

export interface LoadResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly longestMs: number;
  /** The processor time of the server for each call; 0 if it was not asked for. */
  readonly cpuMicrosPerCall: number;
  /** How many calls have failed so far; 0 unless failures are tolerated. */
  readonly failures: number;
}

/** Warms up, measures and ends; with a `total`, the warm-up begins after the last call. Throws if a call fails. */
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

/** The loop by itself, for questions that measure several times on the same connections. */
export class ClosedLoop {
  readonly options: LoopOptions;
  readonly #workers: Worker[] = [];
  /** Where the times of calls go; null while nothing is measured. */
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

  /** Measures the calls that are answered until `meanwhile` has resolved. */
  async measure(meanwhile: () => Promise<unknown>, server?: { cpuSeconds(): number }): Promise<LoadResult> {
    const cpuBefore = server?.cpuSeconds() ?? 0;
    const histogram = new LatencyHistogram();
    this.#histogram = histogram;
    const startedMs = performance.now();
    await meanwhile();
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

  /** Begins no more calls, until {@link begin}, and waits for the answers, five seconds at most. Throws if a call has failed. */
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
  readonly #startedMs = new Map<number, number>();
  readonly #verdicts = new Verdicts();

  constructor(loop: ClosedLoop) {
    this.#loop = loop;
  }

  get isBusy(): boolean {
    return this.#startedMs.size > 0;
  }

  begin(): void {
    if (!this.#loop.admitsOne()) return;
    const call = this.#loop.options.next();
    const streamId = this.connection.call(call.path, call.message, true);
    this.#startedMs.set(streamId, performance.now());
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
    const startedMs = this.#startedMs.get(streamId)!;
    this.#startedMs.delete(streamId);
    this.#loop.finished(startedMs, this.#verdicts.ended(streamId, hadData));
    this.begin();
  }
}

const REST_LIMIT_MS = 5000;
const BUCKETS = 1024;
const LOG_WIDTH = Math.log(1.02);

/** Latencies in buckets 2 % wide from 1 µs to minutes: what percentiles are read from. */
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

  /** Milliseconds below which `share` (0 to 1) of the samples lie. */
  quantileMs(share: number): number {
    let seen = 0;
    for (let i = 0; i < BUCKETS; i++) {
      seen += this.#counts[i]!;
      if (seen >= share * this.#total) return Math.exp((i + 0.5) * LOG_WIDTH) / 1000;
    }
    return Number.NaN;
  }
}

/** Fills a server with keys 0 to count-1 in ascending order, 256-byte values, as fast as it takes them. */
export async function preload(port: number, count: number): Promise<void> {
  let n = 0;
  const next = (): Call => putCall(keyOf(n), noiseOf(n++, 256));
  await closedLoop({ port, connections: 5, inFlight: 100, total: count, warmupMs: 0, measureMs: 0, next });
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
