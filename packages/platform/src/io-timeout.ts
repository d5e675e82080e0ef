import type { Timer, Timers } from "./io-interfaces.ts";

/**
 * Like {@link Timers.after}, for the timeout of a connection or a response. After a pause of the process, timers run
 * before sockets are read. So `fire` waits for one more turn, in which the event that has already arrived can cancel it.
 */
export function ioTimeout(timers: Timers, delayMs: number, fire: () => void): Timer {
  let isCancelled = false;
  const timer = timers.after(delayMs, () => timers.nextTurn(() => isCancelled || fire()));
  return {
    cancel() {
      isCancelled = true;
      timer.cancel();
    },
  };
}
