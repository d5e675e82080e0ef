/**
 * The first phase of a compaction (compactor.ts): incrementally scans the records up to the compact revision, hashes
 * them if required, and drops those that the compaction does not keep.
 *
 * The scan runs oldest first, in disk order, so that dropped records are adjacent and their space can mostly be freed
 * without rewriting. The key index must not be compacted until this phase ends, because the scan uses the index to
 * decide which records to keep.
 *
 * A sweep that needs more than one step leaves the reading and hashing of records to storage's thread, and gets only
 * their digests (digest-stream.ts). It looks their revisions up in lists made from the key index (compaction-plan.ts).
 * From the first record that this cannot decide, such as an unflushed or corrupt one, it reads the records itself.
 *
 * Invariants:
 * - Every stored block up to the compact revision is read and verified, so a compaction also detects bit rot. A file's
 *   compression dictionary is verified only when it is loaded.
 * - Both ways keep, drop and hash the same records, in the same order.
 */
import { assert, NO_BYTES, quoted } from "@quorate/platform";
import type { MetadataSweep } from "../backend/revision-metadata.ts";
import { type RecordVisitor, StorageCorruptError } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";
import { CompactionPlan } from "./compaction-plan.ts";
import { NeededRecordSearch } from "./corrupt-records.ts";
import { DigestStream } from "./digest-stream.ts";
import type { KvHashing } from "./hash.ts";
import { RecordView } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/**
 * The cost of compaction work, relative to processing one small record. Traversing NODES_PER_RECORD revision nodes in
 * the key index takes as long as one such record, and so does reading and hashing BYTES_PER_RECORD bytes. These ratios
 * limit the work of one compaction step.
 */
export const NODES_PER_RECORD = 4;
const BYTES_PER_RECORD = 4096;

/** What a sweep needs while storage's thread reads the records. */
interface Offloading {
  readonly digests: DigestStream;
  readonly plan: CompactionPlan;
}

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
  #offloading: Offloading | null = null;
  #isFirstScan = true;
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

  constructor(state: StoreState, revision: number, hashing: KvHashing | null) {
    this.#state = state;
    this.#revision = revision;
    this.#kept = state.index.compactionFilter(revision);
    this.#metadataSweep = state.backend.revisionMetadata.sweep(revision);
    this.hashing = hashing;
  }

  /** True if the next step would do nothing, because it needs digests that storage has not yet delivered. */
  get isWaiting(): boolean {
    return this.#offloading?.plan.isDone === true && this.#offloading.digests.isWaiting;
  }

  /**
   * Processes about `budget` records, or fewer if they are large. Returns false when the sweep is complete. Storage's
   * thread is used only if `mayWait` is true.
   */
  step(budget: number, mayWait: boolean): boolean {
    if (this.#isDone) return false;
    if (this.#corrupt !== null) return this.#skipCorrupt(this.#corrupt.error, this.#corrupt.search, budget);
    if (this.hashing?.prepare(budget)) return true;
    if (this.#offloading?.plan.isDone === false) {
      this.#offloading.plan.step(budget * NODES_PER_RECORD);
      return true;
    }
    const { backend, counts } = this.#state;
    const kept = this.#kept;
    // `#left` limits the work that this call may do. `walked` counts all index nodes traversed since the compaction
    // began, including in earlier calls. Raise the limit by their cost, so that only the nodes traversed in this call
    // count against it.
    this.#left = budget + kept.walked / NODES_PER_RECORD;
    if (this.#offloading !== null) this.#takeDigests(this.#offloading);
    const isScanning = this.#offloading === null && this.#hasTime();
    if (isScanning) this.#scan();
    const toDelete = this.#toDelete;
    for (let i = 0; i < toDelete.length; i += 3) backend.drop(toDelete[i]!, toDelete[i + 1]!, toDelete[i + 2] === 1);
    counts.compactedRecords += toDelete.length / 3;
    toDelete.length = 0;
    // If the scan stopped before using up this step's work limit, it has reached the last record or passed the compact
    // revision.
    const isIntact = this.#corrupt === null && this.blockingError === null;
    this.#isDone = isScanning && isIntact && this.#hasTime();
    if (this.#isDone) this.#metadataSweep.finish();
    else if (this.#isFirstScan && isIntact && mayWait) this.#startOffloading();
    this.#isFirstScan = false;
    return !this.#isDone;
  }

  #startOffloading(): void {
    const { backend, index } = this.#state;
    if (backend.storage.digestRecords === undefined || !CompactionPlan.isAffordable(index)) return;
    const from = { main: this.#nextMain, sub: this.#nextSub };
    const digests = new DigestStream(backend, { from, lastMain: this.#revision, needsCrcs: this.hashing !== null });
    this.#offloading = { digests, plan: new CompactionPlan(index, this.#revision, this.#kept) };
  }

  /** Decides about the records whose digests have arrived. Hot path: see bench/pods.ts. */
  #takeDigests({ digests, plan }: Offloading): void {
    while (digests.next()) {
      const { main, sub, isTombstone, sizeBytes } = digests;
      if (sizeBytes === 0 && !isTombstone) {
        if (!this.visit(main, sub, false, NO_BYTES, 0, 0)) return;
        continue;
      }
      const isKept = plan.kept.has(main, sub, isTombstone);
      // What happens to a record that the index lacks depends on its key (see #slotOf).
      if (!isKept && !plan.dropped.has(main, sub, isTombstone)) {
        digests.close();
        break;
      }
      this.hashing?.takeDigest(main, sub, isTombstone, isKept, sizeBytes, digests.crc);
      if (!this.#pass(main, sub, isTombstone, isKept, 1)) return;
    }
    if (!digests.isWaiting) this.#offloading = null;
  }

  #scan(): void {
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

  /** Hashes one record and decides whether to drop it. Called by the record scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.#revision) return false;
    const slot = this.#slotOf(main, sub, isTombstone, bytes, start, end);
    const isKeptByIndex = slot !== NONE && this.#kept.keeps(slot, main, sub);
    this.hashing?.take(main, sub, isTombstone, isKeptByIndex, bytes, start, end);
    const isKept = isKeptByIndex || slot === NONE;
    return this.#pass(main, sub, isTombstone, isKept, 1 + (end - start) / BYTES_PER_RECORD);
  }

  /** Keeps or drops a record, and moves past it. Returns false if the step has reached its work limit. */
  #pass(main: number, sub: number, isTombstone: boolean, isKept: boolean, cost: number): boolean {
    assert(isKept || main <= this.#revision, "no record after the compact revision is dropped");
    if (!isKept) this.#toDelete.push(main, sub, isTombstone ? 1 : 0);
    this.#metadataSweep.visit(main, isKept);
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    this.#left -= cost;
    return this.#hasTime();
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
