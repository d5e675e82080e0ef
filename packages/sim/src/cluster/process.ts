/**
 * One process of a member, from start to end: its clock, timers and turns, and when its disk and storage answer. It can
 * be suspended: then nothing happens to it for a while, and afterwards its clock has jumped and everything that waited
 * comes at once. The next start is another SimProcess.
 *
 *   running ──suspend──▶ suspended ──resume──▶ running        any ──end──▶ ended
 */
import { BrokenInvariant, type Clock, type Random, type Timer, type Timers } from "@quorate/platform";
import type { MachineTiming } from "../engine/run-config.ts";
import type { SimEvent, SimTime, Suspendable } from "../engine/simulated-time.ts";

export interface MachineClock {
  /** Seconds on this machine for each second of the world. */
  readonly rate: number;
  /** How far the wall clock is set ahead; negative if behind. */
  wallAheadMs: number;
}

/** Unwinds the code of a process that has ended between two calls of its disk. Members catch no broken invariant. */
export class ProcessEnded extends BrokenInvariant {
  constructor() {
    super("a process that has ended does nothing");
  }
}

/** The wall clock at the start of every simulation. */
const EPOCH_MS = 1_700_000_000_000;
/** No write takes longer, unless the disk hangs. */
export const LONGEST_WRITE_MS = 3000;

export class SimProcess implements Clock, Timers, Suspendable {
  readonly #time: SimTime;
  readonly #random: Random;
  readonly #timing: MachineTiming;
  readonly #clock: MachineClock;
  readonly afterEvent: () => void;
  #isEnded = false;
  #isSuspended = false;
  #held: SimEvent[] = [];
  #hungWrites: (() => void)[] | null = null;
  #hungSteps: (() => void)[] | null = null;
  /** The world's time at which the monotonic clock was stopped; null while it runs. */
  #clockStoppedMs: number | null = null;
  /** The world's time that the monotonic clock has missed. */
  #missedMs = 0;

  /** `afterEvent` is called after each event of the process. */
  constructor(
    time: SimTime,
    random: Random,
    machine: { timing: MachineTiming; clock: MachineClock },
    afterEvent: () => void,
  ) {
    this.#time = time;
    this.#random = random;
    this.#timing = machine.timing;
    this.#clock = machine.clock;
    this.afterEvent = afterEvent;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  monotonicMs(): number {
    return ((this.#clockStoppedMs ?? this.#time.nowMs) - this.#missedMs) * this.#clock.rate;
  }

  wallMs(): number {
    return EPOCH_MS + this.#time.nowMs + this.#clock.wallAheadMs;
  }

  after(delayMs: number, fire: () => void): Timer {
    let missedMs = this.#missedMs;
    // A timer does not count the time in which its clock stood still.
    const due = (): void => {
      if (missedMs === this.#missedMs || dueMs <= this.monotonicMs()) return fire();
      event = this.#time.after((dueMs - this.monotonicMs()) / this.#clock.rate, due, this);
      missedMs = this.#missedMs;
    };
    const dueMs = this.monotonicMs() + delayMs;
    let event = this.#time.after(delayMs / this.#clock.rate, due, this);
    return {
      cancel: () => {
        event.isCancelled = true;
      },
    };
  }

  nextTurn(run: () => void): void {
    this.#time.after((this.#random.below(1000) / 1000) * this.#timing.turnMs, run, this);
  }

  /** Calls `run` when a durable write that begins now would end. Writes to different files may end in any order. */
  diskDone(run: () => void): void {
    if (this.#hungWrites !== null) this.#hungWrites.push(run);
    else this.#time.after(this.#drawDurationMs(this.#timing.diskMs), run, this);
  }

  /** No durable write that begins from here on ends before the returned function is called. */
  hangDisk(): () => void {
    const writes = this.#hungWrites ?? [];
    this.#hungWrites = writes;
    return () => {
      this.#hungWrites = null;
      for (const run of writes.splice(0)) this.diskDone(run);
    };
  }

  /** Calls `run` when a step of the storage that begins now would end. Its threads may overtake each other. */
  storageDone(run: () => void): void {
    if (this.#hungSteps !== null) this.#hungSteps.push(run);
    else this.#time.after(this.#drawDurationMs(this.#timing.storageMs), run, this);
  }

  /** As {@link hangDisk}, for the steps of the storage. */
  hangStorage(): () => void {
    const steps = this.#hungSteps ?? [];
    this.#hungSteps = steps;
    return () => {
      this.#hungSteps = null;
      for (const run of steps.splice(0)) this.storageDone(run);
    };
  }

  /** Lets something from outside reach the process: a message, a call, or its start. */
  deliver(run: () => void, source: SimEvent["source"] = "clients"): void {
    this.#time.after(0, run, this).source = source;
  }

  suspend(stopsClock: boolean): void {
    this.#isSuspended = true;
    if (stopsClock) this.#clockStoppedMs = this.#time.nowMs;
  }

  end(): void {
    this.#isEnded = true;
    this.#held = [];
  }

  hold(event: SimEvent): void {
    this.#held.push(event);
  }

  resume(): void {
    this.#isSuspended = false;
    this.#missedMs += this.#time.nowMs - (this.#clockStoppedMs ?? this.#time.nowMs);
    this.#clockStoppedMs = null;
    // A process reads its sockets in any order, and each of them from its beginning.
    const ranks = new Map(this.#held.map(({ source }) => [source, this.#random.below(100)]));
    const held = this.#held.sort((a, b) => ranks.get(a.source)! - ranks.get(b.source)!);
    this.#held = [];
    for (const event of held) {
      // The flag is read again because a timer may be cancelled before its held event runs.
      this.#time.after(
        0,
        () => {
          if (!event.isCancelled) event.run();
        },
        this,
      ).source = event.source;
    }
  }

  /** Draws a duration between a third of `middleMs` and three times as much, mostly below it, or a stall. */
  #drawDurationMs(middleMs: number): number {
    const { stallOneIn } = this.#timing;
    const isStalled = stallOneIn > 0 && this.#random.below(stallOneIn) === 0;
    const factor = 0.3 + (this.#random.below(1000) / 1000) ** 3 * 2.7;
    return Math.min(LONGEST_WRITE_MS, middleMs * factor * (isStalled ? 100 : 1));
  }
}
