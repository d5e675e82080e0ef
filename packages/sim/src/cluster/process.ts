/**
 * One simulated process of a member: its clock, timers, event-loop turns, and disk and storage latency. A suspended
 * process runs no events. When it resumes, its clock has jumped and all waiting events run immediately. A restart
 * creates a new SimProcess.
 *
 *   running ──suspend──▶ suspended ──resume──▶ running        any ──end──▶ ended
 */
import { BrokenInvariant, type Clock, type Random, type Timer, type Timers } from "@quorate/platform";
import type { MachineTiming } from "../engine/run-config.ts";
import type { SimEvent, SimTime, Suspendable } from "../engine/simulated-time.ts";

export interface MachineClock {
  /** The clock's speed: seconds on this machine per second of simulated time. */
  readonly rate: number;
  /** The offset of the wall clock from simulated time. Negative if the clock is behind. */
  wallAheadMs: number;
}

/**
 * Thrown to unwind the stack of a simulated process that crashed between two disk calls. Extends BrokenInvariant (the
 * error of a failed assertion) because member code never catches that class.
 */
export class ProcessEnded extends BrokenInvariant {
  constructor() {
    super("a process that has ended does nothing");
  }
}

/** The wall clock at the start of every simulation. */
const EPOCH_MS = 1_700_000_000_000;
/** The maximum duration of a write, unless the disk hangs. */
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
  /** The simulated time at which the monotonic clock was stopped, or null while the clock runs. */
  #clockStoppedMs: number | null = null;
  /** The total simulated time for which the monotonic clock has been stopped. */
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
    // A timer does not count the time during which the monotonic clock was stopped.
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

  /**
   * Calls `run` after the simulated latency of a durable write. Writes to different files may complete in any order.
   */
  diskDone(run: () => void): void {
    if (this.#hungWrites !== null) this.#hungWrites.push(run);
    else this.#time.after(this.#drawDurationMs(this.#timing.diskMs), run, this);
  }

  /** Blocks all durable writes that begin after this call, until the returned function is called. */
  hangDisk(): () => void {
    const writes = this.#hungWrites ?? [];
    this.#hungWrites = writes;
    return () => {
      this.#hungWrites = null;
      for (const run of writes.splice(0)) this.diskDone(run);
    };
  }

  /**
   * Calls `run` after the simulated latency of one storage engine operation. Operations of different storage threads
   * may complete in any order.
   */
  storageDone(run: () => void): void {
    if (this.#hungSteps !== null) this.#hungSteps.push(run);
    else this.#time.after(this.#drawDurationMs(this.#timing.storageMs), run, this);
  }

  /** Like {@link hangDisk}, but blocks the storage engine's operations instead of durable writes. */
  hangStorage(): () => void {
    const steps = this.#hungSteps ?? [];
    this.#hungSteps = steps;
    return () => {
      this.#hungSteps = null;
      for (const run of steps.splice(0)) this.storageDone(run);
    };
  }

  /** Schedules an external input to the process: a message, a client call, or its start. */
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
    // A resumed process reads its sockets in any order, but the data of each socket in order.
    const ranks = new Map(this.#held.map(({ source }) => [source, this.#random.below(100)]));
    const held = this.#held.sort((a, b) => ranks.get(a.source)! - ranks.get(b.source)!);
    this.#held = [];
    for (const event of held) {
      // Check for cancellation again when the event runs: the timer may have been canceled while the suspended process
      // held its event.
      this.#time.after(
        0,
        () => {
          if (!event.isCancelled) event.run();
        },
        this,
      ).source = event.source;
    }
  }

  /**
   * Draws a duration between a third of `middleMs` and three times `middleMs`, skewed low. Occasionally draws a much
   * longer stall.
   */
  #drawDurationMs(middleMs: number): number {
    const { stallOneIn, syncDelayMs = 0 } = this.#timing;
    const isStalled = stallOneIn > 0 && this.#random.below(stallOneIn) === 0;
    const factor = 0.3 + (this.#random.below(1000) / 1000) ** 3 * 2.7;
    return Math.min(LONGEST_WRITE_MS, syncDelayMs + middleMs * factor * (isStalled ? 100 : 1));
  }
}
