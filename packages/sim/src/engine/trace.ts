/** Writes down what happens, for a person who wants to understand a world. Without a listener no line is built. */
import type { SimTime } from "./simulated-time.ts";

export interface TraceListener {
  /** Whether it wants every message between members too, and not only the story. */
  readonly wantsDetails: boolean;
  write(line: string): void;
}

export class Trace {
  readonly #time: SimTime;
  readonly #listener: TraceListener | null;

  constructor(time: SimTime, listener: TraceListener | null) {
    this.#time = time;
    this.#listener = listener;
  }

  /**
   * Adds a line to the story: a fault, a call, an answer, a new leader. `who` is the name of a member or client, or empty if the
   * line concerns none in particular. `text` must draw no random number.
   */
  line(who: string, text: () => string): void {
    this.#listener?.write(`${this.#time.nowMs.toFixed(1).padStart(9)} ${who.padEnd(6)} ${text()}`);
  }

  /** Adds a line that the story leaves out. */
  detail(who: string, text: () => string): void {
    if (this.#listener?.wantsDetails === true) this.line(who, text);
  }
}
