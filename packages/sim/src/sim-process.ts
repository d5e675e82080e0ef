/**
 * One process of a member, from start to end: its clock, timers and turns, and when its disk and storage answer. It can
 * be suspended: then nothing happens to it for a while, and afterwards its clock has jumped and everything that waited
 * comes at once. The next start is another SimProcess.
 *
 *   running ──suspend──▶ suspended ──its time is over──▶ running        any ──end──▶ ended
 */
import type { Clock, Random, Timer, Timers } from "@quorate/world";
import type { SimEvent, SimTime, Suspendable } from "./sim-time.ts";

/** How fast a machine's disk and storage are. Faults change it while the machine runs. */
export interface MachinePace {
  /** A durable write takes between a third of this and three times as long. */
  diskMs: number;
  /** How long a step of the storage takes. A commit has two: the work, and its answer. */
  storageMs: number;
  /** One in this many takes a hundred times as long; 0: none. */
  stallOneIn: number;
}

/** The wall clock at the start of every simulation. */
const EPOCH_MS = 1_700_000_000_000;
/** A turn of the event loop takes up to this long. */
const TURN_MS = 0.05;
/** No write takes longer: a disk that does not answer at all is another fault. */
const LONGEST_MS = 3000;

export class SimProcess implements Clock, Timers, Suspendable {
  readonly #time: SimTime;
  readonly #random: Random;
  readonly #pace: MachinePace;
  /** Seconds on this machine per second of the world. */
  readonly #rate: number;
  #isEnded = false;
  #isSuspended = false;
  #held: SimEvent[] = [];

  constructor(time: SimTime, random: Random, options: { readonly pace: MachinePace; readonly rate: number }) {
    this.#time = time;
    this.#random = random;
    this.#pace = options.pace;
    this.#rate = options.rate;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  monotonicMs(): number {
    return this.#time.nowMs * this.#rate;
  }

  wallMs(): number {
    return EPOCH_MS + this.#time.nowMs;
  }

  after(delayMs: number, fire: () => void): Timer {
    const event = this.#time.after(delayMs / this.#rate, fire, this);
    return {
      cancel: () => {
        event.isCancelled = true;
      },
    };
  }

  nextTurn(run: () => void): void {
    this.#time.after((this.#random.below(1000) / 1000) * TURN_MS, run, this);
  }

  /** Calls `run` when a durable write that begins now would end. Writes to different files may end in any order. */
  diskDone(run: () => void): void {
    this.#time.after(this.#takes(this.#pace.diskMs), run, this);
  }

  /** Calls `run` when a step of the storage that begins now would end. Its threads may overtake each other. */
  storageDone(run: () => void): void {
    this.#time.after(this.#takes(this.#pace.storageMs), run, this);
  }

  /** Lets something from outside reach the process: a message, a call, or its start. */
  deliver(run: () => void): void {
    this.#time.after(0, run, this);
  }

  suspend(forMs: number): void {
    if (this.#isSuspended || this.#isEnded) return;
    this.#isSuspended = true;
    this.#time.after(forMs, () => this.#goOn());
  }

  end(): void {
    this.#isEnded = true;
    this.#held = [];
  }

  hold(event: SimEvent): void {
    this.#held.push(event);
  }

  #goOn(): void {
    this.#isSuspended = false;
    const held = this.#held;
    this.#held = [];
    for (const event of held) {
      // The flag is read again because a timer may be cancelled before its held event runs.
      this.#time.after(
        0,
        () => {
          if (!event.isCancelled) event.run();
        },
        this,
      );
    }
  }

  /** Draws a duration between a third of `middleMs` and three times as much, mostly below it, or a stall. */
  #takes(middleMs: number): number {
    const { stallOneIn } = this.#pace;
    const isStalled = stallOneIn > 0 && this.#random.below(stallOneIn) === 0;
    const factor = 0.3 + (this.#random.below(1000) / 1000) ** 3 * 2.7;
    return Math.min(LONGEST_MS, middleMs * factor * (isStalled ? 100 : 1));
  }
}
