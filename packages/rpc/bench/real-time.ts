/** The machine's clock and timers. */
import type { Clock, Timers } from "@quorate/platform";

export const realClock: Clock = { monotonicMs: () => performance.now(), wallMs: () => Date.now() };

export const realTimers: Timers = {
  after(delayMs, fire) {
    const handle = setTimeout(fire, delayMs);
    return { cancel: () => clearTimeout(handle) };
  },
  nextTurn(run) {
    setImmediate(run);
  },
};
