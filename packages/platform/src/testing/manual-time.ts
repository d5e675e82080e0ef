/**
 * Time for tests that use real sockets, files or threads. The event loop runs, but the clock stands still until the test
 * advances it, so no timeout depends on the speed of the machine.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { Timer } from "../io-interfaces.ts";
import { ManualPlatform } from "../simulated.ts";

/** At least half a minute. Unlike a deadline, a count is not used up while the process is paused. */
const POLLS_MAX = 30_000;

/** A {@link ManualPlatform} whose turns are those of the real event loop. */
export class ManualTime extends ManualPlatform {
  override after(delayMs: number, fire: () => void): Timer {
    if (delayMs > 0) return super.after(delayMs, fire);
    // A timer that is already due does not wait for the test.
    const immediate = setImmediate(fire);
    return { cancel: () => clearImmediate(immediate) };
  }

  override nextTurn(run: () => void): void {
    setImmediate(run);
  }

  /**
   * Advances the clock in steps until the claim holds, and resolves with the time that has passed. Time does not wait for
   * I/O meanwhile, so first wait for whatever must not time out.
   */
  async passUntil(claim: string, holds: () => boolean, stepMs: number): Promise<number> {
    const startMs = this.nowMs;
    for (let count = 0; !holds(); count++) {
      if (count === POLLS_MAX) throw new Error(`did not happen within ${count * stepMs} ms: ${claim}`);
      this.pass(stepMs);
      await turns();
    }
    return this.nowMs - startMs;
  }
}

/** Resolves once the claim holds. Rejects if that does not happen. */
export async function until(claim: string, holds: () => boolean): Promise<void> {
  for (let count = 0; !holds(); count++) {
    if (count === POLLS_MAX) throw new Error(`did not happen: ${claim}`);
    await sleep(1);
  }
}

/** Lets the event loop run. By default that is long enough for a few round trips between the sockets of this process. */
export async function turns(count: number = 20): Promise<void> {
  for (let i = 0; i < count; i++) await nextTurn();
}
