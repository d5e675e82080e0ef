/**
 * The first phase of a compaction (compactor.ts): incrementally scans the records up to the compact revision, hashes
 * them if required, and drops those that the compaction does not keep.
 *
 * The scan runs oldest first, in disk order, so that dropped records are adjacent and their space can mostly be freed
 * without rewriting. The key index must not be compacted until this phase ends, because the scan uses the index to
 * decide which records to keep.
 *
 * Invariants:
 * - Every stored block up to the compact revision is read and verified, so a compaction also detects bit rot.
 * - No record is dropped on the word of the cache of kept records (kept-record-cache.ts) alone. Its key is read from its
 *   own bytes, or the key index confirms the cached key.
 */
import { crc32c } from "@quorate/crc32c";
import { quoted } from "@quorate/platform";
import type { MetadataSweep } from "../backend/revision-metadata.ts";
import { type RecordVisitor, StorageCorruptError } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";
import { NeededRecordSearch } from "./corrupt-records.ts";
import type { KvHashing } from "./hash.ts";
import { CACHED_RECORD_BYTES_MIN, KeptRecordCache } from "./kept-record-cache.ts";
import { RecordView } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/**
 * The cost of compaction work, relative to processing one small record. Traversing NODES_PER_RECORD revision nodes in
 * the key index takes as long as one such record, and so does decompressing and hashing BYTES_PER_RECORD bytes, or
 * verifying the blocks of SKIPPED_BYTES_PER_RECORD bytes. These ratios limit the work of one compaction step.
 */
export const NODES_PER_RECORD = 4;
const BYTES_PER_RECORD = 4096;
const SKIPPED_BYTES_PER_RECORD = 16_384;
/** Traversing more of a key's revisions than this takes longer than reading the key from the record. */
const SEARCHED_REVISIONS_MAX = 16;

export class RecordSweep implements RecordVisitor {
  /** The compaction hash in progress. Null if no hash is computed, or if unreadable records had to be skipped. */
  hashing: KvHashing | null;
  /** The corruption error that prevents this compaction from continuing, or null. */
  blockingError: StorageCorruptError | null = null;
  /**
   * The state of a compaction that has hit unreadable records; null otherwise. `search` looks in the key index to find
   * out whether the compaction must keep any of those records.
   */
  #corrupt: { readonly error: StorageCorruptError; readonly search: NeededRecordSearch } | null = null;
  /** The large records that this compaction has kept so far, and those that the previous compaction kept. */
  readonly keptRecords: KeptRecordCache = new KeptRecordCache();
  readonly #keptBefore: KeptRecordCache;
  /** The file that holds the record that the scan visits next; null if the record is not read from a file. */
  #fileId: number | null = null;
  readonly #state: StoreState;
  readonly #revision: number;
  readonly #kept: CompactionFilter;
  readonly #metadataSweep: MetadataSweep;
  readonly #view = new RecordView();
  /**
   * The records to drop once the current step has finished scanning. Each takes three numbers: main revision, sub
   * revision, and 1 for a tombstone.
   */
  readonly #toDelete: number[] = [];
  #nextMain = 0;
  #nextSub = 0;
  #left = 0;
  #isDone = false;

  constructor(state: StoreState, revision: number, hashing: KvHashing | null, keptBefore: KeptRecordCache) {
    this.#keptBefore = keptBefore;
    this.#state = state;
    this.#revision = revision;
    this.#kept = state.index.compactionFilter(revision);
    this.#metadataSweep = state.backend.revisionMetadata.sweep(revision);
    this.hashing = hashing;
  }

  /** Processes about `budget` records, or fewer if they are large. Returns false when the sweep is complete. */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.#corrupt !== null) return this.#skipCorrupt(this.#corrupt.error, this.#corrupt.search, budget);
    if (this.hashing?.prepare(budget)) return true;
    const { backend, counts } = this.#state;
    const kept = this.#kept;
    // `#left` limits the work that this call may do. `walked` counts all index nodes traversed since the compaction
    // began, including in earlier calls. Raise the limit by their cost, so that only the nodes traversed in this call
    // count against it.
    this.#left = budget + kept.walked / NODES_PER_RECORD;
    this.#scan();
    const toDelete = this.#toDelete;
    for (let i = 0; i < toDelete.length; i += 3) backend.drop(toDelete[i]!, toDelete[i + 1]!, toDelete[i + 2] === 1);
    counts.compactedRecords += toDelete.length / 3;
    toDelete.length = 0;
    // If the scan stopped before using up this step's work limit, it has reached the last record or passed the compact
    // revision.
    this.#isDone = this.#hasTime() && this.#corrupt === null && this.blockingError === null;
    if (this.#isDone) this.#metadataSweep.finish();
    return !this.#isDone;
  }

  #scan(): void {
    this.#fileId = null;
    try {
      this.#state.backend.scanRecords(this.#nextMain, this.#nextSub, this);
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      const { records } = error;
      if (records === null) this.blockingError = error;
      else if (records.from.main <= this.#revision) {
        this.#corrupt = { error, search: new NeededRecordSearch(this.#state, records, this.#revision, this.#kept) };
      }
    }
  }

  #skipCorrupt(error: StorageCorruptError, search: NeededRecordSearch, budget: number): true {
    if (search.step(budget * NODES_PER_RECORD)) return true;
    const { backend, log } = this.#state;
    const { range, keyCount, keys } = search;
    if (search.isNeeded) {
      const fields = { "key-count": keyCount, keys: keys.map((key) => quoted(key)).join(" "), error };
      log.warn(
        "a compaction needs corrupt records; overwrite or delete their keys, and compact at a later revision",
        fields,
      );
      this.blockingError = error;
      return true;
    }
    log.warn("a compaction is dropping corrupt records that it does not need", { error });
    backend.dropUnreadable({ path: error.path, records: range });
    this.hashing = null;
    this.#corrupt = null;
    this.#nextMain = range.until.main;
    this.#nextSub = range.until.sub;
    return true;
  }

  /**
   * Handles a record without its bytes, if the previous compaction kept the same stored copy. Called by the record
   * scan. Hot path: see bench/pods.ts.
   */
  skip(main: number, sub: number, _isTombstone: boolean, sizeBytes: number, fileId: number): boolean {
    const cache = this.#keptBefore;
    // Only `visit` can stop the scan, so the last record of a step goes there.
    const isCached = sizeBytes >= CACHED_RECORD_BYTES_MIN && this.#hasTime() && cache.find(main, sub, fileId);
    const isKept = isCached && this.#kept.keeps(cache.slot, main, sub);
    if (isKept) {
      this.#keepLarge(main, sub, sizeBytes, fileId, cache.slot, cache.crc);
    } else if (isCached && this.#hasRevision(cache.slot, main, sub)) {
      // The record is not newer than the previous compact revision, so the hash covers it only if it is kept.
      this.#toDelete.push(main, sub, 0);
    } else {
      this.#fileId = fileId;
      return false;
    }
    this.#advance(main, sub, isKept, 1 + sizeBytes / SKIPPED_BYTES_PER_RECORD);
    return true;
  }

  /** True if (main, sub) is among the key's newest revisions, which proves that its record belongs to that key. */
  #hasRevision(slot: number, main: number, sub: number): boolean {
    const { index } = this.#state;
    let node = index.newest(slot);
    for (let left = SEARCHED_REVISIONS_MAX; left > 0 && node !== NONE; left--, node = index.older(node)) {
      if (index.main(node) === main && index.sub(node) === sub) return true;
    }
    return false;
  }

  /** Hashes one record and decides whether to drop it. Called by the record scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.#revision) return false;
    const fileId = this.#fileId;
    this.#fileId = null;
    const slot = this.#slotOf(main, sub, isTombstone, bytes, start, end);
    const isKeptByIndex = slot !== NONE && this.#kept.keeps(slot, main, sub);
    if (isKeptByIndex && !isTombstone && fileId !== null && end - start >= CACHED_RECORD_BYTES_MIN) {
      this.#keepLarge(main, sub, end - start, fileId, slot, crc32c(bytes, 0, start, end));
    } else {
      this.hashing?.take(main, sub, isTombstone, isKeptByIndex, bytes, start, end);
    }
    const isKept = isKeptByIndex || slot === NONE;
    if (!isKept) this.#toDelete.push(main, sub, isTombstone ? 1 : 0);
    this.#advance(main, sub, isKept, 1 + (end - start) / BYTES_PER_RECORD);
    return this.#hasTime();
  }

  #keepLarge(main: number, sub: number, sizeBytes: number, fileId: number, slot: number, crc: number): void {
    this.hashing?.takeKeptPut(main, sub, sizeBytes, crc);
    this.keptRecords.add(main, sub, fileId, slot, crc);
  }

  #advance(main: number, sub: number, isKept: boolean, cost: number): void {
    this.#metadataSweep.visit(main, isKept);
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    this.#left -= cost;
  }

  #hasTime(): boolean {
    return this.#left > this.#kept.walked / NODES_PER_RECORD;
  }

  /**
   * Returns the slot of the record's key in the key index. Returns NONE for two kinds of record, which the sweep leaves
   * in place:
   * - An empty record, which only marks a revision bump by a snapshot restore. Such records are dropped when the
   *   compaction finishes (RevisionBumps in state.ts).
   * - A record whose key is not in the index. Readers cannot see such a record. It can exist if two things coincide:
   *   the database came from another member's snapshot, in which a compaction had left the record behind, and the index
   *   was loaded from a saved copy instead of being rebuilt from the records.
   */
  #slotOf(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): number {
    if (start === end && !isTombstone) return NONE;
    const view = this.#view;
    view.parse(bytes, start, end, main, sub);
    return this.#state.index.find(view.buffer, view.keyStart, view.keyEnd);
  }
}
