/**
 * Counters, gauges and histograms. Instrumented code updates them, and the server's metrics endpoint reads them at each
 * scrape.
 */
import type { Clock } from "@quorate/platform";

export class Counter {
  value = 0;
  add(by = 1): void {
    this.value += by;
  }
}

export class Gauge {
  value = 0;
  set(value: number): void {
    this.value = value;
  }
}

/** A histogram: a count per bucket, and the sum of all values. An observation costs one array increment. */
export class Histogram {
  readonly bounds: readonly number[];
  /** The non-cumulative count of each bucket: one bucket per bound, plus one for all larger values. */
  readonly counts: Float64Array;
  sum = 0;

  /** `bounds` are the inclusive upper bounds of the buckets, in ascending order. */
  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    this.observeMany(value, 1);
  }

  /** Observes the same value `count` times, for operations that were timed as a batch. */
  observeMany(value: number, count: number): void {
    let i = 0;
    while (i < this.bounds.length && value > this.bounds[i]!) i++;
    this.counts[i]! += count;
    this.sum += value * count;
  }

  /** Adds the values of another histogram with the same bounds. */
  add(other: Histogram): void {
    for (let i = 0; i < this.counts.length; i++) this.counts[i]! += other.counts[i]!;
    this.sum += other.sum;
  }

  get isEmpty(): boolean {
    return this.counts.every((count) => count === 0);
  }
}

/** Returns `count` bucket bounds: first, first·factor, first·factor², ... */
export function exponentialBounds(first: number, factor: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => first * factor ** i);
}

/** Bucket bounds in seconds, from 1 ms, for operations that wait for a disk or for other members. */
export const LATENCY_BOUNDS: readonly number[] = exponentialBounds(0.001, 2, 14);
/** Bucket bounds in seconds, from 0.1 ms, for in-memory operations. */
export const OPERATION_BOUNDS: readonly number[] = exponentialBounds(0.0001, 2, 20);
/** Bucket bounds in seconds, from 10 ms, for hashing all keys. */
export const HASH_BOUNDS: readonly number[] = exponentialBounds(0.01, 2, 15);
/** Bucket bounds in seconds, from 0.1 s, for snapshot transfers. */
export const SNAPSHOT_BOUNDS: readonly number[] = exponentialBounds(0.1, 2, 10);

const TIMED_ONE_IN = 64;

/**
 * A latency histogram for operations so short and frequent that reading the clock each time would cost too much. One
 * operation in 64 is timed, and its duration is also used for the operations that follow. The number of observations is
 * exact.
 *
 *     const startedMs = times.begin();
 *     ...
 *     times.end(startedMs);
 *
 * An operation is not counted unless `end` is called. Pass an operation that turns out to be slow to `observe` instead,
 * with its own duration.
 */
export class SampledTimes {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #seconds: Histogram;
  /**
   * `#sampledSeconds` is the duration of the last operation that was timed. `#unrecorded` is the number of operations
   * that are assumed to have taken equally long, and that are not in the histogram yet.
   */
  #sampledSeconds = 0;
  #unrecorded = 0;
  /** The number of operations to skip before the next one is timed. */
  #left = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, bounds: readonly number[]) {
    this.#clock = clock;
    this.#seconds = new Histogram(bounds);
  }

  /** The histogram, with all observations up to now. */
  get histogram(): Histogram {
    this.#record();
    return this.#seconds;
  }

  /** Returns the current time if this operation is sampled, otherwise -1. Pass the result to {@link end}. Hot path. */
  begin(): number {
    if (this.#left === 0) return this.#clock.monotonicMs();
    this.#left--;
    return -1;
  }

  /** Counts the operation. Returns its duration in seconds, or -1 if it was not sampled. */
  end(startedMs: number): number {
    if (startedMs < 0) {
      this.#unrecorded++;
      return -1;
    }
    const seconds = (this.#clock.monotonicMs() - startedMs) / 1000;
    this.sample(seconds);
    return seconds;
  }

  /** Counts one operation that took `seconds`, and assumes the same duration for the following untimed operations. */
  sample(seconds: number): void {
    this.#record();
    this.#sampledSeconds = seconds;
    this.#unrecorded = 1;
    this.#left = TIMED_ONE_IN - 1;
  }

  /** Counts one operation that took `seconds`, without assuming that duration for the following untimed operations. */
  observe(seconds: number): void {
    this.#seconds.observe(seconds);
  }

  #record(): void {
    if (this.#unrecorded > 0) this.#seconds.observeMany(this.#sampledSeconds, this.#unrecorded);
    this.#unrecorded = 0;
  }
}
