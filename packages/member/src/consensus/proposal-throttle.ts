/**
 * Decides when proposals must wait: while an entry takes many turns to apply, while storage lags, and while the window
 * is full. A leader that is low on disk space appends one window of entries, and the next once that one is applied.
 */

import { type Message, type RawNode, Role } from "@quorate/raft";
import type { ApplyQueue } from "./apply-queue.ts";
import type { ConsensusCallbacks } from "./consensus-callbacks.ts";
import { entryBytesOf } from "./wal-writer.ts";

export interface ProposalThrottleDeps {
  readonly raft: RawNode;
  readonly callbacks: Pick<ConsensusCallbacks, "isStorageLagging" | "windowBytes">;
  readonly applyQueue: Pick<ApplyQueue, "appliedIndex" | "isApplyBlocked">;
}

export class ProposalThrottle {
  readonly #raft: RawNode;
  readonly #callbacks: ProposalThrottleDeps["callbacks"];
  readonly #applyQueue: ProposalThrottleDeps["applyQueue"];
  /**
   * Bytes appended in the leader's current window. Once the window is full, proposals wait until the entry `#windowEnd`
   * is applied.
   */
  #windowUsedBytes = 0;
  #windowEnd = 0;
  #areOwnFirst = false;

  constructor({ raft, callbacks, applyQueue }: ProposalThrottleDeps) {
    this.#raft = raft;
    this.#callbacks = callbacks;
    this.#applyQueue = applyQueue;
  }

  /**
   * True if new proposals must wait: earlier entries are being applied slowly, and a long apply backlog would get
   * clients rejected.
   */
  get mustWait(): boolean {
    return this.#applyQueue.isApplyBlocked || this.#windowEnd > 0 || this.#callbacks.isStorageLagging;
  }

  /** True if the full window has been applied, or this member has stopped leading. */
  get isWindowOver(): boolean {
    return this.#windowEnd > 0 && (this.#applyQueue.appliedIndex >= this.#windowEnd || this.#raft.role !== Role.Leader);
  }

  /** The number of bytes that still fit into the window; infinite unless a volume is low on space. */
  get windowLeftBytes(): number {
    return this.#callbacks.windowBytes() - this.#windowUsedBytes;
  }

  /** Alternates, so that local and forwarded proposals take turns at being first in a window. */
  get areOwnFirst(): boolean {
    return this.#areOwnFirst;
  }

  /** True if this member is the leader and the message's entries are larger than a whole window. */
  exceedsWindow(message: Message): boolean {
    const windowBytes = this.#callbacks.windowBytes();
    return Number.isFinite(windowBytes) && this.#raft.role === Role.Leader && entryBytesOf(message) > windowBytes;
  }

  /** Counts entries that the leader has appended against the current window. */
  fillWindow(sizeBytes: number): void {
    const windowBytes = this.#callbacks.windowBytes();
    if (windowBytes === Number.POSITIVE_INFINITY) return;
    this.#windowUsedBytes += sizeBytes;
    if (this.#windowUsedBytes >= windowBytes) this.#windowEnd = this.#raft.lastIndex;
  }

  openWindow(): void {
    this.#windowUsedBytes = 0;
    this.#windowEnd = 0;
    this.#areOwnFirst = !this.#areOwnFirst;
  }
}
