/** The real clocks and timers. The process creates them once and passes them to every component that needs the time. */
// `performance` is imported because the global is a getter, which costs as much as reading the clock.
import { performance } from "node:perf_hooks";
import { type Clock, longTimer, type Timer, type Timers } from "@quorate/platform";

export class MachineClock implements Clock {
  monotonicMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  cpuTimeMs(): number {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  }
}

interface SharingTimer {
  readonly dueMs: number;
  readonly latestMs: number;
  readonly fire: () => void;
}

export class MachineTimers implements Timers {
  /**
   * The timers that share their wake-ups, which saves an idle member about 8 % of its CPU time
   * (bench/cluster-costs.ts). There are a few dozen at most.
   */
  readonly #sharing = new Set<SharingTimer>();
  /** The one timeout for all of them, at the first `latestMs`; null if there are none. */
  #wakeUp: Timer | null = null;
  #isFiring = false;

  after(delayMs: number, fire: () => void, slackMs?: number): Timer {
    if (Number.isNaN(delayMs)) throw new RangeError("a delay has to be a number");
    if (slackMs === undefined) return longTimer(startTimeout, delayMs, fire);
    const dueMs = performance.now() + delayMs;
    const timer = { dueMs, latestMs: dueMs + slackMs, fire };
    this.#sharing.add(timer);
    this.#planWakeUp();
    return {
      cancel: () => {
        if (this.#sharing.delete(timer)) this.#planWakeUp();
      },
    };
  }

  nextTurn(run: () => void): void {
    setImmediate(run);
  }

  #planWakeUp(): void {
    if (this.#isFiring) return;
    this.#wakeUp?.cancel();
    this.#wakeUp = null;
    if (this.#sharing.size === 0) return;
    let atMs = Number.POSITIVE_INFINITY;
    for (const { latestMs } of this.#sharing) atMs = Math.min(atMs, latestMs);
    this.#wakeUp = longTimer(startTimeout, Math.max(0, Math.ceil(atMs - performance.now())), () => this.#fireDue(atMs));
  }

  #fireDue(plannedMs: number): void {
    this.#isFiring = true;
    // Like Node's own timeouts, these may fire a millisecond early. Timers that began together then stay together.
    const nowMs = Math.max(plannedMs, performance.now()) + 1;
    try {
      for (const timer of [...this.#sharing]) if (timer.dueMs <= nowMs && this.#sharing.delete(timer)) timer.fire();
    } finally {
      this.#isFiring = false;
      this.#planWakeUp();
    }
  }
}

function startTimeout(delayMs: number, fire: () => void): Timer {
  const timeout = setTimeout(fire, delayMs);
  return { cancel: () => clearTimeout(timeout) };
}
