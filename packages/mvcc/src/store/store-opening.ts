/** Opens a store step by step: first indexes the records, then attaches keys to their leases. */
import { assert } from "@quorate/platform";
import { type IndexRestore, LeaseAttachment, RecordCheck } from "./index-restore.ts";
import type { StoreState } from "./state.ts";

/** `Opened` is the class `Store`, which imports this file. */
export class StoreOpening<Opened> {
  readonly #store: Opened;
  readonly #state: StoreState;
  readonly #leases: LeaseAttachment;
  /** The rebuild of the key index from the stored records; null once all records are indexed. */
  #restore: IndexRestore | null;
  #check: RecordCheck | null = null;
  #isRevisionKnown = false;
  #isDone = false;

  /** Created by `Store.startOpening`. */
  constructor(store: Opened, state: StoreState, restore: IndexRestore) {
    this.#store = store;
    this.#state = state;
    this.#restore = restore;
    this.#leases = new LeaseAttachment(state);
  }

  /**
   * Does one step of opening the store. The first steps each add `budgetRecords` records to the key index, at about a
   * microsecond per record. The later steps each attach that many keys to their leases. Returns false once the store is
   * open.
   * @throws RecordCorruptError
   */
  step(budgetRecords: number): boolean {
    assert(budgetRecords > 0, "a slice is not empty");
    if (this.#isDone) return false;
    if (this.#restore === null) {
      this.#isDone = !this.#leases.step(budgetRecords);
    } else if (!this.#restore.step(this.#state.backend, budgetRecords)) {
      this.#state.lastSub = Math.max(0, this.#restore.lastSub);
      this.#recordsEnded(this.#restore.lastMain);
      this.#restore = null;
    }
    return !this.#isDone;
  }

  /**
   * Checks `budgetRecords` more of the records that {@link step} has not indexed yet, without taking memory for them.
   * Returns false when all are checked. `step` can continue afterwards.
   * @throws RecordCorruptError
   */
  check(budgetRecords: number): boolean {
    assert(budgetRecords > 0, "a slice is not empty");
    if (this.#restore === null) return false;

    this.#check ??= new RecordCheck(this.#restore);
    const hasMore = this.#check.step(this.#state.backend, budgetRecords);
    if (!hasMore) this.#recordsEnded(this.#check.lastMain);
    return hasMore;
  }

  #recordsEnded(lastMain: number): void {
    const state = this.#state;
    // Compaction may have removed the newest revisions' records, if they were tombstones. Include the compact
    // revision, so that the store's revision never goes backwards.
    state.revision = Math.max(state.revision, lastMain, state.compactRevision);
    this.#isRevisionKnown = true;
  }

  /** True once {@link step} has returned false. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /** The memory of the key index so far, in bytes. */
  get indexBytes(): number {
    return this.#state.index.memoryBytes();
  }

  /** The revision of the store, once {@link step} or {@link check} has returned false. */
  get revision(): number {
    assert(this.#isRevisionKnown, "the revision is read when all records were seen");
    return this.#state.revision;
  }

  /** The store, once {@link step} has returned false. */
  get store(): Opened {
    assert(this.#isDone, "a store is used when it is open");
    return this.#store;
  }
}
