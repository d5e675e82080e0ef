/** An observer that is started before its cluster waits for it, for as long as that takes, and says for what. */
import type { Clock, Log, Timers } from "@quorate/platform";
import { Backoff, sleep } from "@quorate/platform";

export interface RetryDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Gets what is logged, for the service manager. */
  readonly tell: (text: string) => void;
}

const BACKOFF = new Backoff({ minMs: 250, maxMs: 3000, factor: 1.2 });
const REPEAT_MS = 30_000;

/** Repeats `attempt` while it resolves with a text, which says for people why it has to. Rejects as it does. */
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
