/** Replaces Node's timers, so that commands run in simulated time and their timers end with them. */
import { currentCommand } from "./current-command.ts";

interface Timeout {
  cancel(): void;
  unref(): void;
}

export function setTimeout<Value>(fire: (value?: Value) => void, delayMs: number, value?: Value): Timeout {
  const timer = currentCommand.get().platform.timers.after(delayMs, () => fire(value));
  return { cancel: () => timer.cancel(), unref() {} };
}

export function setInterval(fire: () => void, everyMs: number): Timeout {
  const tick = (): void => {
    timer = setTimeout(tick, everyMs);
    fire();
  };
  let timer = setTimeout(tick, everyMs);
  return { cancel: () => timer.cancel(), unref() {} };
}

export function clearTimeout(timer?: Timeout): void {
  timer?.cancel();
}

export function setImmediate(run: () => void): void {
  currentCommand.get().platform.timers.nextTurn(run);
}

export const performance = { now: (): number => currentCommand.get().platform.clock.monotonicMs() };

/** Replaces `Date.now`, so that `--since 1h` means the same clock as the members' revisions. */
export function simulatedWallMs(): number {
  return Math.floor(currentCommand.get().platform.clock.wallMs());
}
