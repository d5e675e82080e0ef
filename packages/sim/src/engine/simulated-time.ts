/**
 * The simulation's clock and its queue of events. They happen by their time, at equal times in the order they were set, and
 * only they move time on.
 */
import { assert } from "@quorate/platform";

export interface SimEvent {
  readonly atMs: number;
  readonly number: number;
  readonly run: () => void;
  /**
   * The process it happens to: it waits while that is suspended, and is dropped after its end. Null: it concerns no
   * process.
   */
  readonly process: Suspendable | null;
  isCancelled: boolean;
  /** The member that it comes from, or any other name for a way on which events keep their order. */
  source: bigint | string;
}

export interface Suspendable {
  readonly isEnded: boolean;
  readonly isSuspended: boolean;
  /** Keeps an event that came while the process was suspended until it goes on. */
  hold(event: SimEvent): void;
  /** One of its events is over. */
  afterEvent(): void;
}

export class SimTime {
  /** The process whose event is happening, or happened last; null if that event concerns none. */
  process: Suspendable | null = null;
  #nowMs = 0;
  #count = 0;
  #wantsMicrotasks = false;
  /** A binary heap. */
  readonly #events: SimEvent[] = [];

  get nowMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, run: () => void, process: Suspendable | null = null): SimEvent {
    return this.at(this.#nowMs + delayMs, run, process);
  }

  at(atMs: number, run: () => void, process: Suspendable | null = null): SimEvent {
    assert(atMs >= this.#nowMs, "events are not set in the past");
    const event = { atMs, number: this.#count++, run, process, isCancelled: false, source: "own" };
    this.#push(event);
    return event;
  }

  /** Moves on to the next event and lets it happen; false if there is none. */
  step(): boolean {
    for (let event = this.#pop(); event !== undefined; event = this.#pop()) {
      if (event.isCancelled || event.process?.isEnded === true) continue;
      this.#nowMs = event.atMs;
      if (event.process?.isSuspended === true) {
        event.process.hold(event);
        continue;
      }
      this.process = event.process;
      event.run();
      event.process?.afterEvent();
      return true;
    }
    return false;
  }

  /** Asks that promises may settle before the next event. */
  wantMicrotasks(): void {
    this.#wantsMicrotasks = true;
  }

  /** Whether that was asked since the last call. */
  takeMicrotasks(): boolean {
    const wants = this.#wantsMicrotasks;
    this.#wantsMicrotasks = false;
    return wants;
  }

  #push(event: SimEvent): void {
    const events = this.#events;
    let at = events.length;
    events.push(event);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!isBefore(event, events[parent]!)) break;
      events[at] = events[parent]!;
      at = parent;
    }
    events[at] = event;
  }

  #pop(): SimEvent | undefined {
    const events = this.#events;
    const first = events[0];
    const last = events.pop();
    if (last === undefined || events.length === 0) return first;
    let at = 0;
    for (let child = 1; child < events.length; child = 2 * at + 1) {
      if (child + 1 < events.length && isBefore(events[child + 1]!, events[child]!)) child++;
      if (!isBefore(events[child]!, last)) break;
      events[at] = events[child]!;
      at = child;
    }
    events[at] = last;
    return first;
  }
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.number < b.number);
}
