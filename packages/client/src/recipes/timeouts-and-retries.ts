/** How long a recipe lives and waits: by its lease, and until its caller has had enough. */
import { listen, pause as pauseWith, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, CompactedError, StoreError, TimeoutError, UnknownOutcomeError } from "../errors.ts";
import type { KeySelection } from "../keys/key-space.ts";
import { atCaller, type Duration, durationMs } from "../keys/options.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";

export interface WaitOptions {
  /** Ends the waiting: the call rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** How long to wait. Then the call rejects with TimeoutError. Default: as long as it takes. */
  readonly timeout?: Duration | undefined;
}

/**
 * The result of `wait`, unless the caller's signal, one of `others` or the end of the time comes first: then its reason. `wait` gets a
 * signal of that. `why` says what was waited for, if the time is up.
 */
export async function withWaitLimits<Result>(
  store: Store,
  { signal, timeout }: WaitOptions,
  others: readonly AbortSignal[],
  wait: (signal: AbortSignal) => Promise<Result>,
  why: () => string = () => "",
): Promise<Result> {
  const own = new AbortController();
  const timeoutMs = timeout === undefined ? Number.POSITIVE_INFINITY : durationMs(timeout, "timeout");
  const late = (): void => {
    const text = `the wait took longer than ${timeoutMs} ms${why()}`;
    own.abort(new TimeoutError(text, { code: "DEADLINE_EXCEEDED", retryable: true }));
  };
  const timer =
    timeoutMs === Number.POSITIVE_INFINITY ? null : store.core.cluster.platform.timers.after(timeoutMs, late);
  const { closing } = store.core.cluster;
  const sources = signal === undefined ? others : [signal, ...others];
  // Not AbortSignal.any, which some versions of Node 20 never free.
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
    // The reasons of the others' signals are told to several calls.
    throw atCaller(error, sources);
  } finally {
    // Ends what `wait` has left behind.
    own.abort(OVER);
    timer?.cancel();
    for (const source of sources) stopListening(source, passOn);
    stopListening(closing, storeClosed);
  }
}

const OVER = "the wait is over";

/** Waits like {@link withWaitLimits} for what ends when other calls do: without a `timeout` of its own, in the client's. */
export function withinTimeout<Result>(
  store: Store,
  { signal, timeout = store.core.cluster.timeoutMs }: WaitOptions,
  wait: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  return withWaitLimits(store, { signal, timeout }, [], wait);
}

/** Resolves after `delayMs`, or as soon as `signal` aborts. Default: that of the store's end. */
export function pause(store: Store, delayMs: number, signal: AbortSignal = store.core.cluster.closing): Promise<void> {
  return pauseWith(store.core.cluster.platform.timers, delayMs, signal);
}

/**
 * A controller for something that goes on by itself until it is closed. It aborts with the store, too: a loop that did not hear of that
 * would keep the process alive for ever.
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

/** A text that no other process and no other call makes: 96 random bits. */
export function uniqueId(store: Store): string {
  const { random } = store.core.cluster.platform;
  const part = (): string =>
    random
      .below(2 ** 32)
      .toString(16)
      .padStart(8, "0");
  return part() + part() + part();
}

/** The pause after an attempt that failed. */
const RETRY_MS = 250;

/**
 * Repeats `attempt`, which must do no harm if it is made twice, until it is known to have been carried out. Rejects once `signal`
 * aborts, or with an error that does not pass.
 */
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
 * Resolves with true at the first change from revision `from` on, or the first of the kind `only`; with false when that history is
 * gone: then it is time to look again.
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

/** The store may answer the same call later. */
export function isTransient(error: unknown): boolean {
  if (error instanceof ClosedError) return false;
  return error instanceof UnknownOutcomeError || (error instanceof StoreError && error.retryable);
}

export interface SharedLeaseOptions {
  /** A lease to live by, which several recipes may share. Default: one of its own. */
  readonly lease?: Lease | undefined;
  /** How long the own lease outlives its last renewal, for a process that pauses or is cut off. Default: "10s". */
  readonly ttl?: Duration | undefined;
}

export const TTL = "10s";

/** The lease that a recipe lives by: one that its caller shares, or one of its own that ends with it. */
export function leaseFor(
  store: Store,
  options: SharedLeaseOptions,
  { signal, timeout }: WaitOptions = {},
): Promise<Lease> {
  const { lease, ttl = TTL } = options;
  return lease === undefined ? store.lease({ ttl, signal, timeout }) : Promise.resolve(lease);
}

/** Ends the lease unless it is the caller's. */
export async function endLease(lease: Lease, options: SharedLeaseOptions): Promise<void> {
  if (lease !== options.lease) await lease.close();
}
