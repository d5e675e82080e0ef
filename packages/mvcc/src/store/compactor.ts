/**
 * Compaction: readers are refused old revisions at once, and the records of those are removed in the background.
 *
 *     accept(c) ──▶ compactRevision = c, "scheduledCompactRev" written ──▶ queue
 *     step ──▶ go through the records up to c, oldest first: hash all, drop what c gives up
 *          ──▶ go through the index, key by key: forget the same ──▶ "finishedCompactRev" written
 *
 * A compaction at c keeps, of each key, the newest change up to c and all later ones. A tombstone before c goes; one at
 * c itself stays, so that a watch from c on sees the deletion.
 *
 * Invariants:
 *  - the effect of `accept` belongs to the entry that asked for the compaction and is durable with it. A compaction
 *    that a crash interrupts is repeated from the start when the store is opened: the revision is at least the
 *    scheduled one then, even if the newest records are gone;
 *  - jobs run one at a time, in order, and none starts while a reader has pinned an older revision;
 *  - a compaction hash is taken only if the previous compaction was finished and this one runs from start to end
 *    without a restart. Otherwise it would cover fewer records than on other members, and equal members would look
 *    different;
 *  - a compaction that keeps a record which cannot be read is stuck, and drops nothing behind it: otherwise it could drop the
 *    tombstone of a put that stays. The next compaction takes its place, and begins from the start.
 *
 * A step changes nothing that a reader may ask for. Steps belong to no entry: each seals its work by telling the
 * backend the applied index again, so they must come between entries.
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

/** Told once that every compaction which was queued when it asked has been carried out. */
export interface CompactionWaiter {
  compacted(): void;
}

export class Compactor {
  readonly #state: StoreState;
  readonly #hashes: CompactionHashes;
  readonly #jobs: Job[] = [];
  /** Revision of the compaction accepted last, and of the one finished last. NEVER_COMPACTED if there was none. */
  #scheduled: number = NEVER_COMPACTED;
  #finished: number = NEVER_COMPACTED;
  /** Number of pins for each pinned revision. */
  readonly #pins = new Map<number, number>();

  constructor(state: StoreState, hashes: CompactionHashes) {
    this.#state = state;
    this.#hashes = hashes;
  }

  /** Reads the compacted revision from storage; queues an unfinished compaction again. */
  restore(): void {
    const { scheduled, finished } = storedCompactions(this.#state.backend.storage);
    this.#scheduled = scheduled;
    this.#finished = finished;
    this.#state.compactRevision = Math.max(this.#finished, this.#scheduled);
    if (this.#scheduled <= this.#finished) return;
    this.#state.log.info("resume scheduled compaction", { "scheduled-compact-revision": this.#scheduled });
    this.#jobs.push(new Job(this.#scheduled, null));
  }

  /** Revision of the compaction that was finished last; NEVER_COMPACTED if there was none. */
  get finishedRevision(): number {
    return this.#finished;
  }

  /** Jobs not carried out yet. */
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
    this.#jobs.push(new Job(revision, isPreviousFinished ? previous : null));
    if (this.isStuck) this.#joinJobs();
  }

  /** The only job needs records that cannot be read, and has not changed the index. Nothing is done until the next is accepted. */
  get isStuck(): boolean {
    return this.#jobs[0]?.isStuck === true;
  }

  /** Puts one job at the newest revision in the place of all. */
  #joinJobs(): void {
    const job = new Job(this.#state.compactRevision, null);
    for (const { waiters } of this.#jobs.splice(0, Infinity, job)) job.waiters.push(...waiters);
  }

  /** Calls the waiter when all jobs queued now are carried out: at once if there are none. */
  whenDone(waiter: CompactionWaiter): void {
    const last = this.#jobs.at(-1);
    if (last === undefined) waiter.compacted();
    else last.waiters.push(waiter);
  }

  /** Number of pins. */
  get pinCount(): number {
    let count = 0;
    for (const each of this.#pins.values()) count += each;
    return count;
  }

  /** Keeps everything that a reader at `revision` may need, until `unpin` has been called as often as this. */
  pin(revision: number): void {
    this.#pins.set(revision, (this.#pins.get(revision) ?? 0) + 1);
  }

  /** Whether a pin keeps what can be read at `revision`: a pin at that revision or at an older one. */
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
   * Whether the next job has to wait for a reader. A job that has started never has to: pins made since are at newer
   * revisions.
   */
  get isBlockedByPin(): boolean {
    const job = this.#jobs[0];
    if (job === undefined) return false;
    for (const pinned of this.#pins.keys()) if (pinned < job.revision) return true;
    return false;
  }

  /**
   * Works for about as long as `budget` records take. True if there is more to do now; false if the queue is empty or a
   * pin holds it back, in which case the caller tries again after an unpin. Throws StorageDamagedError once when it gets stuck.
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
 * Revisions of the compactions last scheduled and last finished, as storage has them; NEVER_COMPACTED if it has none.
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
  /** The compacted revision before, if its compaction was finished, so that a hash can be taken; else null. */
  readonly previous: number | null;
  readonly waiters: CompactionWaiter[] = [];
  sweep: RecordSweep | null = null;
  /** Position in the index; 0 before the first slice, -1 after the last. */
  cursor = 0;
  isStuck = false;

  constructor(revision: number, previous: number | null) {
    this.revision = revision;
    this.previous = previous;
  }
}

/** A compacted revision is stored in the table "meta" as the history key of its first change, as in etcd. */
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

/** A small record takes as long as this many nodes of the index, or as this many bytes. */
const NODES_PER_RECORD = 4;
const BYTES_PER_RECORD = 4096;

/**
 * The first half of a compaction: goes through the records up to its revision in slices, hashes them if a hash is to be
 * taken, and drops those that the compaction does not keep.
 *
 * It goes oldest first, as records lie on disk: records that are dropped together lay together, so most of their pages
 * become free instead of being written again with a record less. The index says what to keep, so the index may forget
 * nothing before this ends.
 */
class RecordSweep implements RecordVisitor {
  /** Null if no hash is taken, or records had to be left out of it. */
  hashing: KvHashing | null;
  /** Why the sweep cannot go on; null while it can. */
  blockingError: StorageCorruptError | null = null;
  /** The scan has come to records that cannot be read, and waits for the search. */
  #corrupt: { readonly error: StorageCorruptError; readonly search: NeededRecordSearch } | null = null;
  readonly #state: StoreState;
  readonly #revision: number;
  readonly #kept: CompactionFilter;
  readonly #metadataSweep: MetadataSweep;
  readonly #view = new RecordView();
  /** The records to drop after this slice's scan: main, sub, and 1 for a tombstone, one after the other. */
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

  /** Goes through about `budget` records, or fewer large ones; false when there are no more. */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.#corrupt !== null) return this.#skipCorrupt(this.#corrupt.error, this.#corrupt.search, budget);
    if (this.hashing?.prepare(budget)) return true;
    const { backend, counts } = this.#state;
    const kept = this.#kept;
    // `walked` counts from the beginning of the sweep, and only the nodes of this slice are to count.
    this.#left = budget + kept.walked / NODES_PER_RECORD;
    this.#scan();
    const toDelete = this.#toDelete;
    for (let i = 0; i < toDelete.length; i += 3) backend.drop(toDelete[i]!, toDelete[i + 1]!, toDelete[i + 2] === 1);
    counts.compactedRecords += toDelete.length / 3;
    toDelete.length = 0;
    // If there is time left, the scan has come to the last record or past the revision.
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

  /** Called by the scan. */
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
    // An empty record only raises the revision; the compaction drops those at its end (state.ts).
    if (start === end && !isTombstone) return true;
    const view = this.#view;
    view.parse(bytes, start, end, main, sub);
    const slot = this.#state.index.find(view.buffer, view.keyStart, view.keyEnd);
    // A record that a compaction elsewhere left behind, in a database that came as a snapshot. The index, loaded from a
    // checkpoint as of the last compaction, need not know its key. No reader sees it.
    if (slot === NONE) return true;
    return this.#kept.keeps(slot, main, sub);
  }
}
