/**
 * State shared by all connections of one server or client: timers, memory limits, and the limit on time spent reading
 * in one event-loop turn.
 */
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
 * Connection timeouts are checked once per second. If a check runs this long after the previous one, the process was
 * paused, so that check enforces no timeouts.
 */
const LATEST_SWEEP_MS = 3 * SWEEP_INTERVAL_MS;
/** A connection that has held memory through this many sweeps, two to three seconds, counts as a slow sender. */
const SLOW_SWEEPS = 3;
/**
 * The maximum number of streams to abort in one event-loop turn after their connections have closed. The time per turn
 * is limited too, because the cost of an abort depends on the stream's service. The clock is checked every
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
  readonly input: MemoryBudget;
  readonly calls: MemoryBudget;
  readonly reading: ReadScheduler;
  readonly spares: SlabPool = new SlabPool();
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #limits: RpcLimits;
  readonly #memoryBytes: () => number;
  #toFlush: ManagedConnection[] = [];
  #isTurnScheduled = false;
  #sweepTimer: Timer | null = null;
  #sweptMs = 0;
  /** Closed connections that still have streams to abort. */
  readonly #ending: Set<ManagedConnection> = new Set();
  #endingsLeft: number = ABORTS_PER_TURN;
  #endingMsLeft: number = ABORT_MS_PER_TURN;
  #isEndingScheduled = false;

  /** For `memoryBytes`, see `RpcServerOptions`. */
  constructor(clock: Clock, timers: Timers, limits: RpcLimits, memoryBytes = (): number => Number.POSITIVE_INFINITY) {
    this.#limits = limits;
    this.#memoryBytes = memoryBytes;
    this.calls = new MemoryBudget(Number.POSITIVE_INFINITY);
    this.unsent = new MemoryBudget(limits.maxUnsentBytes);
    this.torn = new MemoryBudget(limits.maxTornBytes);
    this.input = new MemoryBudget(limits.maxUnsentBytes);
    this.reading = new ReadScheduler(clock, timers);
    this.#clock = clock;
    this.#timers = timers;
  }

  add(connection: C): void {
    this.members.add(connection);
    if (this.#sweepTimer !== null) return;
    this.#resizeBudgets();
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

  #resizeBudgets(): void {
    const { maxUnsentBytes, maxTornBytes, assemblyBudgetBytes } = this.#limits;
    const memoryBytes = this.#memoryBytes();
    this.calls.maxBytes = memoryBytes;
    this.unsent.maxBytes = Math.min(maxUnsentBytes, memoryBytes);
    this.input.maxBytes = this.unsent.maxBytes;

    // One connection must be able to hold the messages for which it has been given window.
    this.torn.maxBytes = Math.min(maxTornBytes, Math.max(memoryBytes, 4 * assemblyBudgetBytes));
  }

  #endSome(): void {
    for (const connection of this.#ending) {
      while (connection.streamCount > 0) {
        if (this.#endingsLeft <= 0 || this.#endingMsLeft <= 0) return;
        const beganMs = this.#clock.monotonicMs();
        // Count these aborts against the per-turn limit before performing them. Aborting streams may close other
        // connections, whose streams count against the same limit.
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
    this.#resizeBudgets();
    // Skip the timeout checks after a process pause. Timers run before sockets are read, so the peers' responses may
    // have arrived but still be unread.
    if (sinceMs >= LATEST_SWEEP_MS) return;
    this.torn.sweeps++;
    for (const connection of this.members) connection.sweep(nowMs);
    this.flush();
  };
}

/**
 * Limits the total memory that peers can make a server hold, for unread responses or for incomplete messages. A
 * connection may grow only while it holds no more than is still free. So one connection gets at most half of the
 * budget, and two connections that grow together get a third each.
 *
 *    │ largest: half │ next: a quarter │ ... │ free │ ◀── if nothing is free, the largest connection is closed
 *
 * The budget can still be exhausted, because small allocations skip the check and a client may open any number of
 * connections. The connection that holds the most is then evicted (closed), to protect other clients.
 */
export class MemoryBudget {
  /** The number of seconds, roughly, for which the budget has been in use. Its owner increments it. */
  sweeps = 0;
  /** Its owner may change it. What connections hold beyond a lowered limit stays until others need it. */
  maxBytes: number;
  #heldBytes = 0;
  /** The memory counters of all connections that currently use part of this memory budget. */
  readonly #holders: Set<BudgetShare> = new Set();

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /**
   * The most bytes that a connection can hold and still count as small. When a small connection needs memory and too
   * little is free, larger connections are closed to make room for it.
   */
  get littleBytes(): number {
    return this.maxBytes / 64;
  }

  get freeBytes(): number {
    return this.maxBytes - this.#heldBytes;
  }

  /** Records that the connection behind `share` holds `bytes` more of memory, or less if `bytes` is negative. */
  change(share: BudgetShare, bytes: number): void {
    this.#heldBytes += bytes;
    if (share.heldBytes === 0) this.#holders.delete(share);
    else if (share.heldBytes === bytes) {
      share.sinceSweep = this.sweeps;
      this.#holders.add(share);
    }
  }

  /**
   * Frees `bytes` of memory by evicting (closing) connections, largest first. Only connections that hold more than
   * `bytes` are evicted. Returns false if not enough memory could be freed.
   */
  evictFor(bytes: number): boolean {
    while (this.freeBytes < bytes) {
      const largest = this.#largest((holder) => holder.heldBytes > bytes);
      if (largest === null) return false;
      this.#evict(largest);
    }
    return true;
  }

  /**
   * Frees `bytes` of memory for `share` at the cost of slow senders, largest first: other connections that have held
   * memory for some seconds. Their incomplete messages are rejected, and a large one is evicted if that frees nothing.
   * Returns false if not enough memory could be freed.
   */
  shedSlowFor(bytes: number, share: BudgetShare): boolean {
    while (this.freeBytes < bytes) {
      const largest = this.#largest((holder) => holder !== share && this.sweeps - holder.sinceSweep >= SLOW_SWEEPS);
      if (largest === null) return false;
      const { heldBytes } = largest;
      largest.shed();
      if (largest.heldBytes < heldBytes) continue;
      if (heldBytes <= this.littleBytes) return false;
      this.#evict(largest);
    }
    return true;
  }

  #largest(isEligible: (holder: BudgetShare) => boolean): BudgetShare | null {
    let largest: BudgetShare | null = null;
    for (const holder of this.#holders) {
      if (holder.heldBytes > (largest?.heldBytes ?? 0) && isEligible(holder)) largest = holder;
    }
    return largest;
  }

  #evict(holder: BudgetShare): void {
    this.#holders.delete(holder);
    this.#heldBytes -= holder.heldBytes;
    holder.giveUp();
  }
}

/** A stream's messages below this size are sent whatever the budget, so that no ordinary watch fails for lack of it. */
export const LARGE_MESSAGE_BYTES: number = 64 * 1024;

/** Counts the memory that one connection holds against a {@link MemoryBudget}, the limit that all connections share. */
export class BudgetShare {
  heldBytes = 0;
  /** {@link MemoryBudget.sweeps} when this connection last held nothing. */
  sinceSweep = 0;
  /** Rejects the connection's incomplete messages, which frees their memory at once. */
  readonly shed: () => void;
  readonly #budget: MemoryBudget;
  readonly #onEvicted: () => void;
  #isEvicted = false;

  /**
   * `onEvicted` is called once, if this connection must close because other connections need its memory. The budget
   * immediately stops counting that memory, so the callback must release it soon. The release must not be synchronous,
   * because the callback runs in the middle of another connection's work.
   */
  constructor(budget: MemoryBudget, onEvicted: () => void, shed: () => void = () => {}) {
    this.shed = shed;
    this.#budget = budget;
    this.#onEvicted = onEvicted;
  }

  /**
   * True if this connection may hold `bytes` more of the shared memory limit, without any other connection being
   * closed.
   */
  mayHold(bytes: number): boolean {
    return !this.#isEvicted && this.heldBytes + bytes <= this.#budget.freeBytes;
  }

  /**
   * Returns true if this connection may hold `bytes` more under the shared memory limit. If there is no room and this
   * connection holds at most {@link MemoryBudget.littleBytes}, first tries to make room by closing connections that
   * hold more memory.
   */
  ensureCapacity(bytes: number): boolean {
    if (this.mayHold(bytes)) return true;
    if (this.#isEvicted || this.heldBytes > this.#budget.littleBytes) return false;
    return this.#budget.evictFor(this.heldBytes + bytes);
  }

  /**
   * True if a stream may send a message of `bytes`. A large first message closes no other connection, and must leave
   * half of the budget free, so that the streams which have begun can finish.
   */
  admits(bytes: number, isFirst = false): boolean {
    if (bytes < LARGE_MESSAGE_BYTES) return true;
    if (isFirst) return this.mayHold(bytes + this.#budget.maxBytes / 2);
    // Equals must not displace each other: a closed connection's memory is only freed after the event-loop turn.
    return this.mayHold(bytes) || this.ensureCapacity(2 * bytes);
  }

  /**
   * Like {@link ensureCapacity}, for a part of a large message of `wholeBytes`. Only slow senders make room. In a burst
   * of large messages, the later ones are thus rejected and the earlier ones complete. Otherwise each new message
   * would close a connection whose message is nearly complete.
   */
  ensureCapacityForLarge(bytes: number, wholeBytes: number): boolean {
    if (this.mayHold(bytes)) return true;
    if (this.#isEvicted || this.heldBytes > Math.max(this.#budget.littleBytes, wholeBytes)) return false;
    return this.#budget.shedSlowFor(this.heldBytes + bytes, this);
  }

  /** Like {@link change}, but returns false and records nothing if {@link ensureCapacity} finds no room for more. */
  tryChange(bytes: number): boolean {
    if (bytes > 0 && !this.ensureCapacity(bytes)) return false;
    this.change(bytes);
    return true;
  }

  /** Records that this connection holds `bytes` more of memory, or less if negative. The limit is not checked. */
  change(bytes: number): void {
    if (bytes === 0) return;
    this.heldBytes += bytes;
    if (!this.#isEvicted) this.#budget.change(this, bytes);
  }

  /**
   * Called when this connection must close to free memory for other connections. Its memory is no longer counted from
   * then on.
   */
  giveUp(): void {
    this.#isEvicted = true;
    this.#onEvicted();
  }
}

export interface Reader {
  /**
   * Continues reading. Called in a later event-loop turn, after this reader had to wait because a turn's time for
   * reading was used up.
   */
  readOn(): void;
}

/**
 * The size from which a chunk of bytes received from a socket counts as long. Long chunks are processed with lower
 * priority than short ones.
 */
export const LONG_CHUNK_BYTES = 4096;

const LONG_MS_PER_TURN = 10;
/**
 * The time spent reading is measured from the first read of an event-loop turn. A short chunk that arrives within this
 * time of that first read does not restart the measurement, which saves a timer.
 */
const LITTLE_MS = 1;

/**
 * Limits the time spent reading from all connections of a server or client in one event-loop turn. Node reads a chunk
 * from every ready socket in the same turn, and a 64 KiB chunk can hold a thousand requests. Many such chunks would
 * delay heartbeats and all other clients, and so would thousands of chunks with a hundred requests each.
 *
 * Each turn reads in this order:
 * - short chunks left over from earlier turns, until 10 ms have passed;
 * - long chunks left over from earlier turns: at least one, and more until 10 ms have passed;
 * - new chunks from the sockets: long ones until 10 ms have passed, and short ones until 20 ms have passed.
 *
 * The remaining chunks wait for the next turn. Short chunks are favored because their clients have requested little
 * work. Chunks of the same kind are read in arrival order.
 */
export class ReadScheduler {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #longMs: number;
  #short: Reader[] = [];
  #long: Reader[] = [];
  /** True if `#next` is scheduled for the next event-loop turn. */
  #isScheduled = false;
  /**
   * The time from which the reading time of this event-loop turn is measured. It lies in this turn, or just before it.
   */
  #beganMs = Number.NEGATIVE_INFINITY;

  /**
   * `longMs` is how long one event-loop turn may spend reading large chunks from sockets. Small chunks may be read for
   * twice as long.
   */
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
