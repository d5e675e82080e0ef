/** The records that compaction has dropped, on their way to storage: open, then sealed, then in flight (backend.ts). */
import { CompactedRevisionList } from "./compacted-revision-list.ts";
import type { StorageBatch, UnreadableDrop } from "./storage.ts";

/** The memory that one dropped revision takes in a batch, in bytes. */
const DROP_BYTES = 16;

export class DropQueue {
  /** The drops since the last flush began. The first #sealedCount of them belong to fully applied Raft entries. */
  #waiting = new CompactedRevisionList();
  #sealedCount = 0;
  #flushing = new CompactedRevisionList();
  /** These are added between entries, so they are sealed at once. */
  #unreadable: UnreadableDrop[] = [];
  #flushingUnreadable: UnreadableDrop[] = [];

  /** The number of drops that are not yet durable. */
  get count(): number {
    return this.#waiting.length + this.#flushing.length + this.#unreadable.length;
  }

  get sizeBytes(): number {
    return this.count * DROP_BYTES;
  }

  /** The number of drops since the last flush began. */
  get waitingCount(): number {
    return this.#waiting.length;
  }

  get hasSealed(): boolean {
    return this.#sealedCount > 0 || this.#unreadable.length > 0;
  }

  add(main: number, sub: number, isTombstone: boolean): void {
    this.#waiting.add(main, sub, isTombstone);
  }

  addUnreadable(drop: UnreadableDrop): void {
    this.#unreadable.push(drop);
  }

  has(main: number, sub: number, isTombstone: boolean): boolean {
    return this.#waiting.has(main, sub, isTombstone) || this.#flushing.has(main, sub, isTombstone);
  }

  seal(): void {
    this.#sealedCount = this.#waiting.length;
  }

  /** Puts the sealed drops in flight, and returns them. */
  beginFlush(): Pick<StorageBatch, "drops" | "unreadableDrops"> {
    if (this.#sealedCount < this.#waiting.length) {
      this.#flushing = this.#waiting.takeFirst(this.#sealedCount);
    } else {
      this.#flushing = this.#waiting;
      this.#waiting = new CompactedRevisionList();
    }
    this.#sealedCount = 0;
    this.#flushingUnreadable = this.#unreadable.splice(0);

    return { drops: this.#flushing.toPairs(), unreadableDrops: this.#flushingUnreadable };
  }

  /** Forgets the drops in flight, which are durable now. */
  flushed(): void {
    this.#flushing = new CompactedRevisionList();
    this.#flushingUnreadable = [];
  }

  /** Puts the drops in flight back, ahead of all newer ones. */
  requeue(): void {
    this.#sealedCount += this.#flushing.length;
    this.#flushing.append(this.#waiting);
    this.#waiting = this.#flushing;
    this.#unreadable = [...this.#flushingUnreadable, ...this.#unreadable];
    this.flushed();
  }

  /** Returns the drops that are in flight or sealed, in the form of a batch. */
  unflushed(): StorageBatch["drops"] {
    const all = new CompactedRevisionList();
    all.append(this.#flushing);
    all.append(this.#waiting);
    return all.toPairs().subarray(0, 2 * (this.#flushing.length + this.#sealedCount));
  }
}
