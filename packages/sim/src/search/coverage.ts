/**
 * The situations that one world has been in, and when it first was. A situation is anything that a part of the simulation finds
 * worth telling apart: a state of raft, a fault that meets an operation. search.ts goes on from those that few worlds reach.
 */
import { hashOf } from "../engine/prng.ts";
import type { SimTime } from "../engine/simulated-time.ts";

export class Coverage {
  /** The time in ms, by the hash of the situation. */
  readonly reached: Map<number, number> = new Map();
  readonly #time: SimTime;

  constructor(time: SimTime) {
    this.#time = time;
  }

  /** The text must name a kind of situation, and so hold no index, time or key. */
  reach(situation: string): void {
    this.reachHash(hashOf(0, situation));
  }

  reachHash(hash: number): void {
    if (!this.reached.has(hash)) this.reached.set(hash, this.#time.nowMs);
  }
}
