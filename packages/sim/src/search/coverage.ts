/**
 * Records the situations (coverage points) that one run has reached, and when it first reached each. A situation is
 * anything that the simulation finds worth distinguishing, such as a Raft state or a fault that hits an operation.
 * search.ts branches from situations that few runs reach.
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
