/** Helpers for commands that hold a lock or leadership: reporting waits, and releasing. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Ahead, Hold } from "@quorate/client/recipes";
import { CommandError } from "../command/errors.ts";

/** How long to wait for the current holder of a lock or leadership before printing a notice. */
const REPORT_AFTER_MS = 5_000;

/**
 * Reports who is blocking a command that waits for a lock or leadership. A blocking key without a lease is reported
 * immediately, because that key never expires. A holder with a lease is reported once, if the wait is long. Call `end`
 * when the wait is over.
 */
export class WaitNotifier {
  readonly #report: (text: string) => void;
  readonly #timer: NodeJS.Timeout;
  #holder: Ahead | null = null;
  #isLate = false;
  #isReported: boolean;

  /** If `isQuiet`, holders with a lease are never reported, however long the wait takes. */
  constructor(report: (text: string) => void, isQuiet = false) {
    this.#report = report;
    this.#isReported = isQuiet;
    this.#timer = setTimeout(() => {
      this.#isLate = true;
      this.#reportHolder();
    }, REPORT_AFTER_MS);
  }

  /** Pass this as the `onWait` option of a lock or election recipe. */
  readonly onWait = (ahead: Ahead): void => {
    this.#holder = ahead.hasLease ? ahead : null;
    if (ahead.hasLease) this.#reportHolder();
    else this.#report(`waiting: ${ahead.text}\n`);
  };

  end(): void {
    clearTimeout(this.#timer);
    this.#isReported = true;
  }

  #reportHolder(): void {
    if (!this.#isLate || this.#isReported || this.#holder === null) return;
    this.#isReported = true;
    this.#report(`waiting: ${this.#holder.text}\n`);
  }
}

/**
 * The timeout for releasing a lock or leadership. If no member is reachable, other waiters have to wait until the lease
 * expires.
 */
const RELEASE_TIMEOUT_MS = 3_000;

/** Releases a lock or leadership. The next waiter gets it immediately, provided that a member is reachable. */
export async function releaseHold(held: Hold): Promise<void> {
  await Promise.race([held.close(), sleep(RELEASE_TIMEOUT_MS)]);
}

/** Resolves with the first of the signals that aborts. */
export function firstOf(...signals: readonly AbortSignal[]): Promise<AbortSignal> {
  return new Promise((resolve) => {
    for (const signal of signals) {
      if (signal.aborted) resolve(signal);
      else signal.addEventListener("abort", () => resolve(signal), { once: true });
    }
  });
}

/** Returns a `catch` handler that turns an abort by `stop` into etcdctl's "context canceled" error. */
export function canceled(stop: AbortSignal): (error: unknown) => never {
  return (error) => {
    throw stop.aborted ? new CommandError("context canceled", { cause: error }) : error;
  };
}

/** The default session TTL, the same as in etcd's client. */
export const SESSION_TTL_SECONDS = 60;

/**
 * Converts a TTL to milliseconds. A TTL of zero or less is replaced by the default. etcd's Go client does the same, and
 * also logs a warning.
 */
export function ttlOf(seconds: bigint): number {
  return 1000 * (seconds > 0n ? Number(seconds) : SESSION_TTL_SECONDS);
}
