/** Timeouts, cancellation, retries and lease ownership, shared by the recipes (locks, elections, queues and so on). */
import { listen, pause as pauseWith, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, CompactedError, StoreError, TimeoutError, UnknownOutcomeError } from "../errors.ts";
import type { KeySelection } from "../keys/key-space.ts";
import { atCaller, type Duration, durationMs } from "../keys/options.ts";
import type { OptionNames } from "../keys/unknown-options.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";

/** The limits of a wait, as for a lock, a barrier or a queue item. */
export interface WaitOptions {
  /** Cancels the wait: the call rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** How long to wait before the call rejects with TimeoutError. Default: no limit. */
  readonly timeout?: Duration | undefined;
}

/** The limits of a wait that may include a write. */
interface WaitLimits extends WaitOptions {
  /**
   * Asked at the timeout. If the write may have been applied, or may be later, the call rejects with
   * UnknownOutcomeError, since TimeoutError promises that nothing changed. Default: nothing is written.
   */
  readonly mayBeApplied?: (() => boolean) | undefined;
}

/**
 * Runs `wait` with a signal that aborts on timeout, when the store closes, or when the caller's signal or one of
 * `others` aborts. Rejects with the abort reason. `why` supplies details for the timeout message.
 */
export async function withWaitLimits<Result>(
  store: Store,
  { signal, timeout, mayBeApplied }: WaitLimits,
  others: readonly AbortSignal[],
  wait: (signal: AbortSignal) => Promise<Result>,
  why: () => string = () => "",
): Promise<Result> {
  const own = new AbortController();
  const timeoutMs = timeout === undefined ? Number.POSITIVE_INFINITY : durationMs(timeout, "timeout");
  const late = (): void => {
    if (mayBeApplied?.()) {
      const text = `the write was not confirmed within ${timeoutMs} ms: it may have been applied, or may be later`;
      own.abort(new UnknownOutcomeError(text, { code: "DEADLINE_EXCEEDED" }));
      return;
    }

    const text = `the wait took longer than ${timeoutMs} ms${why()}`;
    own.abort(new TimeoutError(text, { code: "DEADLINE_EXCEEDED", retryable: true }));
  };
  const timer =
    timeoutMs === Number.POSITIVE_INFINITY ? null : store.core.cluster.platform.timers.after(timeoutMs, late);
  const { closing } = store.core.cluster;
  const sources = signal === undefined ? others : [signal, ...others];
  // Unlike AbortSignal.any, this lets go of a long-lived source as soon as the wait ends, without a garbage collection.
  const passOn = { aborted: (reason: unknown): void => own.abort(reason) };
  for (const source of sources) {
    if (source.aborted) own.abort(source.reason);
    else listen(source, passOn);
  }
  const storeClosed = { aborted: (): void => own.abort(new ClosedError()) };
  if (closing.aborted) storeClosed.aborted();
  else listen(closing, storeClosed);
  try {
    own.signal.throwIfAborted();
    const aborted = new Promise<never>((_, reject) => {
      own.signal.addEventListener("abort", () => reject(own.signal.reason));
    });
    return await Promise.race([wait(own.signal), aborted]);
  } catch (error) {
    // Point the error's stack trace at the caller. If the error is the abort reason of one of the signals in `sources`,
    // it is left unchanged, because other calls share that error object.
    throw atCaller(error, sources);
  } finally {
    // Cancel any operations that the `wait` callback has left running.
    own.abort(OVER);
    timer?.cancel();
    for (const source of sources) stopListening(source, passOn);
    stopListening(closing, storeClosed);
  }
}

const OVER = "the wait is over";

/** Like {@link withWaitLimits}, but `timeout` defaults to the client's call timeout. */
export function withinTimeout<Result>(
  store: Store,
  { signal, timeout = store.core.cluster.timeoutMs, mayBeApplied }: WaitLimits,
  wait: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  return withWaitLimits(store, { signal, timeout, mayBeApplied }, [], wait);
}

/** Resolves after `delayMs`, or as soon as `signal` aborts. By default, the signal aborts when the store is closed. */
export function pause(store: Store, delayMs: number, signal: AbortSignal = store.core.cluster.closing): Promise<void> {
  return pauseWith(store.core.cluster.platform.timers, delayMs, signal);
}

/**
 * Returns an AbortController for a background task. It also aborts when the store is closed; otherwise the task would
 * keep the process alive.
 */
export function lifetimeOf(store: Store): AbortController {
  const life = new AbortController();
  const { closing } = store.core.cluster;
  const end = { aborted: (reason: unknown): void => life.abort(reason) };
  if (closing.aborted) end.aborted(closing.reason);
  else {
    listen(closing, end);
    life.signal.addEventListener("abort", () => stopListening(closing, end));
  }
  return life;
}

/** Returns a unique ID of 96 random bits, in hex. */
export function uniqueId(store: Store): string {
  const { random } = store.core.cluster.platform;
  const part = (): string =>
    random
      .below(2 ** 32)
      .toString(16)
      .padStart(8, "0");
  return part() + part() + part();
}

/** The delay between retries. */
const RETRY_MS = 250;

/** Retries the idempotent `attempt` until it succeeds. Rejects when `signal` aborts, or on a permanent error. */
export async function withRetries<Result>(
  store: Store,
  signal: AbortSignal,
  attempt: () => Promise<Result>,
  passes: (error: unknown) => boolean = isTransient,
): Promise<Result> {
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (signal.aborted || !passes(error)) throw error;
    }
    await pause(store, RETRY_MS, signal);
    signal.throwIfAborted();
  }
}

/**
 * Watches the keys from revision `from`, and resolves with true at the first event. If `only` is given, only events of
 * that type count. Resolves with false if that revision was compacted; the caller must then read the keys again.
 */
export async function untilChanged(
  store: Store,
  keys: KeySelection,
  from: number,
  signal: AbortSignal,
  only?: "put" | "delete",
): Promise<boolean> {
  try {
    for await (const event of store.watch(keys, { from, signal })) if (event.type === (only ?? event.type)) return true;
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
  }
  return false;
}

/** True if the same call may succeed later. */
export function isTransient(error: unknown): boolean {
  if (error instanceof ClosedError) return false;
  return error instanceof UnknownOutcomeError || (error instanceof StoreError && error.retryable);
}

/** The lease of a recipe's keys: an existing one, or the TTL of a new one. */
export interface SharedLeaseOptions {
  /**
   * An existing lease to attach the keys to. Several locks, elections or queues may share one lease. Default: a new
   * lease is granted.
   */
  readonly lease?: Lease | undefined;
  /**
   * The TTL of the lease that is granted if no `lease` is given. It is how long the lease survives a process pause or a
   * partition. Default: "10s".
   */
  readonly ttl?: Duration | undefined;
}

export const SIGNAL_OPTIONS: OptionNames<Pick<WaitOptions, "signal">> = { signal: true };
export const LEASE_AND_CODEC_OPTIONS: OptionNames<SharedLeaseOptions, "codec"> = {
  lease: true,
  ttl: true,
  codec: true,
};

export const TTL = "10s";

/** Returns the caller's shared lease, or grants a new one. */
export function leaseFor(
  store: Store,
  options: SharedLeaseOptions,
  { signal, timeout }: WaitOptions = {},
): Promise<Lease> {
  const { lease, ttl = TTL } = options;
  return lease === undefined ? store.lease({ ttl, signal, timeout }) : Promise.resolve(lease);
}

/** Revokes the lease, unless it is the caller's shared lease. */
export async function endLease(lease: Lease, options: SharedLeaseOptions): Promise<void> {
  if (lease !== options.lease) await lease.close();
}

/**
 * Runs the idempotent `remove`, which deletes a recipe's key from the caller's shared lease. Like the revocation of a
 * lease, it resolves even if no member is reachable. The shared lease may survive the outage, so the retries then go on
 * in the background until it ends.
 */
export async function removeFromSharedLease(store: Store, lease: Lease, remove: () => Promise<unknown>): Promise<void> {
  if (lease.signal.aborted) return;

  try {
    await withinTimeout(store, {}, () => withRetries(store, lease.signal, remove));
  } catch (error) {
    const isRemovedLater = error instanceof TimeoutError || lease.signal.aborted;
    if (!isRemovedLater) throw error;
  }
}
