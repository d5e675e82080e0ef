/**
 * Limits the bytes queued for the clients of watch streams ({@link WatchBacklog}), and estimates how many of them are
 * responses to create, cancel and progress requests ({@link UnreadResponses}).
 */

import type { MemoryAccount } from "../../memory/memory-account.ts";

/**
 * The send-queue budget of all watch streams of a member, in encoded bytes. Watchers share large events, so actual
 * memory use may be lower.
 */
const BUDGET_BYTES: number = 64 * 1024 * 1024;
/** One watch stream may queue at most 1/SHARE of the bytes that are still unused in the budget of all streams. */
const SHARE = 8;
/**
 * No progress notification is sent while more bytes than this are queued on the stream, because a notification is
 * useless to a client that does not read.
 */
const PROGRESS_BYTES_MAX: number = 1024 * 1024;

/**
 * Limits the bytes queued for the clients of watch streams. All streams share one budget, and each may queue a fixed
 * fraction of the unused budget. So a few slow clients get a large share each and many get a small one, with no
 * rebalancing when streams open or close:
 *
 *     n streams that queue all they may   budget / (SHARE + n) each:   1 → 7 MiB   64 → 910 KiB   1,200 → 54 KiB
 *
 * A watcher whose stream is at its limit falls back to its position in the history (mvcc/src/watch/), and is cancelled
 * if that position is compacted. So the share should cover a short pause, even with large values. An empty queue
 * accepts a message of any size, because a revision larger than the share could otherwise never be sent. This can
 * exceed the budget.
 */
export class WatchBacklog {
  readonly #budgetBytes: number;
  readonly #memory: Pick<MemoryAccount, "bufferBytes">;
  #waitingBytes = 0;

  /** The budget is less than `budgetBytes` while `memory` has less to spare. */
  constructor(memory: Pick<MemoryAccount, "bufferBytes">, budgetBytes: number = BUDGET_BYTES) {
    this.#memory = memory;
    this.#budgetBytes = budgetBytes;
  }

  /** The total bytes queued on all streams. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** The number of bytes that one stream may currently queue. */
  get shareBytes(): number {
    const budgetBytes = Math.min(this.#budgetBytes, this.#memory.bufferBytes);
    return Math.max(0, budgetBytes - this.#waitingBytes) / SHARE;
  }

  /** A progress notification is sent only if at most this many bytes are queued on the stream. */
  get progressShareBytes(): number {
    return Math.min(PROGRESS_BYTES_MAX, this.shareBytes);
  }

  /** Records a change in a stream's queued bytes. `byBytes` is negative if the queue shrank. */
  changed(byBytes: number): void {
    this.#waitingBytes += byBytes;
  }
}

/**
 * Estimates how many of the bytes queued on a watch stream are responses to the client's requests, as opposed to
 * events. The send queue only knows its total size, but it is FIFO. So this class sets a mark at a position in the
 * stream. Once the queue holds no more bytes than were sent after the mark, everything before the mark has left the
 * queue:
 *
 *     sent      ··· ─ older ─│─ newer ─▶
 *     queued           ▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒      once the queue is shorter than "newer", the mark moves to the end
 *
 * Responses sent before the mark are counted until the last of them has left. So the estimate is never too low, and is
 * too high by at most the queue's size when the mark was set. A client that always lags slightly is never mistaken for
 * one that does not read.
 */
export class UnreadResponses {
  /**
   * A byte position in the stream that divides the responses into an older and a newer group. The older group counts as
   * read once the send queue has drained past this position.
   */
  #mark = 0;
  /**
   * `#olderBytes` is the size of the responses sent before the stream position `#mark`. `#newerBytes` is the size of
   * the responses sent after that position.
   */
  #olderBytes = 0;
  #newerBytes = 0;

  /**
   * Records a response of `responseBytes`, and returns the estimated bytes of unread responses. `sentBytes` is the
   * total sent on the stream, including this response, and `queuedBytes` is the size of the send queue.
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
