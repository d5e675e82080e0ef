/**
 * Implements HashKV: a checksum of the history that is equal on all members with the same history, including etcd
 * members. It is computed over the stored bytes, so it detects differences in encoding as well as in contents.
 *
 *     crc32c( "key", then for each included record, ascending: revision key, record )
 *
 *     revisions     1 ───────── C ────────────── R ─────── current
 *     included         kept at R   everything      nothing
 *
 * C is the compact revision and R the requested revision. Up to C, the hash includes only the records that a compaction
 * at R would keep. The hash is therefore the same before, during and after the compaction at C removes its records. A
 * tombstone exactly at C is excluded, because older etcd versions remove it.
 *
 * QUIRK, as in etcd: if a compaction at R would keep no key at all, the records kept by the compaction at C are
 * included. (etcd includes the records still stored, which are the same once that compaction has finished.) This case
 * must be detected before the first record is hashed. {@link KeptSearch} does that: it scans keys until it finds a kept
 * one, and may have to skip millions of deleted keys.
 *
 * During the scan, the key index decides whether each record is kept. Newer writes, and removals up to R, do not change
 * that decision. So the hash can be computed incrementally while the store is in use. Only compactions beyond C must
 * wait, and Store holds them back.
 */
import { crc32c, crc32cShift } from "@quorate/crc32c";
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

/**
 * The range of revisions that a HashKV hash covers, given by the hashed revision (R in this file's header) and the
 * compact revision (C).
 */
interface HashRange {
  /** R: the revision that is hashed. */
  readonly revision: number;
  /** C: the compacted revision. */
  readonly compactRevision: number;
}

/** An incremental HashKV computation: call `step` until it returns false, then read `hash`. */
export class KvHashing implements RecordVisitor, KvHash, ChainWalk {
  readonly revision: number;
  readonly compactRevision: number;
  readonly #state: StoreState;
  /** Finds out, before hashing starts, whether at least one key exists at the hashed revision. Null once it is done. */
  #search: KeptSearch | null;
  #isFiltering = false;
  readonly #view = new RecordView();
  readonly #revisionKey = new Uint8Array(REVISION_KEY_BYTES + 1);
  #hash: number;
  /**
   * How much work the current step may still spend on traversing keys' older revisions, where visiting one key costs 1
   * ({@link ChainWalk}).
   */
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
   * True if this hash may be stored as the compaction hash, for comparison with other members. False if no key exists
   * at the hashed revision. In that case etcd's compaction hash differs from etcd's own HashKV just before the
   * compaction, so a slightly lagging member would appear corrupt.
   */
  get isComparable(): boolean {
    return this.#isFiltering || this.compactRevision < 0;
  }

  /** Hashes about `budget` records. Returns false when the hash is complete. */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.prepare(budget)) return true;
    this.#budget = budget;
    this.#state.backend.scanRecords(this.#nextMain, this.#nextSub, this);
    // If the scan stopped before using up this step's work limit, it has reached the last record or passed the hashed
    // revision.
    if (this.#budget > 0) this.#isDone = true;
    return !this.#isDone;
  }

  /** Hashes one record. Called by the record scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.revision) return false;
    // The previous step may have paused while searching a key's revisions for one record. If a compaction has since
    // removed that record, this step starts at a different record. In that case, discard the saved search position.
    if (main !== this.#nextMain || sub !== this.#nextSub) this.reached = NONE;
    this.left = this.#budget * KEYS_PER_RECORD;
    const counts = this.#counts(main, sub, isTombstone, bytes, start, end);
    const isTaken = this.reached === NONE;
    if (isTaken && counts) this.#add(main, sub, isTombstone, bytes, start, end);
    this.#nextMain = main;
    this.#nextSub = isTaken ? sub + 1 : sub;
    this.#budget = isTaken ? this.left / KEYS_PER_RECORD - hashingCost(end - start) : 0;
    return this.#budget > 0;
  }

  /**
   * Continues checking whether any key exists at the hashed revision, which must be known before hashing starts. Runs
   * for about as long as hashing `budget` records takes. Returns true if the check is not finished.
   */
  prepare(budget: number): boolean {
    if (this.#search === null) return false;
    if (this.#search.step(budget * KEYS_PER_RECORD)) return true;
    this.#isFiltering = this.#search.found || this.#state.bumps.keptAt(this.revision) >= 0;
    this.#search = null;
    return false;
  }

  /**
   * Hashes the next record, for the compaction at the hashed revision, which scans the records itself instead of calling
   * `step`. Before the first record, it must call `prepare` until that returns false. `isKept` says whether the key
   * index keeps the record in that compaction. The hash is valid only if {@link isComparable} is true.
   */
  take(
    main: number,
    sub: number,
    isTombstone: boolean,
    isKept: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const isNeeded = start === end ? this.#state.bumps.keptAt(this.revision) === main : isKept;
    if (main > this.compactRevision || (isNeeded && !isTombstone)) this.#add(main, sub, isTombstone, bytes, start, end);
  }

  /** Like {@link take}, given the size and the CRC-32C of a record that is not empty. */
  takeDigest(main: number, sub: number, isTombstone: boolean, isKept: boolean, sizeBytes: number, crc: number): void {
    if (main <= this.compactRevision && (!isKept || isTombstone)) return;
    this.#addRevisionKey(main, sub, isTombstone);
    this.#hash = (crc32cShift(this.#hash, sizeBytes) ^ crc) >>> 0;
  }

  #add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    this.#addRevisionKey(main, sub, isTombstone);
    this.#hash = crc32c(bytes, this.#hash, start, end);
  }

  #addRevisionKey(main: number, sub: number, isTombstone: boolean): void {
    const length = writeRevisionKey(this.#revisionKey, 0, main, sub, isTombstone);
    this.#hash = crc32c(this.#revisionKey, this.#hash, 0, length);
  }

  /**
   * True if HashKV includes the record. If `reached` is not NONE afterwards, the current step reached its work limit
   * before that was decided.
   */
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

/** Cost model: hashing this many bytes takes as long as the fixed work per record. */
const BYTES_PER_RECORD = 512;

/**
 * Returns the estimated cost of hashing a record of this size, where a small record costs 1. The costs limit how much
 * is hashed in one step.
 */
function hashingCost(sizeBytes: number): number {
  return 1 + Math.floor(sizeBytes / BYTES_PER_RECORD);
}

/** Cost model: hashing one record takes as long as visiting this many index keys. */
const KEYS_PER_RECORD = 8;

/** Incrementally searches for any key that exists at the hashed revision. */
class KeptSearch extends RangeWalk {
  readonly #revision: number;
  found = false;

  constructor(index: KeyIndex, revision: number) {
    super(index);
    this.#revision = revision;
  }

  /** Searches `budget` more keys. Returns false once the result is available in `found`. */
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
 * The hashes of the last ten completed compactions. Members compare only hashes with equal revision and compact
 * revision, because those cover the same records on every member.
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

  /** Returns the hashes in ascending revision order. */
  all(): readonly KvHash[] {
    return this.#hashes;
  }
}

/**
 * The number of compaction hashes kept, the same as in etcd. Ten are more than enough if members compare hashes every
 * minute and compact every five minutes.
 */
const COMPACTION_HASHES_MAX = 10;

const RECORDS = "key";
const EXCLUDED_META_KEYS = ["consistent_index", "term", "storageVersion"];

/**
 * Implements etcd's Hash RPC: a checksum of everything in storage, as etcd computes it over its database file.
 * Operators use it to compare idle members; members compare HashKV with each other.
 *
 *     crc32c( for each table by name: its name, then for each entry by key: key, value )
 *
 * `consistent_index`, `term` and `storageVersion` in the table "meta" are excluded, because they may differ between
 * consistent members. The result is meaningful only if the caller flushes first and writes nothing until it is
 * complete.
 *
 * The hash is computed incrementally: call `step` until it returns false, then read `hash`.
 */
export class TablesHashing implements RecordVisitor {
  readonly #storage: Storage;
  /** All table names in sorted order, including "key" for the records. */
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

  /** Hashes one table, or about `budget` records. Returns false when the hash is complete. */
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

  /** Hashes one record. Called by the record scan. */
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
      // For the table "alarm", hash only the keys. Quorate stores an alarm's origin in the row's value, and other
      // members may not have that value.
      if (table !== "alarm") this.#hash = crc32c(value, this.#hash);
    });
  }
}
