/**
 * Records the situations (coverage points) that one simulation run has reached, and when it first reached each. A
 * situation is anything worth distinguishing, such as a Raft state or a fault that hits an operation. search.ts replays
 * a run up to a situation that few runs reach, and continues from there with a new seed.
 */
import { hashOf } from "../engine/prng.ts";
import type { SimTime } from "../engine/simulated-time.ts";

export class Coverage {
  /** The time at which the run first reached each situation (coverage point), by the situation's hash. */
  readonly reached: Map<number, number> = new Map();
  readonly #time: SimTime;

  constructor(time: SimTime) {
    this.#time = time;
  }

  /**
   * Records that the run has reached a situation (coverage point). The text must name a kind of situation, so it must
   * contain no index, time or key.
   */
  reach(situation: string): void {
    this.reachHash(hashOf(0, situation));
  }

  reachHash(hash: number): void {
    if (!this.reached.has(hash)) this.reached.set(hash, this.#time.nowMs);
  }
}
