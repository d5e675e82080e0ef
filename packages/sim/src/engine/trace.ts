/** Writes a human-readable trace of a run. Without a listener no line is formatted. */
import type { SimTime } from "./simulated-time.ts";

export interface TraceListener {
  /** True if the trace should also include every message between members. */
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
   * Adds a line to the trace, such as a fault, a call, a response or a new leader. `who` is the name of a member or
   * client, or empty if the line concerns none in particular. `text` must not draw random numbers.
   */
  line(who: string, text: () => string): void {
    this.#listener?.write(`${this.#time.nowMs.toFixed(1).padStart(9)} ${who.padEnd(6)} ${text()}`);
  }

  /** Adds a line that appears only in a detailed trace. */
  detail(who: string, text: () => string): void {
    if (this.#listener?.wantsDetails === true) this.line(who, text);
  }
}
