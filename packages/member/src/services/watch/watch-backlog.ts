/**
 * Limits how much may wait for the clients of watch streams ({@link WatchBacklog}), and estimates how much of it are answers to their
 * requests ({@link UnreadResponses}).
 */

/** Budget of all watch streams of a member, in encoded bytes. Watchers share large events, so less memory may be in use. */
const BUDGET_BYTES: number = 64 * 1024 * 1024;
/** A stream may hold the budget's rest divided by this. */
const SHARE = 8;
/** No progress notification is queued behind more than this: it is of no use to a client that does not read. */
const PROGRESS_BYTES_MAX: number = 1024 * 1024;

/**
 * Limits how much may wait for the clients of watch streams. All streams share one budget, and each may hold a fixed part of what
 * is left of it. So a few slow clients may have much and many have little, and nothing has to be shared out anew when they come
 * and go:
 *
 *     n streams that take all they may hold   budget / (SHARE + n) each:   1 → 7 MiB   64 → 910 KiB   1,200 → 54 KiB
 *
 * A watcher whose stream may hold no more keeps its place in history instead (mvcc/src/watch/), and loses it if history is
 * compacted up to there. So a short pause should fit into the share, even with large values. An empty queue takes anything,
 * otherwise a revision larger than the share would never arrive. That may exceed the budget.
 */
export class WatchBacklog {
  readonly #budgetBytes: number;
  #waitingBytes = 0;

  constructor(budgetBytes: number = BUDGET_BYTES) {
    this.#budgetBytes = budgetBytes;
  }

  /** Bytes that wait for the clients of all streams. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** How many bytes may wait for the client of one stream at this moment. */
  get shareBytes(): number {
    return Math.max(0, this.#budgetBytes - this.#waitingBytes) / SHARE;
  }

  /** A progress notification may be queued behind at most this many bytes. */
  get progressShareBytes(): number {
    return Math.min(PROGRESS_BYTES_MAX, this.shareBytes);
  }

  /** Call when the bytes that wait for a stream's client have changed. `byBytes` is negative if there are fewer. */
  changed(byBytes: number): void {
    this.#waitingBytes += byBytes;
  }
}

/**
 * Estimates how many of the bytes that wait for the client of a watch stream are answers to its requests. The queue only knows
 * how many bytes wait in all, events included. But they leave in the order they were sent, so everything sent before a mark has
 * left once no more bytes wait than were sent since the mark:
 *
 *     sent      ··· ─ older ─│─ newer ─▶
 *     waiting          ▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒      until it is shorter than "newer": then the mark moves to the end
 *
 * Answers sent before the mark count until the last of them has left. So the estimate is never too low, and too high by at most
 * the bytes that waited when the mark was set. A client that is always a little behind is never taken for one that does not read.
 */
export class UnreadResponses {
  /** Number of bytes sent on the stream when the mark was set. */
  #mark = 0;
  /** Bytes of answers that were sent before the mark, and after it. */
  #olderBytes = 0;
  #newerBytes = 0;

  /**
   * Call when a request was answered with `responseBytes`, the last of all `sentBytes` on the stream, and `queuedBytes` wait for
   * the client. Returns how many bytes of answers wait.
   */
  responded(responseBytes: number, sentBytes: number, queuedBytes: number): number {
    this.#newerBytes += responseBytes;
    if (sentBytes - this.#mark >= queuedBytes) {
      this.#olderBytes = Math.min(this.#newerBytes, queuedBytes);
      this.#newerBytes = 0;
      this.#mark = sentBytes;
    }
    return this.#olderBytes + this.#newerBytes;
  }
}
