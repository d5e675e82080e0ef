/**
 * Batches linearizable reads: all reads that wait when a round begins share one ReadIndex request, by which raft confirms that
 * this cluster still has the same leader and how far its log is committed. Consensus drives this once per turn and once per tick.
 *
 *   wait ──▶ waiting ──begin──▶ round ──confirm(index)──▶ confirmed ──applied ≥ index──▶ readReady
 *                                 │ 500 ms without answer, or a new leader's first entry: ask again under a new id
 *                                 └ the leader changed, or the time is up: readFailed
 *
 * Invariants:
 *  - a round's answer counts only for reads that were waiting when the round began;
 *  - every try has an id that is never used again, so that a late answer is not taken for one to a newer round;
 *  - a change of leader fails the round before any answer is looked at.
 */
import type { Clock, Log, Timers } from "@quorate/platform";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { RequestIds } from "./request-ids.ts";

interface ReadIndexBatcherOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly ids: RequestIds;
  readonly requestTimeoutMs: number;
  readonly counters: Pick<MemberCounters, "readRoundsFailed" | "readRoundsSlow">;
  /** Asks raft to confirm the commit index under this context. */
  readonly requestReadIndex: (context: Uint8Array) => void;
  /** Sends answers that were given outside a turn. */
  readonly flush: () => void;
}

const RETRY_MS = 500;

/** Which round it is, counted from 1, and when it began by the monotonic clock and by the wall clock. */
export interface RoundStart {
  readonly number: number;
  readonly startedMs: number;
  readonly startedWallMs: number;
}

interface Round extends RoundStart {
  readonly waiters: readonly ReadWaiter[];
  /** The ids of its tries, in hex; only answers to these count. */
  readonly contexts: string[];
  lastTryMs: number;
  /** The reads may be answered once this index is applied; null until raft has confirmed it. */
  index: number | null;
}

export class ReadIndexBatcher {
  /** How many rounds have begun. */
  count = 0;
  /** The last round whose index was applied: the state has every write that was confirmed before it began. */
  confirmed: RoundStart = { number: 0, startedMs: Number.NEGATIVE_INFINITY, startedWallMs: Number.NEGATIVE_INFINITY };
  readonly #options: ReadIndexBatcherOptions;
  /** One for each call under way. The connections limit these. */
  #waiting: ReadWaiter[] = [];
  /** Monotonic times at which the reads in `#waiting` came. */
  #waitingSinceMs: number[] = [];
  #round: Round | null = null;
  /** Tells the reads whose round has ended. */
  readonly #notifier: ReadNotifier;

  constructor(options: ReadIndexBatcherOptions) {
    this.#options = options;
    this.#notifier = new ReadNotifier(options.timers, options.flush);
  }

  /** A round could begin: reads wait, and no round is under way. */
  get mayBegin(): boolean {
    return this.#round === null && this.#waiting.length > 0;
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
      contexts: [],
      lastTryMs: nowMs,
      index: null,
    };
    this.#waiting = [];
    this.#waitingSinceMs = [];
    this.#sendRequest(this.#round);
  }

  /** Takes raft's answer to a try. Returns false if it belongs to no round under way, that is, if it came too late. */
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
    this.confirmed = { number: round.number, startedMs: round.startedMs, startedWallMs: round.startedWallMs };
    this.#notifier.notify(round.waiters, null);
  }

  /** Call when a leader's first entry is applied. A leader does not answer before that, so the round is asked for again. */
  termBegan(): void {
    if (this.#round !== null && this.#round.index === null) this.#sendRequest(this.#round);
  }

  /** Call once a tick. Without a leader an unanswered round is not asked for again. */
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

  /** Fails the reads of the round under way. Reads that wait for the next round go on waiting. */
  failRound(reason: ReadFailure): void {
    const round = this.#round;
    if (round === null) return;
    this.#round = null;
    if (reason === "LeaderChanged") this.#options.counters.readRoundsFailed++;
    else if (reason === "Timeout") this.#options.counters.readRoundsSlow++;
    this.#notifier.notify(round.waiters, reason);
  }

  /** Fails all reads at once. */
  stop(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingSinceMs = [];
    this.failRound("Stopped");
    this.#notifier.notify(waiting, "Stopped");
    this.#notifier.stop();
  }

  #sendRequest(round: Round): void {
    const { ids, clock, requestReadIndex } = this.#options;
    const context = Buffer.allocUnsafe(8);
    context.writeUInt16BE(ids.high, 0);
    context.writeUIntBE(ids.next(), 2, 6);
    round.contexts.push(context.toString("hex"));
    round.lastTryMs = clock.monotonicMs();
    requestReadIndex(context);
  }

  /** Fails the reads that have waited for a leader since `beforeMs` or longer, oldest first. */
  #expireWaiting(beforeMs: number): void {
    let count = 0;
    while (count < this.#waiting.length && this.#waitingSinceMs[count]! <= beforeMs) count++;
    if (count === 0) return;
    this.#waitingSinceMs.splice(0, count);
    this.#notifier.notify(this.#waiting.splice(0, count), "Timeout");
  }
}

/** A linearizable read that waits until it may look at the applied state. */
export interface ReadWaiter {
  readReady(): void;
  readFailed(reason: ReadFailure): void;
}

export type ReadFailure = "LeaderChanged" | "Timeout" | "Stopped";

/** This many answers take some 20 ms. A hundred clients with a hundred reads each are still told together, which costs least. */
const NOTIFIED_PER_TURN = 10_000;

interface Batch {
  readonly waiters: readonly ReadWaiter[];
  /** Why the reads failed; null if they may look at the state. */
  readonly failure: ReadFailure | null;
}

/**
 * Tells linearizable reads that they may look at the state now, or why not. Very many reads can gather for one round while the
 * other members are slow, and then all end together. They are told over several turns, in the order they came, so that none of
 * these turns is long. A read that is told later sees newer state, which is as good.
 */
export class ReadNotifier {
  readonly #timers: Timers;
  /** Sends answers that were given outside a turn of consensus. */
  readonly #flush: () => void;
  #batches: Batch[] = [];
  /** How many waiters of the first batch have been told. */
  #notifiedCount = 0;
  /** Waiters are being told now, or will be in the next turn. */
  #isNotifying = false;

  constructor(timers: Timers, flush: () => void) {
    this.#timers = timers;
    this.#flush = flush;
  }

  /** Tells `waiters` that they may look, or why not: at once, unless they are very many or others still wait to be told. */
  notify(waiters: readonly ReadWaiter[], failure: ReadFailure | null): void {
    if (waiters.length === 0) return;
    this.#batches.push({ waiters, failure });
    if (!this.#isNotifying) this.#notifySome();
  }

  /** Tells all remaining waiters at once. Those that were about to be told that they may look fail with "Stopped". */
  stop(): void {
    const batches = this.#batches;
    const notifiedCount = this.#notifiedCount;
    this.#batches = [];
    this.#notifiedCount = 0;
    for (const [i, { waiters, failure }] of batches.entries()) {
      for (const waiter of waiters.slice(i === 0 ? notifiedCount : 0)) waiter.readFailed(failure ?? "Stopped");
    }
  }

  /** A waiter that is told may cause more waiters to be told: they queue up behind those that are here. */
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
