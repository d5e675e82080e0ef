/**
 * Cuts a member's applied changes into the increments of one chain (increment-names.ts).
 *
 * The records stay in the store until they are cut, so a slow destination costs no memory; a pin makes compactions wait
 * for that. The store keeps no history of leases, users and roles, so their changes wait in a journal.
 *
 * Invariants:
 * - the increments have every change that was applied after the writer was created, once and in order;
 * - only applied changes are cut, which are committed, so an increment needs no confirmation by a quorum;
 * - a backup whose snapshot begins after a call of {@link ChainWriter.link} is continued by the increments of that link.
 */
import type { MemberView } from "@quorate/member";
import type { RecordVisitor, RevisionMetadata, TableChange } from "@quorate/mvcc";
import { assert, type Clock } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { STORED_TABLES, writeRecord, writeRequest, writeRevision, writeRow } from "../format/increment-body.ts";
import type { ChainLink, Increment } from "../format/increment-names.ts";

export interface ChainLimits {
  /** An increment ends with the revision at which it reaches this size. */
  readonly incrementBytes: number;
  /** About this many bytes are read in one event-loop turn. */
  readonly sliceBytes: number;
  /** The chain breaks if its journal would need more memory. */
  readonly journalBytes: number;
  /** After an upload of this duration, another member may take over. Also the longest delay of a compaction. */
  readonly stalledMs: number;
}

const MIB = 1024 * 1024;
export const CHAIN_LIMITS: ChainLimits = {
  incrementBytes: 32 * MIB,
  sliceBytes: MIB / 2,
  journalBytes: 64 * MIB,
  stalledMs: 60_000,
};
/** The memory of a journal entry besides its bytes, and the cost of a record in a slice besides its bytes. */
const OVERHEAD_BYTES = 200;

type State = MemberView["state"]["state"];

/** The encoded rows of one request, and the store's revision after it. */
interface JournalEntry {
  readonly revision: number;
  readonly timeMs: number;
  readonly bytes: Uint8Array;
}

export class ChainWriter {
  readonly #chain: string;
  readonly #machine: MemberView["state"];
  readonly #state: State;
  readonly #clock: Clock;
  readonly #limits: ChainLimits;
  readonly #journal: JournalEntry[] = [];
  readonly #rows = new Writer();
  #journalBytes = 0;
  #sequence = 0;
  /** It is pinned until the chain breaks. */
  #revision: number;
  #breakReason: string | null = null;

  /** Begins the chain with the ID `chain` at what `machine` has applied. The caller must {@link close} it. */
  constructor(chain: string, machine: MemberView["state"], clock: Clock, limits: ChainLimits = CHAIN_LIMITS) {
    this.#chain = chain;
    this.#machine = machine;
    this.#state = machine.state;
    this.#clock = clock;
    this.#limits = limits;
    this.#revision = machine.store.revision;
    machine.store.pin(this.#revision);
    assert(this.#state.rowListener === null, "a member writes one chain at a time");
    this.#state.rowListener = (index, timeMs, hasRevision, rows) => this.#note(index, timeMs, hasRevision, rows);
  }

  /** Why no further increment can be cut, as a clause; null while the chain is intact. */
  get breakReason(): string | null {
    if (this.#machine.state !== this.#state) this.close("the member has replaced its database");
    return this.#breakReason;
  }

  get hasChanges(): boolean {
    return this.#state.store.revision > this.#revision || this.#journal.length > 0;
  }

  /** The last revision that is cut. */
  get revision(): number {
    return this.#revision;
  }

  /** True if a compaction waits for the next increment. */
  get isDelayingCompaction(): boolean {
    return this.#state.store.compactRevision > this.#revision;
  }

  link(): ChainLink {
    return { chain: this.#chain, sequence: this.#sequence };
  }

  /** Breaks the chain, and releases its pin and its journal. Only the first call counts. */
  close(reason: string): void {
    if (this.#breakReason !== null) return;
    this.#breakReason = reason;
    this.#state.rowListener = null;
    this.#journal.length = 0;
    if (this.#machine.state === this.#state) this.#machine.unpin(this.#revision);
  }

  /**
   * Yields the next increment's body in slices, each valid until the next step, and returns its description. Throws if
   * the chain breaks or the database is corrupt. If it is not run to its end, a later call begins the same increment.
   */
  *cut(): Generator<Uint8Array, Omit<Increment, "name">> {
    const { store, membership } = this.#state;
    const afterRevision = this.#revision;
    const body = new BodyEncoder(this.#state, afterRevision, [...this.#journal], this.#limits, this.#clock.wallMs());
    while (this.breakReason === null && !body.isComplete) yield body.nextSlice();
    if (this.breakReason !== null) throw new Error(this.breakReason);
    const { revision, timeMs } = body;
    for (const { bytes } of this.#journal.splice(0, body.takenCount))
      this.#journalBytes -= bytes.length + OVERHEAD_BYTES;
    store.pin(revision);
    this.#machine.unpin(afterRevision);
    this.#revision = revision;
    const clusterId = membership.clusterId.toString(16);
    return { clusterId, chain: this.#chain, sequence: this.#sequence++, timeMs, afterRevision, revision };
  }

  #note(index: number, requestMs: number, hasRevision: boolean, changes: readonly TableChange[]): void {
    const rows = changes.filter(({ table }) => STORED_TABLES.includes(table));
    if (rows.length === 0) return;
    // Only a request that may create a revision carries its time.
    const timeMs = requestMs || Math.floor(this.#clock.wallMs());
    const out = this.#rows;
    out.reset();
    // The rows of a request that created a revision follow its records, and are restored with them or not at all.
    if (!hasRevision) writeRequest(out, index, timeMs);
    for (const row of rows) writeRow(out, row);
    this.#journal.push({ revision: this.#state.store.revision, timeMs, bytes: out.copy() });
    this.#journalBytes += out.position + OVERHEAD_BYTES;
    if (this.#journalBytes > this.#limits.journalBytes) this.close("too many changes of leases and users were waiting");
  }
}

/** Merges the store's records and the journal into the body of one increment, a slice at a time. */
class BodyEncoder implements RecordVisitor {
  isComplete = false;
  /** The revision and the time of the last encoded change, and the number of encoded journal entries. */
  revision: number;
  timeMs = 0;
  takenCount = 0;
  readonly #state: State;
  readonly #journal: readonly JournalEntry[];
  readonly #limits: ChainLimits;
  readonly #cutMs: number;
  readonly #out = new Writer();
  #lastRevision: number;
  /** Where the next slice continues. One revision may have deleted millions of keys, so that may be inside one. */
  #next: { readonly main: number; readonly sub: number };
  #stamps = new Map<number, RevisionMetadata>();
  #sliceRecords = 0;
  #writtenBytes = 0;

  constructor(state: State, afterRevision: number, journal: JournalEntry[], limits: ChainLimits, nowMs: number) {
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
    const { store, backend } = this.#state;
    const out = this.#out;
    out.reset();
    if (this.#writtenBytes === 0) out.varint(this.#cutMs);
    const count = Math.min(this.#lastRevision - this.revision, Math.ceil(this.#limits.sliceBytes / OVERHEAD_BYTES));
    if (count > 0 && !this.#stamps.has(this.revision + count)) {
      const length = Math.min(this.#lastRevision - this.revision, 2 * count);
      const stamps = backend.revisionMetadata.of(Array.from({ length }, (_, i) => this.revision + 1 + i));
      this.#stamps = new Map(stamps.map((stamp) => [stamp.revision, stamp]));
    }
    this.#sliceRecords = 0;
    this.isComplete = true;
    store.changesFrom(this.#next.main, this, this.#next.sub);
    if (this.isComplete) {
      assert(this.revision === this.#lastRevision, "an increment ends with its last revision");
      this.#takeJournal();
    }
    this.#writtenBytes += out.position;
    return out.bytes();
  }

  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const out = this.#out;
    const { incrementBytes, sliceBytes } = this.#limits;
    if (main > this.revision && this.#writtenBytes >= incrementBytes) this.#lastRevision = this.revision;
    if (main > this.#lastRevision) return false;
    if (this.#sliceRecords > 0 && out.position + this.#sliceRecords * OVERHEAD_BYTES >= sliceBytes) {
      this.#next = { main, sub };
      this.isComplete = false;
      return false;
    }
    if (main > this.revision) {
      assert(main === this.revision + 1, "a pinned history has every revision");
      this.#takeJournal();
      this.revision = main;
      writeRevision(out, main, this.#stamps.get(main));
      this.timeMs = Math.min(this.#stamps.get(main)?.timeMs || this.#cutMs, this.#cutMs);
    }
    writeRecord(out, sub, isTombstone, bytes.subarray(start, end));
    this.#sliceRecords++;
    return true;
  }

  #takeJournal(): void {
    for (; (this.#journal[this.takenCount]?.revision ?? Number.POSITIVE_INFINITY) <= this.revision; this.takenCount++) {
      const { bytes, timeMs } = this.#journal[this.takenCount]!;
      this.#out.raw(bytes, 0, bytes.length);
      this.timeMs = Math.min(timeMs, this.#cutMs);
    }
  }
}
