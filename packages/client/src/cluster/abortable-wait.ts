/** Helpers for waiting: abort listeners, promises with timeouts, and backoff. */
import { Backoff, type Random, type Timer, type Timers } from "@quorate/platform";
import { TimeoutError } from "../errors.ts";

/**
 * A call, watch or wait that reacts to an AbortSignal. A program may pass the same signal to ten thousand calls. Adding
 * a listener to a signal scans all its existing listeners, so this module registers only one listener per signal.
 */
export interface Abortable {
  aborted(reason: unknown): void;
}

/**
 * Calls `waiting.aborted` when the signal aborts, unless {@link stopListening} is called first. Does nothing if the
 * signal is already aborted.
 */
export function listen(signal: AbortSignal, waiting: Abortable): void {
  let listener = LISTENERS.get(signal);
  if (listener === undefined) {
    listener = new Listener(signal);
    LISTENERS.set(signal, listener);
  }
  listener.add(waiting);
}

export function stopListening(signal: AbortSignal | undefined, waiting: Abortable): void {
  if (signal !== undefined) LISTENERS.get(signal)?.remove(waiting);
}

/**
 * The abort listener of each signal. The map is process-wide, since programs share signals between clients. A listener
 * is garbage-collected with its signal.
 */
const LISTENERS: WeakMap<AbortSignal, Listener> = new WeakMap();

class Listener {
  readonly #signal: AbortSignal;
  readonly #waiting: Set<Abortable> = new Set();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(waiting: Abortable): void {
    if (this.#waiting.size === 0) this.#signal.addEventListener("abort", this);
    this.#waiting.add(waiting);
  }

  remove(waiting: Abortable): void {
    if (this.#waiting.delete(waiting) && this.#waiting.size === 0) this.#signal.removeEventListener("abort", this);
  }

  handleEvent(): void {
    for (const waiting of [...this.#waiting]) waiting.aborted(this.#signal.reason);
  }
}

export interface WaitLimits {
  /** Cancels the wait or call, which rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout. For a call, it includes waiting for a member and all retries. */
  readonly timeoutMs?: number | undefined;
}

/** A promise that is settled by `end`, by a timeout, or by an abort, whichever is first. */
export class Wait implements Abortable {
  readonly promise: Promise<void>;
  readonly #signal: AbortSignal | undefined;
  readonly #timer: Timer | null;
  #resolve!: () => void;
  #reject!: (reason: unknown) => void;

  /** Starts the wait. `late` is a function that returns the message of the TimeoutError if the wait times out. */
  constructor(timers: Timers, { signal, timeoutMs = Number.POSITIVE_INFINITY }: WaitLimits, late: () => string) {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.#signal = signal;
    const isTimed = timeoutMs !== Number.POSITIVE_INFINITY;
    const timeIsUp = (): void => this.end(new TimeoutError(late(), { code: "DEADLINE_EXCEEDED", retryable: true }));
    this.#timer = isTimed ? timers.after(Math.max(timeoutMs, 0), timeIsUp) : null;
    if (signal?.aborted) this.end(signal.reason);
    else if (signal !== undefined) listen(signal, this);
  }

  /** Resolves the promise if `error` is null, and rejects it otherwise. Only the first call has an effect. */
  end(error: unknown): void {
    this.#timer?.cancel();
    stopListening(this.#signal, this);
    if (error === null) this.#resolve();
    else this.#reject(error);
  }

  aborted(reason: unknown): void {
    this.end(reason);
  }
}

/** Resolves after `delayMs`, or as soon as `signal` aborts. It never rejects, so the caller must check the signal. */
export function pause(timers: Timers, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) {
      resolve();
      return;
    }
    const end = (): void => {
      timer.cancel();
      stopListening(signal, waiting);
      resolve();
    };
    const waiting = { aborted: end };
    const timer = timers.after(delayMs, end);
    if (signal !== undefined) listen(signal, waiting);
  });
}

const BACKOFF = new Backoff({ minMs: 50, maxMs: 1_000 });

/**
 * Returns an exponential backoff with jitter, of at most a second, after `failures` earlier failures. The jitter
 * spreads out clients that lost the same member at the same time.
 */
export function jitteredBackoffMs(random: Random, failures: number): number {
  const longestMs = BACKOFF.delayMs(failures + 1);
  return longestMs / 2 + random.below(longestMs / 2 + 1);
}
