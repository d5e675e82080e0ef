/**
 * HashKV: one number over the history, equal on all members that hold the same history, etcd's members included. It is
 * computed from the stored bytes, so equal numbers mean equal bytes, not just equal answers.
 *
 *     crc32c( "key", then for each record that counts, ascending: history key, record )
 *
 *     revisions     1 ───────── C ────────────── R ─────── current
 *     counts           kept at R   everything      nothing
 *
 * C is the compacted revision and R the requested one. Up to C only those records count that a compaction at R would
 * keep. So the number is the same before, during and after the removal of what a compaction at C gave up. A tombstone
 * exactly at C does not count, because older etcd versions remove it. QUIRK, as etcd: when a compaction at R would keep
 * no key at all, the records count that the compaction at C keeps. (etcd counts those that are still stored, which are the
 * same once that compaction has finished.)
 *
 * While records are scanned, the index says whether each is kept. Newer writes and removals up to R do not change its
 * answer, so a hash can be taken in slices while the store goes on. Only compactions beyond C must wait (Store pins C).
 *
 * Whether a compaction at R would keep anything at all has to be known before the first record: {@link KeptSearch}
 * looks at keys until it finds one that is kept, and may pass millions of deleted ones.
 */
import { crc32c } from "@quorate/crc32c";
import { REVISION_KEY_BYTES, writeRevisionKey } from "../backend/revision-key.ts";
import { type RecordVisitor, type Storage, TABLES, type Table } from "../backend/storage.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import type { ChainWalk } from "../key-index/old-revision-cache.ts";
import { RecordView } from "./key-value.ts";
import { RangeWalk } from "./range-walk.ts";
import type { StoreState } from "./state.ts";

const BUCKET = Buffer.from("key");

export interface KvHash {
  readonly hash: number;
  readonly compactRevision: number;
  readonly revision: number;
}

/** The revisions that a hash covers, by the names in the drawing above. */
interface HashRange {
  /** R: the revision that is hashed. */
  readonly revision: number;
  /** C: the compacted revision. */
  readonly compactRevision: number;
}

/** A hash being taken: call `step` until it returns false, then read `hash`. */
export class KvHashing implements RecordVisitor, KvHash, ChainWalk {
  readonly revision: number;
  readonly compactRevision: number;
  readonly #state: StoreState;
  /** Finds out whether anything is kept; null once that is known. */
  #search: KeptSearch | null;
  #isFiltering = false;
  readonly #view = new RecordView();
  readonly #revisionKey = new Uint8Array(REVISION_KEY_BYTES + 1);
  #hash: number;
  /** Budget for looking back in keys' histories, in keys looked at ({@link ChainWalk}). */
  left = 0;
  reached: number = NONE;
  #nextMain = 0;
  #nextSub = 0;
  #budget = 0;
  #isDone = false;

  constructor(state: StoreState, range: HashRange) {
    this.#state = state;
    this.revision = range.revision;
    this.compactRevision = range.compactRevision;
    this.#search = range.compactRevision >= 0 ? new KeptSearch(state.index, range.revision) : null;
    this.#hash = crc32c(BUCKET);
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  get hash(): number {
    return this.#hash;
  }

  /**
   * Whether the hash may be kept as that of the compaction at R. If no key is left at R, etcd's compaction arrives at another
   * number than its HashKV just before, so that a member which is a little behind looks corrupt.
   */
  get isComparable(): boolean {
    return this.#isFiltering || this.compactRevision < 0;
  }

  /** Hashes about `budget` records; false when all are hashed. */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.prepare(budget)) return true;
    this.#budget = budget;
    this.#state.backend.scanRecords(this.#nextMain, this.#nextSub, this);
    // If budget is left, the scan has come to the last record or past R.
    if (this.#budget > 0) this.#isDone = true;
    return !this.#isDone;
  }

  /** Called by the scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.revision) return false;
    // If the last scan ran out of budget within a record, that record comes first again, unless a compaction has
    // removed it.
    if (main !== this.#nextMain || sub !== this.#nextSub) this.reached = NONE;
    this.left = this.#budget * KEYS_PER_RECORD;
    const isTaken = this.#take(main, sub, isTombstone, bytes, start, end);
    this.#nextMain = main;
    this.#nextSub = isTaken ? sub + 1 : sub;
    this.#budget = isTaken ? this.left / KEYS_PER_RECORD - hashingCost(end - start) : 0;
    return this.#budget > 0;
  }

  /**
   * Finds out what must be known before the first record, for about as long as `budget` records take. True if there is
   * more to do.
   */
  prepare(budget: number): boolean {
    if (this.#search === null) return false;
    if (this.#search.step(budget * KEYS_PER_RECORD)) return true;
    this.#isFiltering = this.#search.found || this.#state.bumps.keptAt(this.revision) >= 0;
    this.#search = null;
    return false;
  }

  /**
   * Hashes the next record, up to R, for a caller that scans by itself instead of calling `step`, and has called
   * `prepare` until it returned false. Returns the cost of looking back in the key's history, in records.
   */
  take(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): number {
    this.left = Number.MAX_SAFE_INTEGER;
    this.#take(main, sub, isTombstone, bytes, start, end);
    return (Number.MAX_SAFE_INTEGER - this.left) / KEYS_PER_RECORD;
  }

  /** False if the budget ran out before it was known whether the record counts. */
  #take(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const counts = this.#counts(main, sub, isTombstone, bytes, start, end);
    if (this.reached !== NONE) return false;
    if (!counts) return true;
    const length = writeRevisionKey(this.#revisionKey, 0, main, sub, isTombstone);
    this.#hash = crc32c(this.#revisionKey, this.#hash, 0, length);
    this.#hash = crc32c(bytes, this.#hash, start, end);
    return true;
  }

  #counts(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.compactRevision) return true;
    if (isTombstone) return false;
    if (start === end) return this.#state.bumps.keptAt(this.revision) === main;
    const { index } = this.#state;
    const view = this.#view;
    view.parse(bytes, start, end, main, sub);
    const slot = index.find(view.buffer, view.keyStart, view.keyEnd);
    if (slot === NONE) return !this.#isFiltering;
    const kept = index.visibleAt(slot, this.#isFiltering ? this.revision : this.compactRevision, this);
    return kept !== NONE && index.main(kept) === main && index.sub(kept) === sub;
  }
}

/** Hashing this many bytes takes as long as everything else that is done for a record. */
const BYTES_PER_RECORD = 512;

/** The cost of hashing a record, in records of ordinary size. */
function hashingCost(sizeBytes: number): number {
  return 1 + Math.floor(sizeBytes / BYTES_PER_RECORD);
}

/** So many keys of the index are looked at in the time in which one record is hashed. */
const KEYS_PER_RECORD = 8;

/** Looks for a key that exists at R. */
class KeptSearch extends RangeWalk {
  readonly #revision: number;
  found = false;

  constructor(index: KeyIndex, revision: number) {
    super(index);
    this.#revision = revision;
  }

  /** Looks at `budget` keys; false when the answer is in `found`. */
  step(budget: number): boolean {
    this.allow(budget);
    return this.walk();
  }

  override visit(slot: number): boolean {
    const { index } = this;
    if (this.left <= 0) return this.pause(slot);
    this.left--;
    const node = index.visibleAt(slot, this.#revision, this);
    if (this.reached !== NONE) return this.pause(slot);
    this.found = node !== NONE;
    return !this.found;
  }
}

/**
 * The hashes of the newest ten completed compactions. Members compare these with each other, and only those with equal
 * revision and compacted revision: such hashes cover the same records on all members.
 */
export class CompactionHashes {
  #hashes: KvHash[] = [];

  add(hash: KvHash): void {
    this.#hashes.push({ hash: hash.hash, compactRevision: hash.compactRevision, revision: hash.revision });
    this.#hashes.sort((a, b) => a.revision - b.revision);
    if (this.#hashes.length > COMPACTION_HASHES_MAX) this.#hashes.shift();
  }

  at(revision: number): KvHash | undefined {
    return this.#hashes.find((hash) => hash.revision === revision);
  }

  /** Ascending by revision. */
  all(): readonly KvHash[] {
    return this.#hashes;
  }
}

/**
 * As many as etcd keeps. With one comparison a minute and one compaction in five, ten are far more than are asked for.
 */
const COMPACTION_HASHES_MAX = 10;

const RECORDS = "key";
const EXCLUDED_META_KEYS = ["consistent_index", "term", "storageVersion"];

/**
 * Hash: one number over everything in storage, as etcd computes it over its file. It is for people who compare members
 * at rest; members compare HashKV with each other.
 *
 *     crc32c( for each table by name: its name, then for each entry by key: key, value )
 *
 * `consistent_index`, `term` and `storageVersion` of the table "meta" are left out: they may differ between equal
 * members. Records are hashed in slices. The number only means something if the caller flushes first and writes nothing
 * until it is complete.
 *
 * A hash being taken: call `step` until it returns false, then read `hash`.
 */
export class TablesHashing implements RecordVisitor {
  readonly #storage: Storage;
  /** All tables in the order of their names; the records are one of them. */
  readonly #names: readonly (Table | typeof RECORDS)[] = [...TABLES, RECORDS as typeof RECORDS].sort();
  readonly #revisionKey = new Uint8Array(REVISION_KEY_BYTES + 1);
  #at = 0;
  #hash = 0;
  #nextMain = 0;
  #nextSub = 0;
  #budget = 0;
  #isAmongRecords = false;

  constructor(storage: Storage) {
    this.#storage = storage;
  }

  get hash(): number {
    return this.#hash;
  }

  /** Hashes one table, or about `budget` records; false when all are hashed. */
  step(budget: number): boolean {
    const name = this.#names[this.#at];
    if (name === undefined) return false;
    if (!this.#isAmongRecords) this.#hash = crc32c(Buffer.from(name), this.#hash);
    if (name === RECORDS) {
      this.#isAmongRecords = true;
      this.#budget = budget;
      this.#storage.scanRecords(this.#nextMain, this.#nextSub, this);
      if (this.#budget <= 0) return true;
      this.#isAmongRecords = false;
    } else {
      this.#takeTable(name);
    }
    this.#at++;
    return this.#at < this.#names.length;
  }

  /** Called by the scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const length = writeRevisionKey(this.#revisionKey, 0, main, sub, isTombstone);
    this.#hash = crc32c(this.#revisionKey, this.#hash, 0, length);
    this.#hash = crc32c(bytes, this.#hash, start, end);
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    this.#budget -= hashingCost(end - start);
    return this.#budget > 0;
  }

  #takeTable(table: Table): void {
    this.#storage.scan(table, (key, value) => {
      if (table === "meta" && EXCLUDED_META_KEYS.includes(Buffer.from(key).toString())) return;
      this.#hash = crc32c(key, this.#hash);
      // An alarm's value is Quorate's note of who raised it, which other members of the cluster may lack.
      if (table !== "alarm") this.#hash = crc32c(value, this.#hash);
    });
  }
}
