/** Runs tasks periodically. Each interval starts when the previous run has returned, so runs never pile up. */
import type { Timer, Timers } from "./io-interfaces.ts";

/** The default heartbeat interval, within which a member wakes up anyway. */
const SLACK_MS = 100;

export class Intervals {
  readonly #timers: Timers;
  readonly #pending: Set<Timer> = new Set();
  #isStopped = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** A run may be up to `slackMs` late; see {@link Timers.after}. Default: a fifth of the interval, at most 100 ms. */
  every(intervalMs: number, run: () => void, slackMs: number = Math.min(intervalMs / 5, SLACK_MS)): void {
    let timer: Timer;
    const again = (): void => {
      this.#pending.delete(timer);
      if (this.#isStopped) return;
      run();
      timer = this.#timers.after(intervalMs, again, slackMs);
      this.#pending.add(timer);
    };
    timer = this.#timers.after(intervalMs, again, slackMs);
    this.#pending.add(timer);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#pending) timer.cancel();
  }
}
