/** What the connections of one server or client share: their timers, the memory for what waits, and the time to read. */
import type { Clock, Timer, Timers } from "@quorate/platform";
import type { RpcLimits } from "../limits.ts";
import { SlabPool } from "./output-buffer.ts";

/** What the set needs from its connections. */
export interface ManagedConnection {
  flush(): void;
  sweep(nowMs: number): void;
  readonly streamCount: number;
  /** Ends up to `count` streams of a closed connection. */
  endStreams(count: number): void;
}

const SWEEP_INTERVAL_MS = 1000;
/** A sweep that comes so late shows that this process has paused, so it closes no connection for being silent. */
const LATEST_SWEEP_MS = 3 * SWEEP_INTERVAL_MS;
/**
 * The most streams of closed connections that are ended in one turn. What each costs depends on its service, so the time is
 * limited as well, and checked after every {@link ABORTS_PER_CLOCK_CHECK}.
 */
const ABORTS_PER_TURN = 1000;
const ABORTS_PER_CLOCK_CHECK = 50;
const ABORT_MS_PER_TURN = 10;

/**
 * The connections of one server or client, and the work that is done for all of them together: flushing their output once per
 * turn, checking their timeouts and pings once a second with a single timer, and ending the streams of closed connections. Only
 * so many streams are ended in a turn, because a client may have opened a million of them.
 *
 * The timer runs only while there is a connection.
 */
export class ConnectionSet<C extends ManagedConnection> {
  readonly members: Set<C> = new Set();
  readonly unsent: MemoryBudget;
  readonly torn: MemoryBudget;
  readonly reading: ReadScheduler;
  readonly spares: SlabPool = new SlabPool();
  readonly #clock: Clock;
  readonly #timers: Timers;
  #toFlush: ManagedConnection[] = [];
  #isTurnScheduled = false;
  #sweepTimer: Timer | null = null;
  #sweptMs = 0;
  /** Closed connections with streams that were not told yet. */
  readonly #ending: Set<ManagedConnection> = new Set();
  #endingsLeft: number = ABORTS_PER_TURN;
  #endingMsLeft: number = ABORT_MS_PER_TURN;
  #isEndingScheduled = false;

  constructor(clock: Clock, timers: Timers, limits: RpcLimits) {
    this.unsent = new MemoryBudget(limits.maxUnsentBytes);
    this.torn = new MemoryBudget(limits.maxTornBytes);
    this.reading = new ReadScheduler(clock, timers);
    this.#clock = clock;
    this.#timers = timers;
  }

  add(connection: C): void {
    this.members.add(connection);
    if (this.#sweepTimer !== null) return;
    this.#sweptMs = this.#clock.monotonicMs();
    this.#sweepTimer = this.#timers.after(SWEEP_INTERVAL_MS, this.#sweep);
  }

  remove(connection: C): void {
    this.members.delete(connection);
    if (this.members.size > 0 || this.#sweepTimer === null) return;
    this.#sweepTimer.cancel();
    this.#sweepTimer = null;
  }

  /** Makes the next `flush` write out what `connection` has, at the latest in the next turn. */
  scheduleFlush(connection: ManagedConnection): void {
    this.#toFlush.push(connection);
    if (this.#isTurnScheduled) return;
    this.#isTurnScheduled = true;
    this.#timers.nextTurn(this.#turn);
  }

  /** Flushes every connection that was scheduled before this call. */
  flush(): void {
    if (this.#toFlush.length === 0) return;
    const connections = this.#toFlush;
    this.#toFlush = [];
    for (let i = 0; i < connections.length; i++) connections[i]!.flush();
  }

  /** Ends the streams of a closed connection, now or, if there are too many for this turn, in the next ones. */
  scheduleEnding(connection: ManagedConnection): void {
    this.#ending.add(connection);
    this.#scheduleEndMore();
    this.#endSome();
  }

  #endSome(): void {
    for (const connection of this.#ending) {
      while (connection.streamCount > 0) {
        if (this.#endingsLeft <= 0 || this.#endingMsLeft <= 0) return;
        const beganMs = this.#clock.monotonicMs();
        // Counted before: streams that end may close other connections, whose streams count for the same turn.
        this.#endingsLeft -= ABORTS_PER_CLOCK_CHECK;
        connection.endStreams(ABORTS_PER_CLOCK_CHECK);
        this.#endingMsLeft -= this.#clock.monotonicMs() - beganMs;
      }
      this.#ending.delete(connection);
    }
  }

  #scheduleEndMore(): void {
    if (this.#isEndingScheduled) return;
    this.#isEndingScheduled = true;
    this.#timers.nextTurn(this.#endMore);
  }

  readonly #endMore = (): void => {
    this.#isEndingScheduled = false;
    this.#endingsLeft = ABORTS_PER_TURN;
    this.#endingMsLeft = ABORT_MS_PER_TURN;
    if (this.#ending.size === 0) return;
    this.#scheduleEndMore();
    this.#endSome();
  };

  readonly #turn = (): void => {
    this.#isTurnScheduled = false;
    this.flush();
  };

  readonly #sweep = (): void => {
    this.#sweepTimer = this.#timers.after(SWEEP_INTERVAL_MS, this.#sweep);
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = nowMs - this.#sweptMs;
    this.#sweptMs = nowMs;
    this.spares.sweep();
    // After a pause timers run before sockets are read, so the peers' answers may be there without having been seen.
    if (sinceMs >= LATEST_SWEEP_MS) return;
    for (const connection of this.members) connection.sweep(nowMs);
    this.flush();
  };
}

/**
 * Bounds the memory that peers can make a server hold on all connections together, for answers that wait to be read or for
 * messages whose end has not arrived. A connection may hold as much as is still free, so the greediest gets at most half of the
 * whole, and two of them a third each.
 *
 *    │ greediest: half │ next: a quarter │ ... │ free │ ◀── if none is free, small ones get the greediest's
 *
 * Small pieces are held without asking, and a client may have any number of connections, so all of the budget can be used up.
 * Other clients shall not suffer from that: the connection that holds the most is closed to make room for them.
 */
export class MemoryBudget {
  /** A connection that holds no more than this gets room at the cost of greedier ones. */
  readonly littleBytes: number;
  readonly #maxBytes: number;
  #heldBytes = 0;
  /** The shares that hold anything. */
  readonly #holders: Set<BudgetShare> = new Set();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.littleBytes = maxBytes / 64;
  }

  get freeBytes(): number {
    return this.#maxBytes - this.#heldBytes;
  }

  /** `share` now holds `bytes` more, or fewer if negative. */
  change(share: BudgetShare, bytes: number): void {
    this.#heldBytes += bytes;
    if (share.heldBytes === 0) this.#holders.delete(share);
    else if (share.heldBytes === bytes) this.#holders.add(share);
  }

  /** Frees `bytes` by taking all from those shares that hold more than that, greediest first; false if that is not enough. */
  evictFor(bytes: number): boolean {
    while (this.freeBytes < bytes) {
      let largest: BudgetShare | null = null;
      for (const holder of this.#holders) {
        if (holder.heldBytes > (largest?.heldBytes ?? bytes)) largest = holder;
      }
      if (largest === null) return false;
      this.#holders.delete(largest);
      this.#heldBytes -= largest.heldBytes;
      largest.giveUp();
    }
    return true;
  }
}

/** The part of a budget that one connection holds. */
export class BudgetShare {
  heldBytes = 0;
  readonly #budget: MemoryBudget;
  readonly #onEvicted: () => void;
  #isEvicted = false;

  /**
   * `onEvicted` is called once, if other connections need the memory of this share. It is not counted from then on and must be
   * released soon, but not within the call, which another connection makes in the middle of its work.
   */
  constructor(budget: MemoryBudget, onEvicted: () => void) {
    this.#budget = budget;
    this.#onEvicted = onEvicted;
  }

  /** Whether there is room for `bytes` more without taking it from others. */
  mayHold(bytes: number): boolean {
    return !this.#isEvicted && this.heldBytes + bytes <= this.#budget.freeBytes;
  }

  /** Whether there is room for `bytes` more. A share that holds little gets it from greedier ones, if necessary. */
  ensureCapacity(bytes: number): boolean {
    if (this.mayHold(bytes)) return true;
    if (this.#isEvicted || this.heldBytes > this.#budget.littleBytes) return false;
    return this.#budget.evictFor(this.heldBytes + bytes);
  }

  /** This share now holds `bytes` more, or fewer if negative, whether there is room or not. */
  change(bytes: number): void {
    if (bytes === 0) return;
    this.heldBytes += bytes;
    if (!this.#isEvicted) this.#budget.change(this, bytes);
  }

  /** Called by the budget, which does not count this share any more. */
  giveUp(): void {
    this.#isEvicted = true;
    this.#onEvicted();
  }
}

export interface Reader {
  /** There is time to read now. */
  readOn(): void;
}

/** Chunks of at least this size are long. */
export const LONG_CHUNK_BYTES = 4096;

const LONG_MS_PER_TURN = 10;
/** A short chunk that comes this soon after the measured time began needs no new measurement, which would take a timer. */
const LITTLE_MS = 1;

/**
 * Bounds the time that all connections of a server or client together are read from in one turn of the event loop. Node reads a
 * chunk from every ready socket in the same turn, and a chunk of 64 KiB can hold a thousand requests: many such chunks would
 * delay heartbeats and all other clients, and so would thousands of chunks with a hundred requests each.
 *
 *     turn   waiting, short │ waiting, long │ sockets: short chunks … long ones … │ the rest waits
 *            ──── 10 ms ────┴── one at least ─────────── 10 ms ─┘         20 ms ──┘
 *
 * Short chunks get more time than long ones, and are read before them, because their clients have asked for little. Chunks of
 * the same kind are read in the order they came.
 */
export class ReadScheduler {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #longMs: number;
  #short: Reader[] = [];
  #long: Reader[] = [];
  /** Whether `#next` will be called in the next turn. */
  #isScheduled = false;
  /** When the time that is being measured began: in this turn, or just before it. */
  #beganMs = Number.NEGATIVE_INFINITY;

  /** `longMs`: the time in a turn for long chunks, of which short ones get twice as much. */
  constructor(clock: Clock, timers: Timers, longMs: number = LONG_MS_PER_TURN) {
    this.#clock = clock;
    this.#timers = timers;
    this.#longMs = longMs;
  }

  /** Whether there is time left to read in this turn. `isShort`: the chunk is shorter than {@link LONG_CHUNK_BYTES}. */
  hasTime(isShort = false, nowMs: number = this.#clock.monotonicMs()): boolean {
    if (this.#isScheduled) return nowMs - this.#beganMs < (isShort ? 2 * this.#longMs : this.#longMs);
    if (!isShort || nowMs - this.#beganMs >= LITTLE_MS) this.#begin(nowMs);
    return true;
  }

  /** Calls `readOn` in a later turn, when there is time. */
  wait(reader: Reader, isShort = false): void {
    (isShort ? this.#short : this.#long).push(reader);
    this.#schedule();
  }

  #begin(nowMs: number): void {
    this.#beganMs = nowMs;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#timers.nextTurn(this.#next);
  }

  readonly #next = (): void => {
    this.#isScheduled = false;
    const short = this.#short;
    const long = this.#long;
    if (short.length === 0 && long.length === 0) return;
    this.#short = [];
    this.#long = [];
    this.#begin(this.#clock.monotonicMs());
    const shortRead = this.#readSome(short);
    const longRead = this.#readSome(long);
    // Readers that came again meanwhile wait behind those that have not had their turn.
    if (shortRead < short.length) this.#short = [...short.slice(shortRead), ...this.#short];
    if (longRead < long.length) this.#long = [...long.slice(longRead), ...this.#long];
  };

  /** Lets at least one of `waiting` read, and more while there is time. Returns how many. */
  #readSome(waiting: readonly Reader[]): number {
    let read = 0;
    while (read < waiting.length && (read === 0 || this.hasTime())) waiting[read++]!.readOn();
    return read;
  }
}
