/** State shared by all connections of one server or client: timers, memory budgets and the time budget for reading. */
import type { Clock, Timer, Timers } from "@quorate/platform";
import type { RpcLimits } from "../limits.ts";
import { SlabPool } from "./output-buffer.ts";

/** The interface that a {@link ConnectionSet} requires of its connections. */
export interface ManagedConnection {
  flush(): void;
  sweep(nowMs: number): void;
  readonly streamCount: number;
  /** Aborts up to `count` streams of a closed connection. */
  endStreams(count: number): void;
}

const SWEEP_INTERVAL_MS = 1000;
/**
 * If the once-per-second timeout check (the sweep) runs this long after the previous check, the process was paused, and
 * the late check enforces no timeouts.
 */
const LATEST_SWEEP_MS = 3 * SWEEP_INTERVAL_MS;
/**
 * The maximum number of streams of closed connections that are aborted per event-loop turn. The cost of an abort
 * depends on the stream's service, so the time per turn is limited too. The clock is checked every
 * {@link ABORTS_PER_CLOCK_CHECK} streams.
 */
const ABORTS_PER_TURN = 1000;
const ABORTS_PER_CLOCK_CHECK = 50;
const ABORT_MS_PER_TURN = 10;

/**
 * The connections of one server or client, and the work batched across them: flushing output once per event-loop turn,
 * checking timeouts and keepalives once per second with a single timer, and aborting the streams of closed connections.
 * Aborts are limited per turn, because a client may have opened a million streams.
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
  /** Closed connections that still have streams to abort. */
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

  /** Includes `connection` in the next `flush`, which happens at the latest in the next event-loop turn. */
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

  /** Aborts the streams of a closed connection, spread over several event-loop turns if there are many. */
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
        // Decrement the allowance before aborting: aborting streams may close other connections, whose streams count
        // against the same event-loop turn's limit.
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
    // Skip the timeout checks after a process pause. Timers run before sockets are read, so the peers' responses may
    // have arrived but still be unread.
    if (sinceMs >= LATEST_SWEEP_MS) return;
    for (const connection of this.members) connection.sweep(nowMs);
    this.flush();
  };
}

/**
 * Limits the memory that peers can make a server hold across all connections, for unread responses or incomplete
 * messages. A connection may hold as much as is still free, so the largest consumer gets at most half of the budget,
 * and two get a third each.
 *
 *    │ largest: half │ next: a quarter │ ... │ free │ ◀── if none is free, the largest is evicted
 *
 * Small allocations skip the check, and a client may open any number of connections, so the budget can be exhausted. To
 * protect other clients, the connection that holds the most is then closed.
 */
export class MemoryBudget {
  /** A connection that holds at most this many bytes may evict connections that hold more. */
  readonly littleBytes: number;
  readonly #maxBytes: number;
  #heldBytes = 0;
  /** The per-connection shares of this memory budget that currently hold memory. */
  readonly #holders: Set<BudgetShare> = new Set();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.littleBytes = maxBytes / 64;
  }

  get freeBytes(): number {
    return this.#maxBytes - this.#heldBytes;
  }

  /** Records that `share` holds `bytes` more, or fewer if negative. */
  change(share: BudgetShare, bytes: number): void {
    this.#heldBytes += bytes;
    if (share.heldBytes === 0) this.#holders.delete(share);
    else if (share.heldBytes === bytes) this.#holders.add(share);
  }

  /**
   * Frees `bytes` of the memory budget by evicting connections that each hold more than `bytes`, largest first. Returns
   * false if not enough memory could be freed.
   */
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

/** The part of a {@link MemoryBudget} that one connection holds. */
export class BudgetShare {
  heldBytes = 0;
  readonly #budget: MemoryBudget;
  readonly #onEvicted: () => void;
  #isEvicted = false;

  /**
   * `onEvicted` is called once, if other connections need this connection's memory. The budget then stops counting the
   * memory, so the callback must release it soon. It must not do so synchronously, because it is called in the middle
   * of another connection's work.
   */
  constructor(budget: MemoryBudget, onEvicted: () => void) {
    this.#budget = budget;
    this.#onEvicted = onEvicted;
  }

  /** True if `bytes` more fit in the memory budget without evicting other connections. */
  mayHold(bytes: number): boolean {
    return !this.#isEvicted && this.heldBytes + bytes <= this.#budget.freeBytes;
  }

  /**
   * Returns true if `bytes` more fit in the memory budget. If this connection holds little memory, connections that
   * hold more are evicted as needed.
   */
  ensureCapacity(bytes: number): boolean {
    if (this.mayHold(bytes)) return true;
    if (this.#isEvicted || this.heldBytes > this.#budget.littleBytes) return false;
    return this.#budget.evictFor(this.heldBytes + bytes);
  }

  /** Records that this share holds `bytes` more, or fewer if negative, even if that exceeds the budget. */
  change(bytes: number): void {
    if (bytes === 0) return;
    this.heldBytes += bytes;
    if (!this.#isEvicted) this.#budget.change(this, bytes);
  }

  /** Called when the memory budget evicts this connection and stops counting its memory. */
  giveUp(): void {
    this.#isEvicted = true;
    this.#onEvicted();
  }
}

export interface Reader {
  /** Called when the time budget for reading allows this reader to continue. */
  readOn(): void;
}

/** Chunks received from a socket count as long from this size on, and are processed with low priority. */
export const LONG_CHUNK_BYTES = 4096;

const LONG_MS_PER_TURN = 10;
/**
 * A short chunk that arrives within this time after the start of a time slice is read in that time slice. Not starting
 * a new time slice saves a timer.
 */
const LITTLE_MS = 1;

/**
 * Limits the time spent reading from all connections of a server or client in one event-loop turn. Node reads a chunk
 * from every ready socket in the same turn, and a 64 KiB chunk can hold a thousand requests. Many such chunks would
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
  /** True if `#next` is scheduled for the next event-loop turn. */
  #isScheduled = false;
  /** When the current time slice began: in this event-loop turn, or just before it. */
  #beganMs = Number.NEGATIVE_INFINITY;

  /** `longMs` is the time budget per event-loop turn for long chunks. Short chunks get twice as much. */
  constructor(clock: Clock, timers: Timers, longMs: number = LONG_MS_PER_TURN) {
    this.#clock = clock;
    this.#timers = timers;
    this.#longMs = longMs;
  }

  /**
   * True if time for reading is left in this event-loop turn. `isShort` is true if the chunk to be read is shorter than
   * {@link LONG_CHUNK_BYTES}.
   */
  hasTime(isShort = false, nowMs: number = this.#clock.monotonicMs()): boolean {
    if (this.#isScheduled) return nowMs - this.#beganMs < (isShort ? 2 * this.#longMs : this.#longMs);
    if (!isShort || nowMs - this.#beganMs >= LITTLE_MS) this.#begin(nowMs);
    return true;
  }

  /** Queues `reader`, whose `readOn` is called in a later event-loop turn. */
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
    // Readers that queued themselves again during this event-loop turn go behind the readers that have not run yet.
    if (shortRead < short.length) this.#short = [...short.slice(shortRead), ...this.#short];
    if (longRead < long.length) this.#long = [...long.slice(longRead), ...this.#long];
  };

  /** Runs at least one waiting reader, and more while time remains. Returns how many ran. */
  #readSome(waiting: readonly Reader[]): number {
    let read = 0;
    while (read < waiting.length && (read === 0 || this.hasTime())) waiting[read++]!.readOn();
    return read;
  }
}
