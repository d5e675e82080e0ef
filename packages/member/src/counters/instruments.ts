/**
 * Counters, gauges and histograms: numbers that the counting code changes, and server/src/metrics/exposition.ts reads at a scrape.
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

/** The distribution of measured values: a count for each bucket, and the sum of all. To observe is an array increment. */
export class Histogram {
  readonly bounds: readonly number[];
  /** The values in each bucket: one bucket per bound, and a last one for all larger values. Not cumulative. */
  readonly counts: Float64Array;
  sum = 0;

  /** `bounds` are the buckets' upper limits, in ascending order. A value equal to a bound is in its bucket. */
  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    this.observeMany(value, 1);
  }

  /** Observes the same value many times, for things that were done and timed together. */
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

/** `count` upper bounds: first, first·factor, first·factor², ... */
export function exponentialBounds(first: number, factor: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => first * factor ** i);
}

/** In seconds, from 1 ms, for work that waits for a disk or for other members. */
export const LATENCY_BOUNDS: readonly number[] = exponentialBounds(0.001, 2, 14);
/** In seconds, from 0.1 ms, for work in memory. */
export const OPERATION_BOUNDS: readonly number[] = exponentialBounds(0.0001, 2, 20);
/** In seconds, from 10 ms, for a hash over all keys. */
export const HASH_BOUNDS: readonly number[] = exponentialBounds(0.01, 2, 15);
/** In seconds, from 0.1 s, for the transfer of a snapshot. */
export const SNAPSHOT_BOUNDS: readonly number[] = exponentialBounds(0.1, 2, 10);

const TIMED_ONE_IN = 64;

/**
 * Measures how long something takes that is so short and frequent that reading the clock each time would cost too much.
 * One in 64 is timed, and counts for those that follow as well. The number of observations is exact.
 *
 *     const startedMs = times.begin();
 *     ...
 *     times.end(startedMs);
 *
 * Without the call of `end`, nothing is counted. Work that turns out to take long is given to
 * `observe` instead, with its own time.
 */
export class SampledTimes {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #seconds: Histogram;
  /** The last sample, and how many observations with its value are not yet in the histogram. */
  #sampledSeconds = 0;
  #unrecorded = 0;
  /** How many are not timed before the next sample. */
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

  /** The time now if this one is sampled, else -1. Pass it to {@link end}. Both run on hot paths. */
  begin(): number {
    if (this.#left === 0) return this.#clock.monotonicMs();
    this.#left--;
    return -1;
  }

  /** Returns the seconds it took; -1 if it was not timed. */
  end(startedMs: number): number {
    if (startedMs < 0) {
      this.#unrecorded++;
      return -1;
    }
    const seconds = (this.#clock.monotonicMs() - startedMs) / 1000;
    this.sample(seconds);
    return seconds;
  }

  /** Counts one that took so long, and uses it as the sample for those that follow. */
  sample(seconds: number): void {
    this.#record();
    this.#sampledSeconds = seconds;
    this.#unrecorded = 1;
    this.#left = TIMED_ONE_IN - 1;
  }

  /** Counts one with its own time, which is no sample for others. */
  observe(seconds: number): void {
    this.#seconds.observe(seconds);
  }

  #record(): void {
    if (this.#unrecorded > 0) this.#seconds.observeMany(this.#sampledSeconds, this.#unrecorded);
    this.#unrecorded = 0;
  }
}
