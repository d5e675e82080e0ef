/** Waiting: for a signal, for an event that may come too late, or for the next attempt. */
import { Backoff, type Random, type Timer, type Timers } from "@quorate/platform";
import { TimeoutError } from "../errors.ts";

/**
 * A call, watch or wait that hears when its signal was aborted. A program may give ten thousand of them the same signal. Each listener
 * on it would be looked for among all others, and Node 20 warns of a leak from the eleventh on, so here a signal has one for all.
 */
export interface Abortable {
  aborted(reason: unknown): void;
}

/** Calls `aborted` when the signal is aborted, unless {@link stopListening} comes first. Says nothing of one that is aborted already. */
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

/** One for the whole process, since programs share signals between clients. A listener ends with its signal. */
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
  /** Ends the wait or call, which rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** How long it may take; for a call, waiting for a member and all attempts included. */
  readonly timeoutMs?: number | undefined;
}

/** A promise that somebody settles, unless its time is up or its signal is aborted before. */
export class Wait implements Abortable {
  readonly promise: Promise<void>;
  readonly #signal: AbortSignal | undefined;
  readonly #timer: Timer | null;
  #resolve!: () => void;
  #reject!: (reason: unknown) => void;

  /** `late` says what was waited for in vain. */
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

  /** Resolves the promise for null. Only the first call counts. */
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

/** Resolves after `delayMs`, or as soon as `signal` aborts: whoever gives one asks it what to do then. */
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
 * A random time up to twice as long as after the failure before, at most a second. `failures`: how many there were before. Clients
 * that lost the same member at the same time thus come back at different ones.
 */
export function jitteredBackoffMs(random: Random, failures: number): number {
  const longestMs = BACKOFF.delayMs(failures + 1);
  return longestMs / 2 + random.below(longestMs / 2 + 1);
}
