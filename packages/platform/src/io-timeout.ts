/** Timeouts that blame the other side only for time in which this process could have heard from it. */
import type { Timer, Timers } from "./io-interfaces.ts";

/** A pause of any length uses up one step of a delay, as it uses up one tick of Raft's election timeout. */
const STEP_COUNT = 4;

/** Like {@link Timers.after}, but a pause of the process counts for at most a quarter of the delay. */
export function afterRunning(timers: Timers, delayMs: number, fire: () => void): Timer {
  let timer: Timer;
  const wait = (stepCount: number): void => {
    timer = timers.after(delayMs / STEP_COUNT, stepCount === 1 ? fire : () => wait(stepCount - 1));
  };
  wait(STEP_COUNT);
  return { cancel: () => timer.cancel() };
}

/**
 * Like {@link afterRunning}, for the timeout of a connection or a response. Timers run before sockets are read. So `fire`
 * waits for one more turn, in which the event that has already arrived can cancel it.
 */
export function ioTimeout(timers: Timers, delayMs: number, fire: () => void): Timer {
  let isCancelled = false;
  const timer = afterRunning(timers, delayMs, () => timers.nextTurn(() => isCancelled || fire()));
  return {
    cancel() {
      isCancelled = true;
      timer.cancel();
    },
  };
}
