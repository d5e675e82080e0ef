/**
 * Decides when the applied state is flushed to storage, and how much of the WAL may be released afterwards. A flush
 * starts at regular intervals, when many changes have accumulated, or when a caller waits for one.
 *
 *   applied ──▶ due? ──▶ backend.flush ──durable──▶ waiting callers
 *                                          │
 *                                          └──▶ periodically: snapshot marker ──durable──▶ older WAL segments released,
 *                                                                                          index checkpoint written
 *
 * Invariants:
 * - a snapshot marker names an index up to which storage is durable, with the configuration at that index. The earlier
 *   segments are then deleted, and startup relies on storage alone;
 * - one flush is in progress at a time. A caller that arrives meanwhile waits for the next flush, which starts after
 *   its arrival;
 * - after a failed flush the process exits, and waiting callers are never called;
 * - a flush rejected by a full volume is not a failure. The state stays in memory and in the WAL, callers keep waiting,
 *   and entries are still accepted, because only a compaction or a delete can make the next flush smaller.
 */

import { type Backend, StorageFullError } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import { assert } from "@quorate/platform";
import {
  type ConfState,
  type HardState,
  index,
  type MemoryLogStorage,
  type SnapshotMetadata,
  type Term,
} from "@quorate/raft";
import type { SnapshotMark, Wal } from "@quorate/wal";
import type { WalWriter } from "../consensus/wal-writer.ts";
import type { MemberOptions } from "../member-options.ts";
import type { QueueLimits } from "../queue-limits.ts";
import { confStateJson } from "./applied-state.ts";
import type { IndexCheckpointWriter } from "./index-checkpoint.ts";

export type WriteBehindOptions = Pick<
  MemberOptions,
  "clock" | "flushIntervalMs" | "flushOperations" | "snapshotCatchupEntries" | "snapshotCount" | "timers"
> & { readonly limits: Pick<QueueLimits, "catchUpBytes" | "neededBytes" | "unflushedBytes"> };

export interface WriteBehindDeps {
  readonly backend: Backend;
  readonly keyIndex: { readonly liveBytes: number };
  readonly walWriter: WalWriter;
  readonly logStorage: MemoryLogStorage;
  readonly wal: Wal;
  readonly indexCheckpoint: IndexCheckpointWriter;
}

/** What storage and the WAL need from the rest of the member. */
export interface StorageCallbacks {
  /** Returns the Raft hard state to write with a snapshot marker, the WAL record of how far the database is durable. */
  hardStateForMarker(): HardState;
  /** Returns the Raft index after which followers still need entries; Infinity if no follower needs any. */
  neededIndex(): number;
  /** True if this member is the leader and some follower has not responded recently. */
  isFollowerInactive(): boolean;
  /**
   * Returns how many bytes of entries may be written to the WAL in one batch. A finite value means that disk space is
   * low, so entries are flushed and WAL segments deleted as early as possible.
   */
  windowBytes(): number;
  /** False while the volume is too full to save a copy of the key index, which only speeds up startup. */
  hasSpaceForCaches(): boolean;
  /**
   * Called when a flush failed because the volume is full. Returns true if space was freed, so that the flush should be
   * retried immediately.
   */
  flushRejected(error: StorageFullError): boolean;
  /** Called when a write to storage or the WAL has failed. The process must exit. */
  failed(error: Error): void;
}

export interface WriteBehindCallbacks extends StorageCallbacks {
  /** Returns the Raft configuration at the applied index. */
  confState(): ConfState;
  /** Called when a flush has completed. `marker` holds the Raft index up to which storage is durable. */
  flushed(tookMs: number, marker: SnapshotMetadata): void;
  /**
   * Called when a snapshot marker (the WAL record of how far the database is durable) is on disk. `encodeMs` is the
   * time to encode it, `tookMs` the time until it was durable.
   */
  markerWritten(encodeMs: number, tookMs: number): void;
}

/** A flush starts immediately when this much state is unflushed, or half the limit if that is less. */
const FLUSH_BYTES = 16 * 1024 * 1024;
/**
 * The limits on state that is applied but not yet flushed, besides `QueueLimits.unflushedBytes`.
 * Beyond these limits, no entries are appended until a flush
 * completes, and compactions pause. The limits restrict memory use, the WAL's size, and how long a database commit
 * blocks the event loop. A commit blocks the event loop twice. First it passes the compacted records and the changed
 * rows of small tables to storage. Later it enters them into storage's catalog.
 */
const LAG_CHANGES = 24_000;
const LAG_DROPS = 48_000;
/**
 * The limit on unflushed bytes while the volume is full. It is higher than what can already be unflushed when the
 * volume fills up. That leaves space to append a compaction request, which frees disk space.
 */
const FULL_LAG_BYTES = 512 * 1024 * 1024;
/**
 * On a volume that is low on space, entries are appended in batches of limited size (`windowBytes`). No entries are
 * appended while this many such batches are unflushed.
 */
const LAG_WINDOWS = 2;
/**
 * After this many bytes of entries, whatever their count, the WAL gets a snapshot marker (the record that lets older
 * segments be deleted). So the WAL's size and replay time do not grow with the size of values. The threshold is below
 * {@link FLUSH_BYTES}, so that under load every flush lets a WAL segment be deleted.
 */
const MARKER_BYTES = 8 * 1024 * 1024;
/**
 * The most bytes of already flushed entries that normally stay in memory. If this member becomes the leader, it can
 * send them to a slightly lagging follower instead of a snapshot.
 */
const TAIL_BYTES = 8 * 1024 * 1024;
/** Trimming the in-memory Raft log moves the remaining entries, so at least this many are removed at a time. */
const COMPACT_LOG_ENTRIES = 250;

export class WriteBehind {
  readonly #deps: WriteBehindDeps;
  readonly #options: WriteBehindOptions;
  readonly #callbacks: WriteBehindCallbacks;
  #timer: Timer | null = null;
  /** Callers waiting for the next flush: one per request in progress, plus a few internal ones. */
  #waiters: (() => void)[] = [];
  /** Callers waiting for the flush in progress. */
  #flushing: (() => void)[] = [];
  /** The Raft configuration at the flushed index. */
  #flushedConfState: ConfState;
  #startedMs = 0;
  /**
   * The bytes of entries applied since the last snapshot marker, the WAL record that lets older segments be deleted.
   */
  #unmarkedBytes = 0;
  /**
   * `#accumulatedBytes` is the size of the entries applied since the last flush began. `#flushingBytes` is the size of
   * the entries in the flush that is in progress.
   */
  #accumulatedBytes = 0;
  #flushingBytes = 0;
  #isFull = false;
  #isClosing = false;
  #isAbandoned = false;
  #lastFlushEnded: (() => void) | null = null;
  /**
   * The function that continues `close`, or null unless `close` is waiting for a flush. It is called when that flush
   * completes, and also if the flush fails because the volume is full.
   */
  #resumeClosing: (() => void) | null = null;

  constructor(deps: WriteBehindDeps, options: WriteBehindOptions, callbacks: WriteBehindCallbacks) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.#flushedConfState = callbacks.confState();
  }

  /** The monotonic time at which the last flush began; 0 before the first. */
  get lastFlushMs(): number {
    return this.#startedMs;
  }

  /** True if the last flush failed because the volume is full. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** True if storage lags too far behind the applied state. */
  get isLagging(): boolean {
    const { unflushedBytes, unflushedChanges } = this.#deps.backend;
    if (this.#isFull) return unflushedBytes > FULL_LAG_BYTES;
    if (this.#accumulatedBytes + this.#flushingBytes > LAG_WINDOWS * this.#callbacks.windowBytes()) return true;
    return unflushedBytes > this.#options.limits.unflushedBytes || unflushedChanges > LAG_CHANGES;
  }

  /**
   * True if compaction may run another step. That is the case while the number of record removals that wait for the
   * next flush is within its limit, and always while the volume is full.
   */
  get acceptsDrops(): boolean {
    return this.#isFull || this.#deps.backend.pendingDrops <= LAG_DROPS;
  }

  /**
   * Call after applying entries of this many bytes, or after any other state change. Flushes immediately if enough has
   * accumulated.
   */
  applied(entryBytes: number): void {
    const { backend } = this.#deps;
    this.#unmarkedBytes += entryBytes;
    this.#accumulatedBytes += entryBytes;
    const { flushOperations, limits } = this.#options;
    const flushBytes = Math.min(FLUSH_BYTES, limits.unflushedBytes / 2);
    const isMuch = backend.unflushedCount >= flushOperations || backend.unflushedBytes >= flushBytes;
    if (!this.#isFull && (isMuch || this.#hasWindow())) this.#flush();
    else this.#flushLater();
  }

  #hasWindow(): boolean {
    return this.#accumulatedBytes >= this.#callbacks.windowBytes();
  }

  #flushLater(): void {
    if (this.#timer !== null || this.#isClosing) return;
    this.#timer = this.#options.timers.after(this.#options.flushIntervalMs, () => {
      this.#timer = null;
      this.#flush();
    });
  }

  /** Calls back when everything applied so far is durable in storage. */
  whenFlushed(done: () => void): void {
    this.#waiters.push(done);
    this.#flush();
  }

  /**
   * Runs the periodic tasks that are due: saves the key index, releases WAL segments early, and starts a flush.
   * Call about twice a second.
   */
  useSpareTime(): void {
    if (this.#isClosing) return;
    if (this.#callbacks.hasSpaceForCaches()) this.#deps.indexCheckpoint.saveIfQuiet();
    if (this.#mayReleaseEarly()) this.#truncateLog();
    // When disk space is low, flush now: the limit on unflushed entries may have shrunk below the bytes already
    // accumulated.
    if (!this.#isFull && this.#hasWindow()) this.#flush();
  }

  /**
   * Takes the next step toward a Raft log that starts after this applied index, both in memory and in the WAL.
   * Returns true once it does. Entries stay in memory while a follower needs them. A restart may load earlier entries
   * again, but no membership change (raft-log-storage.ts).
   */
  truncateLogUpTo(appliedIndex: number): boolean {
    const { backend, logStorage, walWriter } = this.#deps;
    if (this.#isClosing) return false;
    if (backend.flushedIndex < appliedIndex) {
      if (!this.#isFull) this.#flush();
      return false;
    }
    if (walWriter.markerIndex < appliedIndex) {
      this.#writeMarker();
      return false;
    }
    if (logStorage.firstIndex() <= appliedIndex && this.#callbacks.neededIndex() >= appliedIndex)
      logStorage.compact(index(appliedIndex));
    return logStorage.firstIndex() > appliedIndex;
  }

  /** Starts saving the key index to its file, however little has changed. */
  saveIndex(): void {
    if (!this.#isClosing) this.#deps.indexCheckpoint.save();
  }

  /** Stops flushes and snapshot markers, because this state is being replaced. Waiting callers keep waiting. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#deps.indexCheckpoint.abandon();
  }

  /** Calls back when the flush that was in progress at {@link abandon} has ended, even with an error. */
  whenLastFlushEnded(done: () => void): void {
    assert(this.#isAbandoned && this.#lastFlushEnded === null, "one caller waits for an abandoned state's flush");
    if (this.#deps.backend.isFlushing) this.#lastFlushEnded = done;
    else done();
  }

  /** Removes and returns the callers waiting for a flush, once an installed snapshot has made the flush unnecessary. */
  takeWaiters(): (() => void)[] {
    return [...this.#flushing.splice(0), ...this.#waiters.splice(0)];
  }

  /**
   * Flushes everything, records in the WAL how far the database is durable, saves the key index, and closes storage and
   * the WAL. Nothing else may write to the WAL meanwhile.
   */
  close(done: (error: Error | null) => void): void {
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#deps.walWriter.whenIdle(() => this.#flushLast(done));
  }

  /** Closes storage and the WAL without flushing. Call {@link abandon} first. The WAL must be idle. */
  drop(done: (error: Error | null) => void): void {
    this.#closeFiles(done, false);
  }

  #flush(): void {
    const { backend, keyIndex } = this.#deps;
    if (backend.isFlushing || this.#isAbandoned) return;
    this.#flushing = this.#waiters;
    this.#waiters = [];
    const startedMs = this.#options.clock.monotonicMs();
    this.#startedMs = startedMs;
    const confState = this.#callbacks.confState();
    const { appliedIndex } = backend;
    this.#flushingBytes = this.#accumulatedBytes;
    this.#accumulatedBytes = 0;
    backend.flush((error) => {
      if (this.#isAbandoned) return this.#lastFlushEnded?.();
      if (error instanceof StorageFullError) return this.#rejected(error);
      if (error !== null) {
        this.#callbacks.failed(error);
        return;
      }
      assert(backend.flushedIndex === appliedIndex, "a snapshot marker gets the configuration at the flushed index");
      this.#isFull = false;
      this.#flushingBytes = 0;
      this.#flushedConfState = confState;
      for (const done of this.#flushing.splice(0)) done();
      this.#truncateLog();
      if (this.#waiters.length > 0 || (this.#hasWindow() && !this.#isClosing)) this.#flush();
      // Schedule another flush, because the flush timer may have fired during this flush. Waiting for the next entry to
      // trigger a flush is not safe, because that entry may never come: a follower may be waiting for a snapshot, or
      // backpressure may be blocking Consensus.
      else if (backend.appliedIndex > backend.flushedIndex || backend.unflushedCount > 0) this.#flushLater();
      this.#callbacks.flushed(this.#options.clock.monotonicMs() - startedMs, this.#flushedMetadata());
    }, keyIndex.liveBytes);
  }

  #rejected(error: StorageFullError): void {
    this.#isFull = true;
    this.#accumulatedBytes += this.#flushingBytes;
    this.#flushingBytes = 0;
    this.#waiters.unshift(...this.#flushing.splice(0));
    if (this.#isClosing) return this.#resumeClosing?.();
    if (this.#callbacks.flushRejected(error)) this.#flush();
    else this.#flushLater();
    if (this.#mayReleaseEarly()) this.#truncateLog();
  }

  #flushedMetadata(): SnapshotMetadata {
    const { flushedIndex, flushedTerm } = this.#deps.backend;
    return { index: index(flushedIndex), term: flushedTerm as Term, confState: this.#flushedConfState };
  }

  #flushLast(done: (error: Error | null) => void): void {
    const { backend, walWriter } = this.#deps;
    if (backend.isFlushing) {
      const resume = (): void => {
        if (this.#resumeClosing !== resume) return;
        this.#resumeClosing = null;
        this.#flushLast(done);
      };
      this.#resumeClosing = resume;
      this.#waiters.push(resume);
      return;
    }
    const confState = this.#callbacks.confState();
    backend.flush((error) => {
      // If the volume is full, close without the final flush. That is safe, because the WAL has all entries that the
      // database lacks.
      if (error instanceof StorageFullError) return this.#deps.walWriter.whenIdle(() => this.#closeFiles(done, false));
      if (error !== null) {
        done(error);
        return;
      }
      this.#flushedConfState = confState;
      walWriter.writeMarker(this.#marker(), this.#callbacks.hardStateForMarker(), () => this.#closeFiles(done, true));
    });
  }

  #closeFiles(done: (error: Error | null) => void, isFlushed: boolean): void {
    const { indexCheckpoint, wal, backend } = this.#deps;
    const closeRest = (): void => wal.close(() => backend.storage.close(done));
    if (isFlushed && this.#callbacks.hasSpaceForCaches()) indexCheckpoint.saveAndClose(closeRest);
    else indexCheckpoint.close(closeRest);
  }

  #truncateLog(): void {
    const { backend, walWriter } = this.#deps;
    this.#trimMemoryLog();
    const isDue =
      backend.flushedIndex - walWriter.markerIndex >= this.#options.snapshotCount ||
      this.#unmarkedBytes >= MARKER_BYTES;
    if (this.#isClosing || !(isDue || this.#mayReleaseEarly())) return;
    this.#writeMarker();
  }

  #writeMarker(): void {
    const { walWriter, indexCheckpoint } = this.#deps;
    this.#unmarkedBytes = 0;
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    const marker = this.#marker();
    const encodeMs = clock.monotonicMs() - startedMs;
    walWriter.writeMarker(marker, this.#callbacks.hardStateForMarker(), () => {
      this.#callbacks.markerWritten(encodeMs, clock.monotonicMs() - startedMs);
    });
    if (this.#callbacks.hasSpaceForCaches()) indexCheckpoint.saveIfDue();
  }

  /**
   * True if the volume is low on space, and recording the database's flushed index in the WAL now (a snapshot marker)
   * would let a WAL segment be deleted.
   */
  #mayReleaseEarly(): boolean {
    const { backend, walWriter, wal } = this.#deps;
    if (!Number.isFinite(this.#callbacks.windowBytes()) || backend.flushedIndex <= walWriter.markerIndex) return false;
    return wal.canRelease(backend.flushedIndex);
  }

  /**
   * Removes flushed entries from the in-memory Raft log. Some entries are kept for briefly disconnected followers,
   * limited by count and by bytes. More entries may be kept for followers that are catching up, up to a limit that
   * protects this member's memory.
   */
  #trimMemoryLog(): void {
    const { backend, logStorage } = this.#deps;
    let keepFrom = backend.flushedIndex - this.#options.snapshotCatchupEntries;
    const keptBytes = this.#callbacks.isFollowerInactive() ? this.#options.limits.catchUpBytes : TAIL_BYTES;
    if (logStorage.sizeBytes > keptBytes) {
      keepFrom = Math.max(keepFrom, Math.min(backend.flushedIndex, logStorage.indexBefore(keptBytes / 2)));
    }
    if (logStorage.sizeBytes <= this.#options.limits.neededBytes)
      keepFrom = Math.min(keepFrom, this.#callbacks.neededIndex());
    const count = keepFrom - logStorage.firstIndex();
    const due = Math.max(1, Math.min(COMPACT_LOG_ENTRIES, this.#options.snapshotCatchupEntries));
    if (count >= due || (count > 0 && logStorage.sizeBytes > keptBytes)) {
      logStorage.compact(index(keepFrom));
    }
  }

  #marker(): SnapshotMark {
    const { index, term, confState } = this.#flushedMetadata();
    return { index, term, confState: Buffer.from(confStateJson(confState)) };
  }
}
