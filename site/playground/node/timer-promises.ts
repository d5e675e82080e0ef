/** Replaces node:timers/promises. */
import * as timers from "./timers.ts";

export function setTimeout(delayMs: number): Promise<void> {
  return new Promise((resolve) => timers.setTimeout<void>(resolve, delayMs));
}
