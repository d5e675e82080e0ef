/** The real clocks and timers. The process creates them once and passes them to every component that needs the time. */
// `performance` is imported because the global is a getter, which costs as much as reading the clock.
import { performance } from "node:perf_hooks";
import type { Clock, Timer, Timers } from "@quorate/platform";

/** The longest delay that setTimeout accepts, 24.8 days. With a longer one it fires immediately. */
const DELAY_MS_MAX = 2_147_483_647;

export class MachineClock implements Clock {
  monotonicMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  cpuTimeMs(): number {
    // Node 20 and early releases of Node 22 cannot report a thread's CPU time.
    const usage = process.threadCpuUsage?.();
    return usage === undefined ? this.monotonicMs() : (usage.user + usage.system) / 1000;
  }
}

export class MachineTimers implements Timers {
  after(delayMs: number, fire: () => void): Timer {
    if (Number.isNaN(delayMs)) throw new RangeError("a delay has to be a number");
    return new MachineTimer(delayMs, fire);
  }

  nextTurn(run: () => void): void {
    setImmediate(run);
  }
}

class MachineTimer implements Timer {
  #timeout: NodeJS.Timeout;

  constructor(delayMs: number, fire: () => void) {
    this.#timeout = delayMs > DELAY_MS_MAX ? this.#startPart(delayMs, fire) : setTimeout(fire, delayMs);
  }

  /** Splits a delay that is too long for setTimeout into consecutive timeouts. */
  #startPart(delayMs: number, fire: () => void): NodeJS.Timeout {
    const partMs = Math.min(delayMs, DELAY_MS_MAX);
    return setTimeout(() => {
      if (delayMs === partMs) fire();
      else this.#timeout = this.#startPart(delayMs - partMs, fire);
    }, partMs);
  }

  cancel(): void {
    clearTimeout(this.#timeout);
  }
}
