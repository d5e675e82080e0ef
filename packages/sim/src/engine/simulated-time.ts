/**
 * The simulation's clock and event queue. Events run in time order, and in scheduling order at equal times. Time
 * advances only by running events.
 */
import { assert } from "@quorate/platform";

/**
 * The number of microtask rounds to run after a simulated event. Opening a member is asynchronous. This many rounds are
 * more than enough for that code to reach the point where it waits for the next event.
 */
const OPENING_MICROTASKS = 50;

/**
 * Resolves after {@link OPENING_MICROTASKS} rounds of microtasks. Resolving a promise with a thenable takes one round.
 * An `await` for each round would create a promise, and Node's test runner tracks every promise, which is slow.
 */
export function runMicrotasks(): Promise<void> {
  // The caller's `await` is the last round.
  let left = OPENING_MICROTASKS - 1;
  // biome-ignore lint/suspicious/noThenProperty: the object is meant to be a thenable.
  const round = { then: (resolve: (next: unknown) => void): void => resolve(--left > 0 ? round : undefined) };
  return Promise.resolve<unknown>(round) as Promise<void>;
}

export interface SimEvent {
  readonly atMs: number;
  readonly number: number;
  readonly run: () => void;
  /**
   * The process that the event belongs to, or null. The event is held back while that process is suspended, and dropped
   * if the process has exited.
   */
  readonly process: Suspendable | null;
  isCancelled: boolean;
  /** The sending member's ID, or the name of another channel. Events from the same source keep their order. */
  source: bigint | string;
}

export interface Suspendable {
  readonly isEnded: boolean;
  readonly isSuspended: boolean;
  /** Queues an event that became due while the process was suspended, until the process resumes. */
  hold(event: SimEvent): void;
  /** Called after each event of the process. */
  afterEvent(): void;
}

export class SimTime {
  /** The process of the current or most recent event, or null if that event belongs to no process. */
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

  /** Advances the clock to the next event and runs it. Returns false if the queue is empty. */
  step(): boolean {
    for (let event = this.#pop(); event !== undefined; event = this.#pop()) {
      if (isDead(event)) continue;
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

  /** Frees the events that will never run. Until they are due, they keep their whole process in memory. */
  dropDeadEvents(): void {
    for (const event of this.#events.splice(0)) if (!isDead(event)) this.#push(event);
  }

  /** Requests that microtasks run before the next event, so that promises can settle. */
  wantMicrotasks(): void {
    this.#wantsMicrotasks = true;
  }

  /** Returns whether {@link wantMicrotasks} was called since the last call, and clears that request. */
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

function isDead(event: SimEvent): boolean {
  return event.isCancelled || event.process?.isEnded === true;
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.number < b.number);
}
