/**
 * The options that all calls accept, and their validation. The client validates numbers because the store would
 * misinterpret invalid ones: etcd treats a negative revision as the current one.
 */
import type { Bound } from "@quorate/api";
import { parseDurationMs } from "@quorate/platform";
import { pause } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import { StoreError } from "../errors.ts";
import type { OptionNames } from "./unknown-options.ts";

/** The options that every call accepts: a signal and a timeout. */
export interface CallOptions {
  /** Cancels the call, which rejects with the signal's reason. A write that was already sent may still be applied. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout of the call, including retries on other members. Default: the client's `timeout`. */
  readonly timeout?: Duration | undefined;
}

type BoundOptions = Pick<ReadOptions, "maxAge" | "minReadRevision">;

/**
 * Returns the staleness bound of the options, falling back to `defaults`; undefined if there is none. Throws
 * RangeError.
 */
export function boundOf({ maxAge, minReadRevision }: BoundOptions, defaults?: Bound): Bound | undefined {
  if (maxAge === undefined && minReadRevision === undefined) return defaults;
  return {
    maxAgeMs: maxAge === undefined ? (defaults?.maxAgeMs ?? Number.POSITIVE_INFINITY) : durationMs(maxAge, "maxAge"),
    minRevision: maybeWhole(minReadRevision, "minReadRevision") ?? defaults?.minRevision ?? 0,
  };
}

/**
 * The options of a read, which choose between linearizable, bounded-stale and serializable results.
 *
 * A member that is too stale for `maxAge` or `minReadRevision` catches up. If it cannot within an election timeout, it
 * rejects the call and the client fails over. When no member is left, the read fails with UnavailableError. Until the
 * client has found another member, the previous one still serves reads whose bounds it can meet. Other calls wait, as
 * do all calls of a client that has not been served yet.
 *
 * A server that does not track staleness, such as etcd, is read linearizably instead.
 */
export interface ReadOptions extends CallOptions {
  /**
   * The maximum staleness of the read: it sees every write that was acknowledged at least this long before the call. If
   * the member's data is older, the member catches up first, or the client fails over. Infinity means no limit.
   * Default: the client's `maxAge`, if any.
   */
  readonly maxAge?: Duration | undefined;
  /**
   * Read at this revision or later, for example that of another program's write. Fails with the code OUT_OF_RANGE if
   * the store has not reached it. Default: the client's `minReadRevision`, if any.
   */
  readonly minReadRevision?: number | undefined;
  /**
   * Let the member respond from its local, possibly stale data. This is faster and works without a leader. Default:
   * true with `maxAge` or `minReadRevision`; otherwise false, and the read is linearizable. With false, one read is
   * linearizable although the client has a default bound.
   */
  readonly serializable?: boolean | undefined;
}

export const CALL_OPTIONS: OptionNames<CallOptions> = { signal: true, timeout: true };
export const READ_OPTIONS: OptionNames<ReadOptions> = {
  ...CALL_OPTIONS,
  maxAge: true,
  minReadRevision: true,
  serializable: true,
};

/** Returns only the options that every call has, for passing on to another call. */
export function callOptionsOf({ signal, timeout }: CallOptions): CallOptions {
  return { signal, timeout };
}

/** Converts call options to limits. Throws RangeError for an invalid timeout, and TypeError for an invalid signal. */
export function limitsOf({ signal, timeout, serializable }: ReadOptions): CallLimits {
  checkSignal(signal);
  return {
    signal,
    timeoutMs: timeout === undefined ? undefined : durationMs(timeout, "timeout"),
    isSerializable: serializable,
  };
}

/**
 * Converts read options to the limits of a Range call: those of {@link limitsOf}, plus the staleness bound. `defaults`
 * is the client's default staleness bound. The caller must copy `isSerializable` from the result into the request.
 */
export function readLimitsOf(options: ReadOptions, defaults: Bound | undefined): CallLimits {
  const limits = limitsOf(options);
  const bound = boundOf(options, defaults);
  return bound === undefined ? limits : { ...limits, bound, isSerializable: options.serializable ?? true };
}

/**
 * Makes a read ignore the client's default staleness bound, unless `options` set a bound explicitly. Use it for reads
 * whose result the client acts on, which must not be stale.
 */
export function upToDate<Options extends ReadOptions>(options: Options): Options {
  return boundOf(options) === undefined ? { ...options, serializable: options.serializable ?? false } : options;
}

/** Throws TypeError if `signal` is not an AbortSignal; a common mistake is to pass the AbortController. */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined || typeof signal?.addEventListener === "function") return;
  throw new TypeError("signal is not an AbortSignal; pass the `signal` of the AbortController");
}

/** One deadline for an operation that consists of several calls. */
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

  /** The options for the next call, with the remaining time as its timeout. */
  get limits(): { readonly signal: AbortSignal | undefined; readonly timeout: number } {
    return { signal: this.#signal, timeout: Math.max(0, this.#endMs - this.#cluster.platform.clock.monotonicMs()) };
  }

  /**
   * Sleeps for `ms`. Rejects with the signal's reason on abort, and with `late()` if the sleep would pass the deadline.
   */
  async pause(ms: number, late: () => Error): Promise<void> {
    this.#signal?.throwIfAborted();
    const { clock, timers } = this.#cluster.platform;
    if (clock.monotonicMs() + ms >= this.#endMs) throw late();
    // Even the shortest timer takes a millisecond.
    if (ms > 0) await pause(timers, ms, this.#signal);
    this.#signal?.throwIfAborted();
  }
}

/** A length of time: milliseconds, or a string such as "500ms", "1m30s" or "7d". */
export type Duration = number | string;

/** Converts a duration to milliseconds. Throws RangeError, naming the option `what`, if it is invalid. */
export function durationMs(duration: Duration, what: string): number {
  const ms = typeof duration === "string" ? parseMs(duration.trim().toLowerCase()) : duration;
  if (typeof ms === "number" && ms >= 0) return ms;
  const shown = typeof duration === "string" ? JSON.stringify(duration) : String(duration);
  throw new RangeError(`${what} is ${shown}: write milliseconds, or a text such as "10s" or "1m30s"`);
}

const DAY_MS = 24 * 60 * 60 * 1000;

/** Parses Go's duration syntax, with an optional leading number of days, which Go lacks. */
function parseMs(text: string): number | null {
  const [, days, rest = ""] = /^(\d+)d(.*)$/.exec(text) ?? [];
  if (days === undefined) return parseDurationMs(text);
  const restMs = parseDurationMs(rest === "" ? "0" : rest);
  return restMs === null || restMs < 0 ? null : Number(days) * DAY_MS + restMs;
}

/** Returns `value`. Throws RangeError, naming the option `what`, unless it is an integer of at least `least`. */
export function wholeNumber(value: number, what: string, least = 0): number {
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new RangeError(`${what} is ${value}: it has to be a whole number from ${least} on`);
}

/** Like {@link wholeNumber}, for an optional value. */
export function maybeWhole(value: number | undefined, what: string, least = 0): number | undefined {
  return value === undefined ? undefined : wholeNumber(value, what, least);
}

/** Returns `table[name]`. Throws RangeError, naming the option `what`, if there is no such entry. */
export function oneOf<Value>(table: Readonly<Record<string, Value>>, name: string, what: string): Value {
  if (Object.hasOwn(table, name)) return table[name]!;
  throw new RangeError(`${what} is ${JSON.stringify(name)}: it has to be one of ${Object.keys(table).join(", ")}`);
}

/**
 * Replaces the stack trace of a StoreError with the stack of the code that awaits the call, and returns the error. An
 * error created in a socket or timer callback has no useful stack of its own. If the error is the abort reason of one
 * of `signals`, it is left unchanged, because it belongs to the signal's owner.
 */
export function atCaller(error: unknown, signals: readonly (AbortSignal | undefined)[]): unknown {
  const isReason = signals.some((signal) => signal?.reason === error);
  if (error instanceof StoreError && !isReason) Error.captureStackTrace(error, atCaller);
  return error;
}
