/**
 * Implements compaction. Reads of old revisions are rejected immediately, and their records are removed in the
 * background.
 *
 *     accept(c) ──▶ compactRevision = c, "scheduledCompactRev" written ──▶ queue
 *     step ──▶ scan the records up to c, oldest first: hash all, drop those that c does not keep
 *          ──▶ scan the index, key by key: remove the same revisions ──▶ "finishedCompactRev" written
 *
 * For each key, a compaction at c keeps the newest change up to c and all later changes. A tombstone before c is
 * removed. A tombstone at c is kept, so that a watch from c sees the deletion.
 *
 * Invariants:
 * - The effect of `accept` is part of the Raft entry that requested the compaction, and is durable with it. A
 *   compaction interrupted by a crash restarts when the store is opened. The store's revision is then at least the
 *   scheduled revision, even if the newest records were removed.
 * - Compactions run one at a time, in order. None starts while a read in progress has pinned (reserved) an older
 *   revision.
 * - At most one compaction waits behind the current one. A newer compaction takes the place of the waiting one, because
 *   it removes everything that the older one would. The current compaction is never replaced unless it is stuck, so it
 *   finishes however many more arrive.
 * - A compaction hash is computed only if the previous compaction had finished and this one runs without a restart.
 *   Otherwise the hash would cover fewer records than on other members, and identical members would appear to differ.
 * - A compaction that must keep an unreadable record stops there and drops no later records. If it continued, it might
 *   drop the tombstone of a put that remains. The next compaction replaces it and starts from the beginning.
 *
 * A step never changes readable data. Steps are not part of any Raft entry. Each step marks its own changes as ready to
 * flush, by reporting the current applied index to the backend again. Steps must therefore run between entries.
 */
import { assert, quoted } from "@quorate/platform";
import { REVISION_KEY_BYTES, type Revision, readRevisionKey, writeRevisionKey } from "../backend/revision-key.ts";
import type { MetadataSweep } from "../backend/revision-metadata.ts";
import { type RecordVisitor, type Storage, StorageCorruptError } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";
import { NeededRecordSearch } from "./corrupt-records.ts";
import { type CompactionHashes, KvHashing } from "./hash.ts";
import { RecordView } from "./key-value.ts";
import { CompactedError, FutureRevisionError } from "./requests.ts";
import { NEVER_COMPACTED, type StoreState } from "./state.ts";

const SCHEDULED = Buffer.from("scheduledCompactRev");
const FINISHED = Buffer.from("finishedCompactRev");

/**
 * A listener for the end of compaction. It is notified once, when all compactions that were queued at the time of its
 * registration have finished, or a newer compaction that took their place.
 */
export interface CompactionWaiter {
  compacted(): void;
}

export class Compactor {
  readonly #state: StoreState;
  readonly #hashes: CompactionHashes;
  readonly #jobs: Job[] = [];
  /** The revisions of the last accepted and the last finished compaction; NEVER_COMPACTED if there was none. */
  #scheduled: number = NEVER_COMPACTED;
  #finished: number = NEVER_COMPACTED;
  /** The revisions that reads in progress have pinned (protected from compaction), each with its reference count. */
  readonly #pins = new Map<number, number>();

  constructor(state: StoreState, hashes: CompactionHashes) {
    this.#state = state;
    this.#hashes = hashes;
  }

  /** Loads the compact revision from storage, and requeues an unfinished compaction. */
  restore(): void {
    const { scheduled, finished } = storedCompactions(this.#state.backend.storage);
    this.#scheduled = scheduled;
    this.#finished = finished;
    this.#state.compactRevision = Math.max(this.#finished, this.#scheduled);
    if (this.#scheduled <= this.#finished) return;
    this.#state.log.info("resume scheduled compaction", { "scheduled-compact-revision": this.#scheduled });
    this.#jobs.push(new Job(this.#scheduled, null));
  }

  /** The revision of the last finished compaction; NEVER_COMPACTED if there was none. */
  get finishedRevision(): number {
    return this.#finished;
  }

  /** The number of unfinished compactions: at most 2, because waiting compactions are merged. */
  get jobCount(): number {
    return this.#jobs.length;
  }

  /** Throws {@link CompactedError} or {@link FutureRevisionError} if the store cannot be compacted at `revision`. */
  check(revision: number): void {
    const state = this.#state;
    if (revision <= state.compactRevision) throw new CompactedError(revision, state.compactRevision);
    if (revision > state.revision) throw new FutureRevisionError(revision, state.revision);
  }

  /** Schedules the compaction at a revision that has passed {@link check}. */
  accept(revision: number): void {
    const state = this.#state;
    const isPreviousFinished = this.#scheduled === this.#finished;
    const previous = state.compactRevision;
    state.compactRevision = revision;
    this.#scheduled = revision;
    state.backend.put("meta", SCHEDULED, encodeRevision(revision));
    const replaced = this.#jobs.length > 1 ? this.#jobs.pop() : undefined;
    this.#jobs.push(new Job(revision, isPreviousFinished ? previous : null, replaced?.waiters));
    if (this.isStuck) this.#joinJobs();
  }

  /**
   * True if the pending compaction is stuck, because it would have to keep records that are unreadable. A stuck
   * compaction has not changed the key index, and no compaction work runs until the next compaction is accepted.
   */
  get isStuck(): boolean {
    return this.#jobs[0]?.isStuck === true;
  }

  /** Replaces all queued compactions with a single compaction at the newest compact revision. */
  #joinJobs(): void {
    const waiters = this.#jobs.splice(0).flatMap((job) => job.waiters);
    this.#jobs.push(new Job(this.#state.compactRevision, null, waiters));
  }

  /** Calls the waiter when all currently queued compactions have finished, or immediately if there are none. */
  whenDone(waiter: CompactionWaiter): void {
    const last = this.#jobs.at(-1);
    if (last === undefined) waiter.compacted();
    else last.waiters.push(waiter);
  }

  /** The total number of pins that readers hold to protect revisions from compaction. */
  get pinCount(): number {
    let count = 0;
    for (const each of this.#pins.values()) count += each;
    return count;
  }

  /** Prevents compaction of the data visible at `revision` until a matching `unpin`. Pins are reference-counted. */
  pin(revision: number): void {
    this.#pins.set(revision, (this.#pins.get(revision) ?? 0) + 1);
  }

  /**
   * True if the data visible at `revision` is protected from compaction, because a reader has pinned that revision or
   * an older one.
   */
  isPinned(revision: number): boolean {
    for (const pinned of this.#pins.keys()) if (pinned <= revision) return true;
    return false;
  }

  unpin(revision: number): void {
    const count = this.#pins.get(revision) ?? 0;
    if (count > 1) this.#pins.set(revision, count - 1);
    else this.#pins.delete(revision);
  }

  /**
   * True if the next queued compaction must wait, because a reader has pinned a revision that the compaction would
   * remove. A compaction that has started never waits, because readers can then pin only newer revisions.
   */
  get isBlockedByPin(): boolean {
    const job = this.#jobs[0];
    if (job === undefined) return false;
    for (const pinned of this.#pins.keys()) if (pinned < job.revision) return true;
    return false;
  }

  /**
   * Continues compacting, for about as long as processing `budget` records takes. Returns true if more work can be done
   * now. Returns false if no compaction is queued, or if a reader's pinned revision blocks the next compaction, in
   * which case the caller retries after an unpin. Throws StorageCorruptError once when a compaction gets stuck on
   * unreadable records.
   */
  step(budget: number): boolean {
    const job = this.#jobs[0];
    if (job === undefined || job.isStuck || this.isBlockedByPin) return false;
    const { index, backend, counts } = this.#state;
    job.sweep ??= this.#sweepOf(job);
    if (job.cursor === 0) counts.recordSlices++;
    if (!job.sweep.step(budget)) {
      counts.indexSlices++;
      job.cursor = index.compactSlice(job.revision, job.cursor, budget * NODES_PER_RECORD);
    }
    if (job.cursor === -1) this.#finish(job);
    backend.applied(backend.appliedIndex, backend.appliedTerm);
    if (job.sweep.blockingError !== null) {
      job.isStuck = true;
      if (this.#jobs.length === 1) throw job.sweep.blockingError;
      this.#joinJobs();
    }
    if (job.cursor === -1) for (const waiter of job.waiters) waiter.compacted();
    return this.#jobs.length > 0 && !this.isBlockedByPin;
  }

  #sweepOf({ revision, previous }: Job): RecordSweep {
    const state = this.#state;
    if (previous === null) return new RecordSweep(state, revision, null);
    const hashing = new KvHashing(state, { revision, compactRevision: previous });
    return new RecordSweep(state, revision, hashing);
  }

  #finish(job: Job): void {
    this.#jobs.shift();
    this.#finished = job.revision;
    const { bumps, backend } = this.#state;
    bumps.compact(job.revision, (main) => backend.drop(main, 0, false));
    backend.put("meta", FINISHED, encodeRevision(job.revision));
    const { hashing } = job.sweep!;
    if (hashing?.isComparable === true) this.#hashes.add(hashing);
  }
}

/**
 * Returns the revisions of the last scheduled and the last finished compaction from storage; NEVER_COMPACTED if absent.
 */
export function storedCompactions(storage: Pick<Storage, "get">): { scheduled: number; finished: number } {
  const scheduled = storage.get("meta", SCHEDULED);
  const finished = storage.get("meta", FINISHED);
  return {
    scheduled: scheduled === undefined ? NEVER_COMPACTED : decodeRevision(scheduled),
    finished: finished === undefined ? NEVER_COMPACTED : decodeRevision(finished),
  };
}

class Job {
  readonly revision: number;
  /**
   * The revision of the previous compaction, which the compaction hash needs. Null if this compaction must not compute
   * a hash, for example because the previous compaction had not finished.
   */
  readonly previous: number | null;
  readonly waiters: CompactionWaiter[];
  sweep: RecordSweep | null = null;
  /** The position at which compaction of the key index resumes: 0 before it starts, -1 once it is complete. */
  cursor = 0;
  isStuck = false;

  constructor(revision: number, previous: number | null, waiters: CompactionWaiter[] = []) {
    this.revision = revision;
    this.previous = previous;
    this.waiters = waiters;
  }
}

/** Encodes a compact revision for the table "meta" as etcd does: as the revision key of (revision, 0). */
function encodeRevision(revision: number): Uint8Array {
  const bytes = new Uint8Array(REVISION_KEY_BYTES);
  writeRevisionKey(bytes, 0, revision, 0, false);
  return bytes;
}

function decodeRevision(bytes: Uint8Array): number {
  assert(bytes.length === REVISION_KEY_BYTES, "a stored compact revision has 17 bytes");
  const revision: Revision = { main: 0, sub: 0, isTombstone: false };
  readRevisionKey(bytes, 0, bytes.length, revision);
  assert(Number.isSafeInteger(revision.main), "a stored compact revision is below 2^53");
  return revision.main;
}

/**
 * The cost of compaction work, relative to processing one small record. Traversing NODES_PER_RECORD revision nodes in
 * the key index takes as long as one such record, and so does processing BYTES_PER_RECORD bytes. These ratios are used
 * to limit the work of one compaction step.
 */
const NODES_PER_RECORD = 4;
const BYTES_PER_RECORD = 4096;

/**
 * The first phase of a compaction: incrementally scans the records up to the compact revision, hashes them if required,
 * and drops those that the compaction does not keep.
 *
 * The scan runs oldest first, in disk order, so that dropped records are adjacent and their space can mostly be freed
 * without rewriting. The key index must not be compacted until this phase ends, because the scan uses the index to
 * decide which records to keep.
 */
class RecordSweep implements RecordVisitor {
  /** The compaction hash in progress. Null if no hash is computed, or if unreadable records had to be skipped. */
  hashing: KvHashing | null;
  /** The corruption error that prevents this compaction from continuing, or null. */
  blockingError: StorageCorruptError | null = null;
  /**
   * The state of a compaction that has hit unreadable records; null otherwise. `search` looks in the key index to find
   * out whether the compaction must keep any of those records.
   */
  #corrupt: { readonly error: StorageCorruptError; readonly search: NeededRecordSearch } | null = null;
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
    if (this.hashing !== null) this.#left -= this.hashing.take(main, sub, isTombstone, bytes, start, end);
    const isKept = this.#keeps(main, sub, isTombstone, bytes, start, end);
    if (!isKept) this.#toDelete.push(main, sub, isTombstone ? 1 : 0);
    this.#metadataSweep.visit(main, isKept);
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    this.#left -= 1 + (end - start) / BYTES_PER_RECORD;
    return this.#hasTime();
  }

  #hasTime(): boolean {
    return this.#left > this.#kept.walked / NODES_PER_RECORD;
  }

  #keeps(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    // An empty record only marks a revision bump by a snapshot restore. Such records are dropped when the compaction
    // finishes (RevisionBumps in state.ts).
    if (start === end && !isTombstone) return true;
    const view = this.#view;
    view.parse(bytes, start, end, main, sub);
    const slot = this.#state.index.find(view.buffer, view.keyStart, view.keyEnd);
    // Skip a record whose key is not in the index. Readers cannot see such a record. It can exist if two things
    // coincide: the database came from another member's snapshot, in which a compaction had left the record behind, and
    // the index was loaded from a saved copy instead of being rebuilt from the records.
    if (slot === NONE) return true;
    return this.#kept.keeps(slot, main, sub);
  }
}
