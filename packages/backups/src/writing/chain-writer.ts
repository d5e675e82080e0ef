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
import type { TableChange } from "@quorate/mvcc";
import { assert, type Clock } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { STORED_TABLES, writeRequest, writeRow } from "../format/increment-body.ts";
import type { ChainLink, Increment } from "../format/increment-names.ts";
import { BodyEncoder, type BodyLimits, type JournalEntry } from "./body-encoder.ts";

export interface ChainLimits extends BodyLimits {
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
/** The memory of a journal entry besides its bytes. */
const OVERHEAD_BYTES = 200;

type State = MemberView["state"]["state"];

/** A point in a chain's changes. The count of journal entries covers the changes that create no revision. */
export interface ChainPosition {
  readonly revision: number;
  readonly journalCount: number;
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
  #cutJournalCount = 0;
  #sequence = 0;
  /** The last revision that is cut. It is pinned until the chain breaks. */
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

  /**
   * Breaks the chain if the member has replaced its database. Returns why no further increment can be cut, as a clause,
   * or null while the chain is intact.
   */
  detectBreak(): string | null {
    if (this.#isDatabaseReplaced) this.close("the member has replaced its database");
    return this.#breakReason;
  }

  get hasChanges(): boolean {
    return this.#state.store.revision > this.#revision || this.#journal.length > 0;
  }

  /** The last revision that is cut. */
  get revision(): number {
    return this.#revision;
  }

  get cutPosition(): ChainPosition {
    return { revision: this.#revision, journalCount: this.#cutJournalCount };
  }

  get appliedPosition(): ChainPosition {
    return { revision: this.#state.store.revision, journalCount: this.#cutJournalCount + this.#journal.length };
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
    if (!this.#isDatabaseReplaced) this.#machine.unpin(this.#revision);
  }

  /**
   * Yields the next increment's body in slices, each valid until the next step, and returns its description. Throws if
   * the chain breaks or the database is corrupt. If it is not run to its end, a later call begins the same increment.
   */
  *cut(): Generator<Uint8Array, Omit<Increment, "name">> {
    const afterRevision = this.#revision;
    const body = new BodyEncoder(this.#state, afterRevision, [...this.#journal], this.#limits, this.#clock.wallMs());

    this.#throwAfterBreak();
    while (!body.isComplete) {
      yield body.nextSlice();
      this.#throwAfterBreak();
    }

    const increment = {
      clusterId: this.#state.membership.clusterId.toString(16),
      chain: this.#chain,
      sequence: this.#sequence,
      timeMs: body.timeMs,
      afterRevision,
      revision: body.revision,
    };
    this.#release(body);
    this.#sequence++;
    return increment;
  }

  #throwAfterBreak(): void {
    const reason = this.detectBreak();
    if (reason !== null) throw new Error(reason);
  }

  /** Drops the journal entries that `body` holds, and lets compactions remove its revisions. */
  #release(body: BodyEncoder): void {
    const taken = this.#journal.splice(0, body.takenCount);
    this.#cutJournalCount += taken.length;
    for (const { bytes } of taken) this.#journalBytes -= bytes.length + OVERHEAD_BYTES;

    this.#state.store.pin(body.revision);
    this.#machine.unpin(this.#revision);
    this.#revision = body.revision;
  }

  /** Adds the rows that one request has changed to the journal. */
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

  get #isDatabaseReplaced(): boolean {
    return this.#machine.state !== this.#state;
  }
}
