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
import type { LogWriter } from "../consensus/wal-writer.ts";
import type { MemberOptions } from "../member-options.ts";
import { confStateJson } from "./applied-state.ts";
import type { IndexFileWriter } from "./index-checkpoint.ts";

export type WriteBehindOptions = Pick<
  MemberOptions,
  "clock" | "flushIntervalMs" | "flushOperations" | "snapshotCatchupEntries" | "snapshotCount" | "timers"
>;

export interface WriteBehindParts {
  readonly backend: Backend;
  readonly logWriter: LogWriter;
  readonly logStorage: MemoryLogStorage;
  readonly wal: Wal;
  readonly indexFile: IndexFileWriter;
}

export interface WriteBehindOwner {
  /** The configuration in force at the applied index. */
  confState(): ConfState;
  /** The hard state to write with a mark in the log. */
  hardStateForMark(): HardState;
  /** Followers still need the entries after this index; Infinity if none does. */
  neededIndex(): number;
  /** This member leads, and has not heard from some other lately. */
  isFollowerAway(): boolean;
  /** Bytes of entries that may enter the log at a time. If that is finite, the log is flushed and released as early as possible. */
  windowBytes(): number;
  hasRoomForCaches(): boolean;
  /** The volume had no space for a flush. Returns true if some was freed, so that the next one should begin at once. */
  rejected(error: StorageFullError): boolean;
  /** A flush has ended: storage is durable up to `mark.index`. */
  flushed(tookMs: number, mark: SnapshotMetadata): void;
  /** A mark in the log is durable. `encodeMs` is the time to encode it, `tookMs` the time until it was durable. */
  marked(encodeMs: number, tookMs: number): void;
  failed(error: Error): void;
}

/** With more unflushed state than this a flush begins at once. */
const FLUSH_BYTES = 16 * 1024 * 1024;
/**
 * With more unflushed state than this the log takes nothing more until a flush has ended, and compactions pause. That bounds
 * memory, the log's size on disk, and the time that a commit holds the loop: changed keys of small tables and dropped records are
 * handed to storage, and entered into its catalog, in one turn each.
 */
const BEHIND_BYTES = 64 * 1024 * 1024;
const BEHIND_CHANGES = 24_000;
const BEHIND_DROPS = 48_000;
/** The limit while the volume is full. It is above what a member can have gathered by then, so that a compaction gets in. */
const FULL_BEHIND_BYTES = 512 * 1024 * 1024;
/** On a volume with little room the log takes nothing more while so many windows of entries are not flushed. */
const BEHIND_WINDOWS = 2;
/**
 * Entry bytes after which the log gets a mark, whatever their count: the log's size on disk and what a start has to read again
 * must not grow with the size of values. It is below {@link FLUSH_BYTES}, so that under load every flush releases a segment.
 */
const MARK_BYTES = 8 * 1024 * 1024;
/** Entry bytes that stay in memory for a follower that is a little behind when this member becomes its leader. */
const TAIL_BYTES = 8 * 1024 * 1024;
/** Entry bytes that a leader keeps in memory while a follower is away. */
const CATCH_UP_BYTES = 64 * 1024 * 1024;
/** The log keeps no more entry bytes than this for followers. One that needs more gets a snapshot. */
const NEEDED_BYTES = 256 * 1024 * 1024;
/** Removing entries from the log in memory moves the remaining ones, so at least this many are removed at once. */
const COMPACT_LOG_ENTRIES = 2500;

export class WriteBehind {
  readonly #parts: WriteBehindParts;
  readonly #options: WriteBehindOptions;
  readonly #owner: WriteBehindOwner;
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
  #gatheredBytes = 0;
  #flushingBytes = 0;
  #isFull = false;
  #isClosing = false;
  #isAbandoned = false;
  /** Set while closing waits for a flush, which may be rejected. */
  #goOnClosing: (() => void) | null = null;

  constructor(parts: WriteBehindParts, options: WriteBehindOptions, owner: WriteBehindOwner) {
    this.#parts = parts;
    this.#options = options;
    this.#owner = owner;
    this.#flushedConfState = owner.confState();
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
  get isBehind(): boolean {
    const { unflushedBytes, largeEntryBytes, unflushedChanges } = this.#parts.backend;
    if (this.#isFull) return unflushedBytes > FULL_BEHIND_BYTES;
    if (this.#gatheredBytes + this.#flushingBytes > BEHIND_WINDOWS * this.#owner.windowBytes()) return true;
    return unflushedBytes - largeEntryBytes > BEHIND_BYTES || unflushedChanges > BEHIND_CHANGES;
  }

  /** True if the next flush has room for what a slice of a compaction removes. */
  get takesDrops(): boolean {
    return this.#isFull || this.#parts.backend.pendingDrops <= BEHIND_DROPS;
  }

  /** Call when entries with this many bytes were applied, or the state has changed otherwise. Flushes at once if much has gathered. */
  applied(entryBytes: number): void {
    const { backend } = this.#parts;
    this.#unmarkedBytes += entryBytes;
    this.#gatheredBytes += entryBytes;
    const isMuch = backend.unflushedCount >= this.#options.flushOperations || backend.unflushedBytes >= FLUSH_BYTES;
    if (!this.#isFull && (isMuch || this.#hasWindow())) this.#flush();
    else this.#flushLater();
  }

  #hasWindow(): boolean {
    return this.#gatheredBytes >= this.#owner.windowBytes();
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
    if (this.#owner.hasRoomForCaches()) this.#parts.indexFile.saveIfQuiet();
    if (this.#mayReleaseEarly()) this.#cutLog();
    // The window may have become smaller than what has gathered.
    if (!this.#isFull && this.#hasWindow()) this.#flush();
  }

  /** Begins to write the checkpoint of the key index, however little has changed. */
  saveIndex(): void {
    if (!this.#isClosing) this.#parts.indexFile.save();
  }

  /** Stops flushing and marking, because another state takes this one's place. Waiting callers go on waiting. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#parts.indexFile.abandon();
  }

  /** Hands over the callers that wait for a flush, once an installed snapshot has made it unnecessary. */
  takeWaiters(): (() => void)[] {
    return [...this.#flushing.splice(0), ...this.#waiters.splice(0)];
  }

  /** Flushes everything, marks the log, writes the checkpoint and closes all three. Nothing may be written to the log meanwhile. */
  close(done: (error: Error | null) => void): void {
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#parts.logWriter.whenIdle(() => this.#flushLast(done));
  }

  #flush(): void {
    const { backend } = this.#parts;
    if (backend.isFlushing || this.#isAbandoned) return;
    this.#flushing = this.#waiters;
    this.#waiters = [];
    const startedMs = this.#options.clock.monotonicMs();
    this.#startedMs = startedMs;
    const confState = this.#owner.confState();
    this.#flushingBytes = this.#gatheredBytes;
    this.#gatheredBytes = 0;
    backend.flush((error) => {
      if (this.#isAbandoned) return;
      if (error instanceof StorageFullError) return this.#rejected(error);
      if (error !== null) {
        this.#owner.failed(error);
        return;
      }
      this.#isFull = false;
      this.#flushingBytes = 0;
      this.#flushedConfState = confState;
      for (const done of this.#flushing.splice(0)) done();
      this.#cutLog();
      if (this.#waiters.length > 0 || (this.#hasWindow() && !this.#isClosing)) this.#flush();
      // The timer may have fired while the disk worked. The next flush can't wait for the next entry, which may never come: a
      // follower may need a snapshot, and consensus may be waiting for room.
      else if (backend.appliedIndex > backend.flushedIndex || backend.unflushedCount > 0) this.#flushLater();
      this.#owner.flushed(this.#options.clock.monotonicMs() - startedMs, this.#flushedMetadata());
    });
  }

  #rejected(error: StorageFullError): void {
    this.#isFull = true;
    this.#gatheredBytes += this.#flushingBytes;
    this.#flushingBytes = 0;
    this.#waiters.unshift(...this.#flushing.splice(0));
    if (this.#isClosing) return this.#goOnClosing?.();
    if (this.#owner.rejected(error)) this.#flush();
    else this.#flushLater();
    if (this.#mayReleaseEarly()) this.#cutLog();
  }

  #flushedMetadata(): SnapshotMetadata {
    const { flushedIndex, flushedTerm } = this.#parts.backend;
    return { index: index(flushedIndex), term: flushedTerm as Term, confState: this.#flushedConfState };
  }

  #flushLast(done: (error: Error | null) => void): void {
    const { backend, logWriter } = this.#parts;
    if (backend.isFlushing) {
      const goOn = (): void => {
        if (this.#goOnClosing !== goOn) return;
        this.#goOnClosing = null;
        this.#flushLast(done);
      };
      this.#goOnClosing = goOn;
      this.#waiters.push(goOn);
      return;
    }
    const confState = this.#owner.confState();
    backend.flush((error) => {
      // The log has everything that the database lacks.
      if (error instanceof StorageFullError) return this.#parts.logWriter.whenIdle(() => this.#closeParts(done, false));
      if (error !== null) {
        done(error);
        return;
      }
      this.#flushedConfState = confState;
      logWriter.mark(this.#mark(), this.#owner.hardStateForMark(), () => this.#closeParts(done, true));
    });
  }

  #closeParts(done: (error: Error | null) => void, isFlushed: boolean): void {
    const { indexFile, wal, backend } = this.#parts;
    if (isFlushed && this.#owner.hasRoomForCaches()) indexFile.saveNow();
    else indexFile.abandon();
    wal.close();
    backend.storage.close(done);
  }

  #cutLog(): void {
    const { backend, logWriter, indexFile } = this.#parts;
    this.#forgetEntries();
    const isDue =
      backend.flushedIndex - logWriter.markedIndex >= this.#options.snapshotCount || this.#unmarkedBytes >= MARK_BYTES;
    if (this.#isClosing || !(isDue || this.#mayReleaseEarly())) return;
    this.#unmarkedBytes = 0;
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    const mark = this.#mark();
    const encodeMs = clock.monotonicMs() - startedMs;
    logWriter.mark(mark, this.#owner.hardStateForMark(), () => {
      this.#owner.marked(encodeMs, clock.monotonicMs() - startedMs);
    });
    if (this.#owner.hasRoomForCaches()) indexFile.saveIfDue();
  }

  /** On a volume with little room: a mark would free a segment. */
  #mayReleaseEarly(): boolean {
    const { backend, logWriter, wal } = this.#parts;
    if (!Number.isFinite(this.#owner.windowBytes()) || backend.flushedIndex <= logWriter.markedIndex) return false;
    return wal.canRelease(backend.flushedIndex);
  }

  /**
   * Removes flushed entries from the log in memory. Some stay for followers that were away for a moment, limited by count and by
   * bytes. For followers that are being sent entries more may stay, up to a limit that protects this member's memory.
   */
  #forgetEntries(): void {
    const { backend, logStorage } = this.#parts;
    let keepFrom = backend.flushedIndex - this.#options.snapshotCatchupEntries;
    const keptBytes = this.#owner.isFollowerAway() ? CATCH_UP_BYTES : TAIL_BYTES;
    if (logStorage.sizeBytes > keptBytes) {
      keepFrom = Math.max(keepFrom, Math.min(backend.flushedIndex, logStorage.indexBefore(keptBytes / 2)));
    }
    if (logStorage.sizeBytes <= NEEDED_BYTES) keepFrom = Math.min(keepFrom, this.#owner.neededIndex());
    const count = keepFrom - logStorage.firstIndex();
    const due = Math.max(1, Math.min(COMPACT_LOG_ENTRIES, this.#options.snapshotCatchupEntries));
    if (count >= due || (count > 0 && logStorage.sizeBytes > keptBytes)) {
      logStorage.compact(index(keepFrom));
    }
  }

  #mark(): SnapshotMark {
    const { index, term, confState } = this.#flushedMetadata();
    return { index, term, confState: Buffer.from(confStateJson(confState)) };
  }
}
