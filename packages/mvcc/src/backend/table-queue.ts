/** The changes to metadata tables, on their way to storage: open, then sealed, then in flight (backend.ts). */
import { TableChanges } from "./table-changes.ts";

export class TableQueue {
  /** The changes of the entry that is being applied. */
  readonly open: TableChanges = new TableChanges();
  #sealed = new TableChanges();
  #flushing = new TableChanges();

  /** The number of changes that are not yet durable. */
  get count(): number {
    return this.open.count + this.#sealed.count + this.#flushing.count;
  }

  get sizeBytes(): number {
    return this.open.sizeBytes + this.#sealed.sizeBytes + this.#flushing.sizeBytes;
  }

  seal(): void {
    if (this.open.count === 0) return;

    this.#sealed.addAll(this.open);
    this.open.clear();
  }

  /** Puts the sealed changes in flight, and returns them. The caller may add to them before it commits them. */
  beginFlush(): TableChanges {
    this.#flushing = this.#sealed;
    this.#sealed = new TableChanges();
    return this.#flushing;
  }

  /** Forgets the changes in flight, which are durable now. */
  flushed(): void {
    this.#flushing = new TableChanges();
  }

  /** Puts the changes in flight back, ahead of all newer ones. */
  requeue(): void {
    this.#flushing.addAll(this.#sealed);
    this.#sealed = this.#flushing;
    this.flushed();
  }

  /** Returns a copy of the changes that are in flight or sealed. */
  unflushed(): TableChanges {
    const changes = new TableChanges();
    changes.addAll(this.#flushing);
    changes.addAll(this.#sealed);
    return changes;
  }
}
