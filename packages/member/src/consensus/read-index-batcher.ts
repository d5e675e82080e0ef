/**
 * Batches linearizable reads into rounds. All reads that are waiting when a round begins share one ReadIndex request,
 * by which Raft confirms the leader and its commit index. The Consensus class drives the batcher once per event-loop
 * turn and once per Raft tick.
 *
 *   wait ──▶ waiting ──begin──▶ round ──confirm(index)──▶ confirmed ──applied ≥ index──▶ readReady
 *                                 │ 500 ms without a response, or a new leader's first entry: retry with a new ID
 *                                 └ leader change or timeout: readFailed
 *
 * Invariants:
 * - a round's response counts only for reads that were waiting when the round began;
 * - every attempt has a unique ID, so that a late response is not mistaken for the response to a newer round;
 * - a leader change fails the round before any response is processed.
 */

import type { Clock, Log, Timers } from "@quorate/platform";
import { assert } from "@quorate/platform";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { RequestIds } from "./request-ids.ts";

interface ReadIndexBatcherOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly ids: RequestIds;
  readonly requestTimeoutMs: number;
  readonly counters: Pick<MemberCounters, "readRoundsFailed" | "readRoundsSlow">;
  /** Passes Raft a ReadIndex request. `context` is the ID that identifies the request. */
  readonly requestReadIndex: (context: Uint8Array) => void;
  /**
   * Sends buffered client responses. Needed for responses written outside the Raft processing loop, which otherwise
   * sends them.
   */
  readonly flush: () => void;
}

const RETRY_MS = 500;

/**
 * The sequence number of a ReadIndex round, starting at 1, and the round's start time by the monotonic clock and the
 * wall clock.
 */
export interface RoundStart {
  readonly number: number;
  readonly startedMs: number;
  readonly startedWallMs: number;
}

interface Round extends RoundStart {
  readonly waiters: readonly ReadWaiter[];
  /** When the oldest read arrived. Under load that is a whole round before this one began. */
  readonly firstReadMs: number;
  /** The request IDs of the round's attempts, in hex. Responses with other IDs are ignored. */
  readonly contexts: string[];
  lastTryMs: number;
  /** The read index: the reads may be served once it is applied. Null until Raft has confirmed it. */
  index: number | null;
}

export class ReadIndexBatcher {
  /** The number of ReadIndex rounds started. */
  count = 0;
  /**
   * The last ReadIndex round that completed: Raft confirmed its read index, and this member has applied that index. The
   * member's state includes every write that was acknowledged before that round began.
   */
  confirmed: RoundStart = { number: 0, startedMs: Number.NEGATIVE_INFINITY, startedWallMs: Number.NEGATIVE_INFINITY };
  readonly #options: ReadIndexBatcherOptions;
  /**
   * Reads waiting for the next ReadIndex round, one per call in progress. The per-connection limits on concurrent calls
   * bound the number of reads.
   */
  #waiting: ReadWaiter[] = [];
  /** The monotonic arrival times of the reads in `#waiting`. */
  #waitingSinceMs: number[] = [];
  #round: Round | null = null;
  /** Notifies the reads of completed and failed rounds. */
  readonly #notifier: ReadNotifier;

  constructor(options: ReadIndexBatcherOptions) {
    this.#options = options;
    this.#notifier = new ReadNotifier(options.timers, options.flush);
  }

  /** True if reads are waiting and no round is in progress. */
  get mayBegin(): boolean {
    return this.#round === null && this.#waiting.length > 0;
  }

  /** The monotonic time at which an average read of the round in progress arrived, or null. */
  get pendingSinceMs(): number | null {
    const round = this.#round;
    return round === null ? null : (round.firstReadMs + round.startedMs) / 2;
  }

  wait(waiter: ReadWaiter): void {
    this.#waiting.push(waiter);
    this.#waitingSinceMs.push(this.#options.clock.monotonicMs());
  }

  /** Begins a round for all waiting reads, if {@link mayBegin}. Call only while a leader is known. */
  begin(): void {
    if (!this.mayBegin) return;
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#round = {
      number: ++this.count,
      startedMs: nowMs,
      startedWallMs: clock.wallMs(),
      waiters: this.#waiting,
      firstReadMs: this.#waitingSinceMs[0]!,
      contexts: [],
      lastTryMs: nowMs,
      index: null,
    };
    this.#waiting = [];
    this.#waitingSinceMs = [];
    this.#sendRequest(this.#round);
  }

  /**
   * Handles Raft's ReadIndex response. Returns false if it does not belong to the current round, which means that it
   * arrived too late.
   */
  confirm(index: number, context: Uint8Array): boolean {
    const round = this.#round;
    if (round === null || !round.contexts.includes(Buffer.from(context).toString("hex"))) return false;
    round.index ??= index;
    return true;
  }

  release(appliedIndex: number): void {
    const round = this.#round;
    if (round === null || round.index === null || appliedIndex < round.index) return;
    this.#round = null;
    assert(round.number === this.count, "only the newest round is in progress");
    this.confirmed = { number: round.number, startedMs: round.startedMs, startedWallMs: round.startedWallMs };
    this.#notifier.notify(round.waiters, null);
  }

  /**
   * Call when a new leader's first entry is applied. A leader does not respond to ReadIndex requests before then, so
   * the pending request is retried.
   */
  termBegan(): void {
    if (this.#round !== null && this.#round.index === null) this.#sendRequest(this.#round);
  }

  /** Call once per tick, for timeouts and retries. Without a leader, an unanswered round is not retried. */
  tick(hasLeader: boolean): void {
    const { clock, log, requestTimeoutMs } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#expireWaiting(nowMs - requestTimeoutMs);
    const round = this.#round;
    if (round === null) return;
    if (nowMs - round.startedMs >= requestTimeoutMs) {
      this.failRound("Timeout");
    } else if (hasLeader && round.index === null && nowMs - round.lastTryMs >= RETRY_MS) {
      log.warn("waiting for ReadIndex response took too long, retrying", { "sent-request-ids": round.contexts });
      this.#sendRequest(round);
    }
  }

  /** Fails the reads of the current round. Reads queued for the next round keep waiting. */
  failRound(reason: ReadFailure): void {
    const round = this.#round;
    if (round === null) return;
    this.#round = null;
    if (reason === "LeaderChanged") this.#options.counters.readRoundsFailed++;
    else if (reason === "Timeout") this.#options.counters.readRoundsSlow++;
    this.#notifier.notify(round.waiters, reason);
  }

  /** Fails the reads of the current round, and those queued for the next. */
  failAll(reason: ReadFailure): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingSinceMs = [];
    this.failRound(reason);
    this.#notifier.notify(waiting, reason);
  }

  /** Fails all reads immediately. */
  stop(): void {
    this.failAll("Stopped");
    this.#notifier.stop();
  }

  #sendRequest(round: Round): void {
    const { ids, clock, requestReadIndex } = this.#options;
    const context = Buffer.allocUnsafe(8);
    context.writeUInt16BE(ids.high, 0);
    context.writeUIntBE(ids.next(), 2, 6);
    const id = context.toString("hex");
    assert(!round.contexts.includes(id), "every attempt has its own ID");
    round.contexts.push(id);
    round.lastTryMs = clock.monotonicMs();
    requestReadIndex(context);
  }

  /** Fails the reads that began to wait for a leader at or before the time `beforeMs`, oldest first. */
  #expireWaiting(beforeMs: number): void {
    let count = 0;
    while (count < this.#waiting.length && this.#waitingSinceMs[count]! <= beforeMs) count++;
    if (count === 0) return;
    this.#waitingSinceMs.splice(0, count);
    this.#notifier.notify(this.#waiting.splice(0, count), "Timeout");
  }
}

/** A linearizable read that waits for permission to read the applied state. */
export interface ReadWaiter {
  readReady(): void;
  readFailed(reason: ReadFailure): void;
}

export type ReadFailure = "LeaderChanged" | "Timeout" | "Stopped";

/**
 * The maximum number of waiting reads that are notified per event-loop turn. Serving this many takes about 20 ms.
 * Notifying all reads in one turn is cheapest, and this limit still allows that for a hundred clients with a hundred
 * reads each.
 */
const NOTIFIED_PER_TURN = 10_000;

interface Batch {
  readonly waiters: readonly ReadWaiter[];
  /** Why the reads failed; null if they may proceed. */
  readonly failure: ReadFailure | null;
}

/**
 * Notifies linearizable reads that they may proceed or have failed. While peers are slow, very many reads can
 * accumulate in one round and then complete together. They are notified over several event-loop turns, in arrival
 * order, so that no turn is long. A read that is notified later sees newer state, which is still linearizable.
 */
export class ReadNotifier {
  readonly #timers: Timers;
  /**
   * Sends buffered client responses. Needed for responses written outside the Raft processing loop, which otherwise
   * sends them.
   */
  readonly #flush: () => void;
  #batches: Batch[] = [];
  /** The number of waiters in the first batch that have been notified. */
  #notifiedCount = 0;
  /** True while waiting reads are being notified, or a notification is scheduled for the next event-loop turn. */
  #isNotifying = false;

  constructor(timers: Timers, flush: () => void) {
    this.#timers = timers;
    this.#flush = flush;
  }

  /**
   * Notifies `waiters` of success or `failure`: immediately, unless there are very many or earlier waiters are still
   * queued.
   */
  notify(waiters: readonly ReadWaiter[], failure: ReadFailure | null): void {
    if (waiters.length === 0) return;
    this.#batches.push({ waiters, failure });
    if (!this.#isNotifying) this.#notifySome();
  }

  /** Fails all remaining waiters immediately. Those that were about to succeed fail with "Stopped". */
  stop(): void {
    const batches = this.#batches;
    const notifiedCount = this.#notifiedCount;
    this.#batches = [];
    this.#notifiedCount = 0;
    for (const [i, { waiters, failure }] of batches.entries()) {
      for (const waiter of waiters.slice(i === 0 ? notifiedCount : 0)) waiter.readFailed(failure ?? "Stopped");
    }
  }

  /**
   * Notifies as many waiting reads as one event-loop turn allows. A callback may add more waiters, which go to the end
   * of the queue.
   */
  #notifySome(): void {
    this.#isNotifying = true;
    for (let left = NOTIFIED_PER_TURN; left > 0 && this.#batches.length > 0; left--) {
      const { waiters, failure } = this.#batches[0]!;
      const waiter = waiters[this.#notifiedCount++]!;
      if (this.#notifiedCount === waiters.length) {
        this.#batches.shift();
        this.#notifiedCount = 0;
      }
      if (failure === null) waiter.readReady();
      else waiter.readFailed(failure);
    }
    this.#isNotifying = this.#batches.length > 0;
    if (this.#isNotifying) this.#timers.nextTurn(this.#notifyMore);
  }

  readonly #notifyMore = (): void => {
    this.#notifySome();
    this.#flush();
  };
}
