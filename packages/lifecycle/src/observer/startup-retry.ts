/**
 * The retry loop of an observer that starts before its cluster: it waits indefinitely, and logs what it is waiting for.
 */
import type { Clock, Log, Timers } from "@quorate/platform";
import { Backoff, sleep } from "@quorate/platform";

export interface RetryDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Receives each logged message, to pass on to the service manager. */
  readonly tell: (text: string) => void;
}

const BACKOFF = new Backoff({ minMs: 250, maxMs: 3000, factor: 1.2 });
const REPEAT_MS = 30_000;

/**
 * Calls `attempt` repeatedly, with backoff, until it resolves with an object, and resolves with that object. To ask for
 * a retry, `attempt` resolves with a string that gives the reason. Rejects if `attempt` rejects.
 */
export async function untilDone<T extends object>(
  attempt: () => Promise<T | string>,
  { clock, timers, log, tell }: RetryDeps,
): Promise<T> {
  let told = { text: "", atMs: 0 };
  for (let failureCount = 1; ; failureCount++) {
    const text = await attempt();
    if (typeof text !== "string") return text;
    if (text !== told.text || clock.monotonicMs() - told.atMs >= REPEAT_MS) {
      log.warn(text);
      tell(text);
      told = { text, atMs: clock.monotonicMs() };
    }
    await sleep(timers, BACKOFF.delayMs(failureCount));
  }
}
