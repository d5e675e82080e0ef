/**
 * What every call takes besides its own arguments. Durations and numbers are checked before the store takes a wrong one for something
 * else: to etcd, a negative revision is now.
 */
import type { Bound } from "@quorate/api";
import { parseDurationMs } from "@quorate/platform";
import { pause } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import { StoreError } from "../errors.ts";

export interface CallOptions {
  /** Ends the call, which then rejects with the signal's reason. A write that was sent already may still be carried out. */
  readonly signal?: AbortSignal | undefined;
  /** How long the call may take, attempts on several members included. Default: the client's `timeout`. */
  readonly timeout?: Duration | undefined;
}

type BoundOptions = Pick<ReadOptions, "maxAge" | "minReadRevision">;

/** The bound that the options set, or else `defaults`; undefined if neither does. Throws RangeError. */
export function boundOf({ maxAge, minReadRevision }: BoundOptions, defaults?: Bound): Bound | undefined {
  if (maxAge === undefined && minReadRevision === undefined) return defaults;
  return {
    maxAgeMs: maxAge === undefined ? (defaults?.maxAgeMs ?? Number.POSITIVE_INFINITY) : durationMs(maxAge, "maxAge"),
    minRevision: maybeWhole(minReadRevision, "minReadRevision") ?? defaults?.minRevision ?? 0,
  };
}

export interface ReadOptions extends CallOptions {
  /**
   * Every write that was acknowledged this long before the call is seen. A member that is older catches up, or the client goes to
   * another. Infinity: any age. Default: the client's `maxAge`, if it has one.
   */
  readonly maxAge?: Duration | undefined;
  /**
   * The store is seen at this revision or a later one, such as that of a write which another program has told of. If the store has not
   * come to it, that is an error with the code OUT_OF_RANGE. Default: the client's `minReadRevision`, if it has one.
   */
  readonly minReadRevision?: number | undefined;
  /**
   * Let whichever member is asked answer from what it has, which may be old. Faster, and possible without a leader. Default:
   * true for a read with a bound. Otherwise false, and a read sees every write that was acknowledged before it began.
   */
  readonly serializable?: boolean | undefined;
}

/** Throws RangeError for a timeout that is no duration, and TypeError for a signal that is none. */
export function limitsOf({ signal, timeout, serializable }: ReadOptions): CallLimits {
  checkSignal(signal);
  return {
    signal,
    timeoutMs: timeout === undefined ? undefined : durationMs(timeout, "timeout"),
    isSerializable: serializable,
  };
}

/** As {@link limitsOf}, for a Range whose request takes `isSerializable` from the result. `defaults` is the client's bound. */
export function readLimitsOf(options: ReadOptions, defaults: Bound | undefined): CallLimits {
  const limits = limitsOf(options);
  const bound = boundOf(options, defaults);
  return bound === undefined ? limits : { ...limits, bound, isSerializable: options.serializable ?? true };
}

/** The options of a read on which a decision rests: unless they allow an age themselves, the client's `maxAge` does not count. */
export function upToDate<Options extends ReadOptions>(options: Options): Options {
  return boundOf(options) === undefined ? { ...options, serializable: options.serializable ?? false } : options;
}

/** Throws TypeError for what is no signal, such as the controller that has it. */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined || typeof signal?.addEventListener === "function") return;
  throw new TypeError("signal is no AbortSignal; an AbortController has it as its `signal`");
}

/** The time for work that takes several calls, from its beginning. */
export class Deadline {
  readonly #cluster: Cluster;
  readonly #signal: AbortSignal | undefined;
  readonly #endMs: number;

  constructor(cluster: Cluster, options: CallOptions) {
    const { signal, timeoutMs = cluster.timeoutMs } = limitsOf(options);
    this.#cluster = cluster;
    this.#signal = signal;
    this.#endMs = cluster.platform.clock.monotonicMs() + timeoutMs;
  }

  /** The options of the next call, which may take the time that is left. */
  get limits(): { readonly signal: AbortSignal | undefined; readonly timeout: number } {
    return { signal: this.#signal, timeout: Math.max(0, this.#endMs - this.#cluster.platform.clock.monotonicMs()) };
  }

  /** Rejects with the signal's reason if it is aborted, and with the error of `late` if the pause would end too late. */
  async pause(ms: number, late: () => Error): Promise<void> {
    this.#signal?.throwIfAborted();
    const { clock, timers } = this.#cluster.platform;
    if (clock.monotonicMs() + ms >= this.#endMs) throw late();
    // Even the shortest timer takes a millisecond.
    if (ms > 0) await pause(timers, ms, this.#signal);
    this.#signal?.throwIfAborted();
  }
}

/** Milliseconds, or a text such as "1m30s" or "7d". */
export type Duration = number | string;

/** The duration in milliseconds. Throws RangeError if it is none; `what` names it. */
export function durationMs(duration: Duration, what: string): number {
  const ms = typeof duration === "string" ? parseMs(duration.trim().toLowerCase()) : duration;
  if (typeof ms === "number" && ms >= 0) return ms;
  const shown = typeof duration === "string" ? JSON.stringify(duration) : String(duration);
  throw new RangeError(`${what} is ${shown}: write milliseconds, or a text such as "10s" or "1m30s"`);
}

const DAY_MS = 24 * 60 * 60 * 1000;

/** Go's syntax, and before it days, which Go does not have. */
function parseMs(text: string): number | null {
  const [, days, rest = ""] = /^(\d+)d(.*)$/.exec(text) ?? [];
  if (days === undefined) return parseDurationMs(text);
  const restMs = parseDurationMs(rest === "" ? "0" : rest);
  return restMs === null || restMs < 0 ? null : Number(days) * DAY_MS + restMs;
}

/** The number itself. Throws RangeError if it is not whole, or less than `least`; `what` names it. */
export function wholeNumber(value: number, what: string, least = 0): number {
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new RangeError(`${what} is ${value}: it has to be a whole number from ${least} on`);
}

/** A whole number that may be left out. */
export function maybeWhole(value: number | undefined, what: string, least = 0): number | undefined {
  return value === undefined ? undefined : wholeNumber(value, what, least);
}

/** What `table` has for `name`. Throws RangeError if it has nothing; `what` names it. */
export function oneOf<Value>(table: Readonly<Record<string, Value>>, name: string, what: string): Value {
  if (Object.hasOwn(table, name)) return table[name]!;
  throw new RangeError(`${what} is ${JSON.stringify(name)}: it has to be one of ${Object.keys(table).join(", ")}`);
}

/**
 * The error of a call, for its `async` function to throw. An error that comes from a socket or a timer knows only the way from there;
 * this gives it the stack of those who await the call. The reason of a signal belongs to whoever has aborted it, and stays as it is.
 */
export function atCaller(error: unknown, signals: readonly (AbortSignal | undefined)[]): unknown {
  const isReason = signals.some((signal) => signal?.reason === error);
  if (error instanceof StoreError && !isReason) Error.captureStackTrace(error, atCaller);
  return error;
}
