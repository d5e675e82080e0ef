/**
 * Merges the store's records and a chain's journal into the body of one increment (increment-body.ts), for
 * chain-writer.ts. It works a slice at a time, so that a large increment does not block the event loop.
 */
import type { MemberView } from "@quorate/member";
import type { RecordVisitor, RevisionMetadata } from "@quorate/mvcc";
import { assert } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { changeTimeMs, writeRecord, writeRevision } from "../format/increment-body.ts";

export interface BodyLimits {
  /** An increment ends with the revision at which it reaches this size. */
  readonly incrementBytes: number;
  /** About this many bytes are read in one event-loop turn. */
  readonly sliceBytes: number;
}

/** The encoded rows of one request, and the store's revision after it. */
export interface JournalEntry {
  readonly revision: number;
  readonly timeMs: number;
  readonly bytes: Uint8Array;
}

type State = Pick<MemberView["state"]["state"], "store" | "backend">;

/** What a record counts towards the size of a slice, besides its bytes. */
const RECORD_COST_BYTES = 200;

export class BodyEncoder implements RecordVisitor {
  isComplete = false;
  /** The revision and the time of the last encoded change, and the number of encoded journal entries. */
  revision: number;
  timeMs = 0;
  takenCount = 0;

  readonly #state: State;
  readonly #journal: readonly JournalEntry[];
  readonly #limits: BodyLimits;
  readonly #cutMs: number;
  readonly #out = new Writer();
  /** The revision with which the increment ends. It is lowered when the increment is full. */
  #lastRevision: number;
  /** Where the next slice continues. One revision may have deleted millions of keys, so that may be inside one. */
  #next: { readonly main: number; readonly sub: number };
  #stamps = new Map<number, RevisionMetadata>();
  #sliceRecords = 0;
  #writtenBytes = 0;

  constructor(state: State, afterRevision: number, journal: JournalEntry[], limits: BodyLimits, nowMs: number) {
    this.#state = state;
    this.revision = afterRevision;
    this.#journal = journal;
    this.#limits = limits;
    this.#cutMs = Math.floor(nowMs);
    this.#lastRevision = state.store.revision;
    this.#next = { main: afterRevision + 1, sub: 0 };
  }

  /** Returns the next bytes, which are valid until the next call. Throws StorageCorruptError. */
  nextSlice(): Uint8Array {
    const out = this.#out;
    out.reset();
    if (this.#writtenBytes === 0) out.varint(this.#cutMs);
    this.#loadStamps();

    // `visit` clears `isComplete` if the slice fills up.
    this.#sliceRecords = 0;
    this.isComplete = true;
    this.#state.store.changesFrom(this.#next.main, this, this.#next.sub);
    if (this.isComplete) {
      assert(this.revision === this.#lastRevision, "an increment ends with its last revision");
      this.#takeJournal();
    }

    this.#writtenBytes += out.position;
    return out.bytes();
  }

  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const beginsRevision = main > this.revision;
    const isIncrementFull = this.#writtenBytes >= this.#limits.incrementBytes;
    if (beginsRevision && isIncrementFull) this.#lastRevision = this.revision;
    if (main > this.#lastRevision) return false;

    const costBytes = this.#out.position + this.#sliceRecords * RECORD_COST_BYTES;
    const isSliceFull = this.#sliceRecords > 0 && costBytes >= this.#limits.sliceBytes;
    if (isSliceFull) {
      this.#next = { main, sub };
      this.isComplete = false;
      return false;
    }

    if (beginsRevision) this.#beginRevision(main);
    writeRecord(this.#out, sub, isTombstone, bytes.subarray(start, end));
    this.#sliceRecords++;
    return true;
  }

  /** Loads the metadata of every revision that the next slice can reach, and as much again for later slices. */
  #loadStamps(): void {
    const remainingCount = this.#lastRevision - this.revision;
    const sliceRecordsMax = Math.ceil(this.#limits.sliceBytes / RECORD_COST_BYTES);
    const neededCount = Math.min(remainingCount, sliceRecordsMax);
    const areLoaded = neededCount === 0 || this.#stamps.has(this.revision + neededCount);
    if (areLoaded) return;

    const length = Math.min(remainingCount, 2 * neededCount);
    const revisions = Array.from({ length }, (_, i) => this.revision + 1 + i);
    const stamps = this.#state.backend.revisionMetadata.of(revisions);
    this.#stamps = new Map(stamps.map((stamp) => [stamp.revision, stamp]));
  }

  #beginRevision(revision: number): void {
    assert(revision === this.revision + 1, "a store has every revision after a pin");
    this.#takeJournal();

    const stamp = this.#stamps.get(revision);
    writeRevision(this.#out, revision, stamp);
    this.revision = revision;
    this.timeMs = changeTimeMs(stamp, this.#cutMs);
  }

  /** Encodes the journal entries that precede the next revision. */
  #takeJournal(): void {
    while (this.takenCount < this.#journal.length) {
      const { revision, timeMs, bytes } = this.#journal[this.takenCount]!;
      if (revision > this.revision) return;

      this.#out.raw(bytes, 0, bytes.length);
      this.timeMs = Math.min(timeMs, this.#cutMs);
      this.takenCount++;
    }
  }
}
