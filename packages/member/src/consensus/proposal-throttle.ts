/**
 * Decides when proposals must wait: while a long-running entry is being applied, while database flushes lag, and while
 * the append window is full. The append window limits a leader that is low on disk space: it appends a bounded batch of
 * entries, and appends the next batch only after that batch is applied. Proposals also wait while leadership moves to a
 * preferred leader.
 */

import { type Message, NO_NODE, type RawNode, Role } from "@quorate/raft";
import type { ApplyQueue } from "./apply-queue.ts";
import type { ConsensusCallbacks } from "./consensus-callbacks.ts";
import { entryBytesOf } from "./wal-writer.ts";

export interface ProposalThrottleDeps {
  readonly raft: RawNode;
  readonly callbacks: Pick<ConsensusCallbacks, "isStorageLagging" | "isTransferAutomatic" | "windowBytes">;
  readonly applyQueue: Pick<ApplyQueue, "appliedIndex" | "isApplyBlocked">;
}

export class ProposalThrottle {
  readonly #raft: RawNode;
  readonly #callbacks: ProposalThrottleDeps["callbacks"];
  readonly #applyQueue: ProposalThrottleDeps["applyQueue"];
  /**
   * The bytes that a leader low on disk space has appended in its current batch (the append window). Once the window is
   * full, proposals wait until the entry at index `#windowEnd` is applied.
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
   * True if new proposals must wait because earlier entries are being applied slowly. Proposing more would build a long
   * apply backlog, and client requests would then be rejected. Also true during an automatic leadership transfer.
   */
  get mustWait(): boolean {
    if (this.#callbacks.isTransferAutomatic?.() === true && this.#raft.leadTransferee !== NO_NODE) return true;
    return this.#applyQueue.isApplyBlocked || this.#windowEnd > 0 || this.#callbacks.isStorageLagging;
  }

  /**
   * True if a throttled leader may start its next batch of entries (its next append window): the current batch is full
   * and all its entries are applied. Also true if this member is no longer the leader.
   */
  get isWindowOver(): boolean {
    return this.#windowEnd > 0 && (this.#applyQueue.appliedIndex >= this.#windowEnd || this.#raft.role !== Role.Leader);
  }

  /**
   * The number of bytes that the leader may still append before it must wait for its entries to be applied. Infinite
   * unless a volume is low on disk space.
   */
  get windowLeftBytes(): number {
    return this.#callbacks.windowBytes() - this.#windowUsedBytes;
  }

  /**
   * True if this member's own proposals are appended before those forwarded by peers, when low disk space limits the
   * size of a batch. The value alternates, so that neither kind starves.
   */
  get areOwnFirst(): boolean {
    return this.#areOwnFirst;
  }

  /**
   * True if this member is the leader and the message's entries exceed the append window, the most bytes that it may
   * append in one batch.
   */
  exceedsWindow(message: Message): boolean {
    const windowBytes = this.#callbacks.windowBytes();
    return Number.isFinite(windowBytes) && this.#raft.role === Role.Leader && entryBytesOf(message) > windowBytes;
  }

  /** Counts entries that the leader has appended against the size limit of the current batch (the append window). */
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
