/**
 * A record visitor that combines the records in storage and the unflushed records in memory into one scan. A record
 * that is being flushed may be in both places. To avoid visiting it twice, the scan of storage stops before the first
 * unflushed record.
 */
import type { DropQueue } from "./drop-queue.ts";
import type { BufferVisitor, RecordBuffer } from "./record-buffer.ts";
import type { RecordHead, RecordVisitor } from "./storage.ts";

export class MergingVisitor implements RecordVisitor, BufferVisitor {
  readonly #drops: DropQueue;
  #visitor: RecordVisitor | null = null;
  #limit = { main: Number.POSITIVE_INFINITY, sub: 0 };
  /** True once the caller's visitor has stopped the scan. */
  isEnded = false;
  visitHead: RecordVisitor["visitHead"];

  constructor(drops: DropQueue) {
    this.#drops = drops;
  }

  begin(visitor: RecordVisitor, recordBuffer: RecordBuffer): void {
    this.#visitor = visitor;
    this.isEnded = false;
    this.visitHead = visitor.visitHead === undefined ? undefined : this.#forwardHead;
    if (!recordBuffer.firstUnflushed(this.#limit)) this.startMemoryPhase();
  }

  /**
   * Switches the scan from storage to the in-memory records, by removing the upper revision bound that applied to
   * storage.
   */
  startMemoryPhase(): void {
    this.#limit.main = Number.POSITIVE_INFINITY;
    this.#limit.sub = 0;
  }

  end(): void {
    this.#visitor = null;
  }

  #isBeyondLimit(main: number, sub: number): boolean {
    return main > this.#limit.main || (main === this.#limit.main && sub >= this.#limit.sub);
  }

  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isBeyondLimit(main, sub)) return false;
    if (this.#drops.has(main, sub, isTombstone)) return true;
    if (this.#visitor!.visit(main, sub, isTombstone, bytes, start, end)) return true;
    this.isEnded = true;
    return false;
  }

  isTombstoneDropped(main: number, sub: number): boolean {
    return this.#drops.has(main, sub, true);
  }

  #forwardHead(main: number, sub: number, head: RecordHead): boolean {
    if (this.#isBeyondLimit(main, sub)) return false;
    if (this.#drops.has(main, sub, false)) return true;
    this.isEnded = !this.#visitor!.visitHead!(main, sub, head);
    return !this.isEnded;
  }
}
