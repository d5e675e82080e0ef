/**
 * Decides when applied state is written to storage, and how far the log may be released behind it. A flush begins at regular
 * intervals, when much has gathered, or when a caller waits for it.
 *
 *   applied ──▶ due? ──▶ backend.flush ──durable──▶ waiting callers
 *                                          │
 *                                          └──▶ often enough: mark in the log ──durable──▶ segments behind it released,
 *                                                                                          index checkpoint written
 *
 * Invariants:
 *  - a mark names an index up to which storage is durable, with the configuration in force there: the segments before it are gone
 *    afterwards, and a start relies on storage alone;
 *  - one flush is under way at a time. A caller that comes meanwhile waits for the next one, which begins after it came;
 *  - after a failed flush the owner ends the process, and waiting callers are told nothing;
 *  - a flush that the volume has no space for has not failed. The state stays in memory and in the log, waiting callers go on waiting,
 *    and entries are still taken: only a compaction or a delete can make the next flush smaller.
 */

import { type Backend, StorageFullError } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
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
import { confStateJson } from "./applied-state.ts";
import type { IndexCheckpointWriter } from "./index-checkpoint.ts";

export type WriteBehindOptions = Pick<
  MemberOptions,
  "clock" | "flushIntervalMs" | "flushOperations" | "snapshotCatchupEntries" | "snapshotCount" | "timers"
>;

export interface WriteBehindDeps {
  readonly backend: Backend;
  readonly walWriter: WalWriter;
  readonly logStorage: MemoryLogStorage;
  readonly wal: Wal;
  readonly indexCheckpoint: IndexCheckpointWriter;
}

export interface WriteBehindCallbacks {
  /** The configuration in force at the applied index. */
  confState(): ConfState;
  /** The hard state to write with a mark in the log. */
  hardStateForMarker(): HardState;
  /** Followers still need the entries after this index; Infinity if none does. */
  neededIndex(): number;
  /** This member leads, and has not heard from some other lately. */
  isFollowerInactive(): boolean;
  /** Bytes of entries that may enter the log at a time. If that is finite, the log is flushed and released as early as possible. */
  windowBytes(): number;
  hasSpaceForCaches(): boolean;
  /** The volume had no space for a flush. Returns true if some was freed, so that the next one should begin at once. */
  rejected(error: StorageFullError): boolean;
  /** A flush has ended: storage is durable up to `marker.index`. */
  flushed(tookMs: number, marker: SnapshotMetadata): void;
  /** A mark in the log is durable. `encodeMs` is the time to encode it, `tookMs` the time until it was durable. */
  markerWritten(encodeMs: number, tookMs: number): void;
  failed(error: Error): void;
}

/** With more unflushed state than this a flush begins at once. */
const FLUSH_BYTES = 16 * 1024 * 1024;
/**
 * With more unflushed state than this the log takes nothing more until a flush has ended, and compactions pause. That bounds
 * memory, the log's size on disk, and the time that a commit holds the loop: changed keys of small tables and dropped records are
 * handed to storage, and entered into its catalog, in one turn each.
 */
const LAG_BYTES = 64 * 1024 * 1024;
const LAG_CHANGES = 24_000;
const LAG_DROPS = 48_000;
/** The limit while the volume is full. It is above what a member can have gathered by then, so that a compaction gets in. */
const FULL_LAG_BYTES = 512 * 1024 * 1024;
/** On a volume with little room the log takes nothing more while so many windows of entries are not flushed. */
const LAG_WINDOWS = 2;
/**
 * Entry bytes after which the log gets a mark, whatever their count: the log's size on disk and what a start has to read again
 * must not grow with the size of values. It is below {@link FLUSH_BYTES}, so that under load every flush releases a segment.
 */
const MARKER_BYTES = 8 * 1024 * 1024;
/** Entry bytes that stay in memory for a follower that is a little behind when this member becomes its leader. */
const TAIL_BYTES = 8 * 1024 * 1024;
/** Entry bytes that a leader keeps in memory while a follower is away. */
const CATCH_UP_BYTES = 64 * 1024 * 1024;
/** The log keeps no more entry bytes than this for followers. One that needs more gets a snapshot. */
const NEEDED_BYTES = 256 * 1024 * 1024;
/** Removing entries from the log in memory moves the remaining ones, so at least this many are removed at once. */
const COMPACT_LOG_ENTRIES = 2500;

export class WriteBehind {
  readonly #deps: WriteBehindDeps;
  readonly #options: WriteBehindOptions;
  readonly #callbacks: WriteBehindCallbacks;
  #timer: Timer | null = null;
  /** Callers for the next flush: one for each request under way, and a few parts of this member. */
  #waiters: (() => void)[] = [];
  /** Callers that the flush under way will satisfy. */
  #flushing: (() => void)[] = [];
  /** The configuration in force at the flushed index. */
  #flushedConfState: ConfState;
  #startedMs = 0;
  /** Bytes of the entries applied since the last mark. */
  #unmarkedBytes = 0;
  /** Bytes of the entries that were applied since the last flush began, and of those in the flush under way. */
  #accumulatedBytes = 0;
  #flushingBytes = 0;
  #isFull = false;
  #isClosing = false;
  #isAbandoned = false;
  /** Set while closing waits for a flush, which may be rejected. */
  #resumeClosing: (() => void) | null = null;

  constructor(deps: WriteBehindDeps, options: WriteBehindOptions, callbacks: WriteBehindCallbacks) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.#flushedConfState = callbacks.confState();
  }

  /** Monotonic time at which the last flush began; 0 before the first. */
  get lastFlushMs(): number {
    return this.#startedMs;
  }

  /** The volume had no space for the last flush. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** Storage is too far behind the applied state. */
  get isLagging(): boolean {
    const { unflushedBytes, largeEntryBytes, unflushedChanges } = this.#deps.backend;
    if (this.#isFull) return unflushedBytes > FULL_LAG_BYTES;
    if (this.#accumulatedBytes + this.#flushingBytes > LAG_WINDOWS * this.#callbacks.windowBytes()) return true;
    return unflushedBytes - largeEntryBytes > LAG_BYTES || unflushedChanges > LAG_CHANGES;
  }

  /** True if the next flush has room for what a slice of a compaction removes. */
  get acceptsDrops(): boolean {
    return this.#isFull || this.#deps.backend.pendingDrops <= LAG_DROPS;
  }

  /** Call when entries with this many bytes were applied, or the state has changed otherwise. Flushes at once if much has gathered. */
  applied(entryBytes: number): void {
    const { backend } = this.#deps;
    this.#unmarkedBytes += entryBytes;
    this.#accumulatedBytes += entryBytes;
    const isMuch = backend.unflushedCount >= this.#options.flushOperations || backend.unflushedBytes >= FLUSH_BYTES;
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

  /** Call about twice a second. */
  useSpareTime(): void {
    if (this.#isClosing) return;
    if (this.#callbacks.hasSpaceForCaches()) this.#deps.indexCheckpoint.saveIfQuiet();
    if (this.#mayReleaseEarly()) this.#truncateLog();
    // The window may have become smaller than what has gathered.
    if (!this.#isFull && this.#hasWindow()) this.#flush();
  }

  /** Begins to write the checkpoint of the key index, however little has changed. */
  saveIndex(): void {
    if (!this.#isClosing) this.#deps.indexCheckpoint.save();
  }

  /** Stops flushing and marking, because another state takes this one's place. Waiting callers go on waiting. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#deps.indexCheckpoint.abandon();
  }

  /** Hands over the callers that wait for a flush, once an installed snapshot has made it unnecessary. */
  takeWaiters(): (() => void)[] {
    return [...this.#flushing.splice(0), ...this.#waiters.splice(0)];
  }

  /** Flushes everything, marks the log, writes the checkpoint and closes all three. Nothing may be written to the log meanwhile. */
  close(done: (error: Error | null) => void): void {
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#deps.walWriter.whenIdle(() => this.#flushLast(done));
  }

  #flush(): void {
    const { backend } = this.#deps;
    if (backend.isFlushing || this.#isAbandoned) return;
    this.#flushing = this.#waiters;
    this.#waiters = [];
    const startedMs = this.#options.clock.monotonicMs();
    this.#startedMs = startedMs;
    const confState = this.#callbacks.confState();
    this.#flushingBytes = this.#accumulatedBytes;
    this.#accumulatedBytes = 0;
    backend.flush((error) => {
      if (this.#isAbandoned) return;
      if (error instanceof StorageFullError) return this.#rejected(error);
      if (error !== null) {
        this.#callbacks.failed(error);
        return;
      }
      this.#isFull = false;
      this.#flushingBytes = 0;
      this.#flushedConfState = confState;
      for (const done of this.#flushing.splice(0)) done();
      this.#truncateLog();
      if (this.#waiters.length > 0 || (this.#hasWindow() && !this.#isClosing)) this.#flush();
      // The timer may have fired while the disk worked. The next flush can't wait for the next entry, which may never come: a
      // follower may need a snapshot, and consensus may be waiting for room.
      else if (backend.appliedIndex > backend.flushedIndex || backend.unflushedCount > 0) this.#flushLater();
      this.#callbacks.flushed(this.#options.clock.monotonicMs() - startedMs, this.#flushedMetadata());
    });
  }

  #rejected(error: StorageFullError): void {
    this.#isFull = true;
    this.#accumulatedBytes += this.#flushingBytes;
    this.#flushingBytes = 0;
    this.#waiters.unshift(...this.#flushing.splice(0));
    if (this.#isClosing) return this.#resumeClosing?.();
    if (this.#callbacks.rejected(error)) this.#flush();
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
      // The log has everything that the database lacks.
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
    if (isFlushed && this.#callbacks.hasSpaceForCaches()) indexCheckpoint.saveNow();
    else indexCheckpoint.abandon();
    wal.close();
    backend.storage.close(done);
  }

  #truncateLog(): void {
    const { backend, walWriter, indexCheckpoint } = this.#deps;
    this.#trimMemoryLog();
    const isDue =
      backend.flushedIndex - walWriter.markerIndex >= this.#options.snapshotCount ||
      this.#unmarkedBytes >= MARKER_BYTES;
    if (this.#isClosing || !(isDue || this.#mayReleaseEarly())) return;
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

  /** On a volume with little room: a mark would free a segment. */
  #mayReleaseEarly(): boolean {
    const { backend, walWriter, wal } = this.#deps;
    if (!Number.isFinite(this.#callbacks.windowBytes()) || backend.flushedIndex <= walWriter.markerIndex) return false;
    return wal.canRelease(backend.flushedIndex);
  }

  /**
   * Removes flushed entries from the log in memory. Some stay for followers that were away for a moment, limited by count and by
   * bytes. For followers that are being sent entries more may stay, up to a limit that protects this member's memory.
   */
  #trimMemoryLog(): void {
    const { backend, logStorage } = this.#deps;
    let keepFrom = backend.flushedIndex - this.#options.snapshotCatchupEntries;
    const keptBytes = this.#callbacks.isFollowerInactive() ? CATCH_UP_BYTES : TAIL_BYTES;
    if (logStorage.sizeBytes > keptBytes) {
      keepFrom = Math.max(keepFrom, Math.min(backend.flushedIndex, logStorage.indexBefore(keptBytes / 2)));
    }
    if (logStorage.sizeBytes <= NEEDED_BYTES) keepFrom = Math.min(keepFrom, this.#callbacks.neededIndex());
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
