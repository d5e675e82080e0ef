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
 *   revision, and none removes a deleted key from the index while a flush makes its tombstone from there.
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
import { assert } from "@quorate/platform";
import { REVISION_KEY_BYTES, type Revision, readRevisionKey, writeRevisionKey } from "../backend/revision-key.ts";
import type { Storage, TableChange } from "../backend/storage.ts";
import { type CompactionHashes, KvHashing } from "./hash.ts";
import { NODES_PER_RECORD, RecordSweep } from "./record-sweep.ts";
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

  /** True if the current compaction can do nothing until storage's thread has read more records, or ended a flush. */
  get isWaiting(): boolean {
    const job = this.#jobs[0];
    if (job === undefined) return false;
    return job.sweep?.isWaiting === true || this.#state.backend.readsDeletedKeys(job.revision);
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
   * which case the caller retries after an unpin, or if a flush needs the deleted keys (see {@link isWaiting}). Throws StorageCorruptError once when a compaction gets stuck on
   * unreadable records. See Store.compactionStep for `mayWait`.
   */
  step(budget: number, mayWait: boolean): boolean {
    const job = this.#jobs[0];
    if (job === undefined || job.isStuck || this.isBlockedByPin) return false;
    const { index, backend, counts } = this.#state;
    if (backend.readsDeletedKeys(job.revision)) return false;

    job.sweep ??= this.#sweepOf(job);
    if (job.cursor === 0) counts.recordSlices++;
    if (!job.sweep.step(budget, mayWait)) {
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
    const hashing = previous === null ? null : new KvHashing(state, { revision, compactRevision: previous });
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

/** Returns the rows with which a database says that it is compacted at `revision`. */
export function compactionRows(revision: number): TableChange[] {
  return [SCHEDULED, FINISHED].map((key) => ({ table: "meta", key, value: encodeRevision(revision) }));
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
