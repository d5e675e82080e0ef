/**
 * Keeps a checkpoint of the key index in a file next to the database, so that startup reads one file instead of every
 * record. The file is a cache: it is verified by checksums and against the database, and if it is missing or corrupt,
 * startup is only slower. index-checkpoint-file.ts does the writing.
 *
 *   index.tmp ── written in slices ──▶ complete ── database flushed past it ──▶ index
 */
import type { CheckpointReader, CheckpointTask, Store } from "@quorate/mvcc";
import { type Disk, type Log, NO_BYTES, nullOnError, type Timers, throwIfBroken, withFile } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { IndexCheckpointFile } from "./index-checkpoint-file.ts";

export interface IndexCheckpointOptions {
  readonly disk: Disk;
  readonly path: string;
  readonly timers: Timers;
  readonly log: Log;
  /**
   * A running member saves its key index to the checkpoint file again after this many key changes (puts and deletes).
   * One transaction may make many changes. Default 500000.
   */
  readonly dueRevisions?: number;
  /**
   * A nearly idle member saves its key index earlier: after this many key changes, if they also amount to at least a
   * tenth of the revisions in the index, all of which a checkpoint writes. Default 50000.
   */
  readonly quietRevisions?: number;
  /** The most keys and revisions written per event-loop turn. Default 20000, about 4 ms. */
  readonly slice?: number;
}

/**
 * The default number of key changes after which the key index is saved again. After a crash, startup reads the saved
 * index and at most about this many newer records.
 */
const DUE_REVISIONS = 500_000;
const QUIET_REVISIONS = 50_000;
/** A member counts as nearly idle if it has changed fewer keys than this between two periodic checks. */
const QUIET_CHANGES_MAX = 500;
const SLICE = 20_000;
/**
 * A turn writes this share of the largest slice, plus `SLICE_PER_CHANGE` keys and revisions for each key change since
 * the previous slice. A request takes several turns, so short turns must stay short (bench/node-leases.ts). The part
 * that grows with the load limits how much is written while the checkpoint blocks compaction.
 */
const SLICE_SHARE_MIN = 1 / 20;
const SLICE_PER_CHANGE = 12;
/** The checkpoint is written in pieces of about this size. Larger ones would delay WAL writes to the same disk. */
const WRITE_BYTES = 256 * 1024;
const BUFFER_BYTES = 1024 * 1024;

export interface IndexCheckpointCallbacks {
  /** Calls back when everything applied so far is durable in storage. */
  whenFlushed(done: () => void): void;
  /** Called when saving the key index no longer blocks compaction. */
  released(): void;
}

export class IndexCheckpoint {
  readonly #options: IndexCheckpointOptions;
  readonly #file: IndexCheckpointFile;

  constructor(options: IndexCheckpointOptions) {
    this.#options = options;
    this.#file = new IndexCheckpointFile(options.disk, options.path, options.log);
  }

  get path(): string {
    return this.#options.path;
  }

  /** Returns a reader of the checkpoint file, or undefined if the file does not exist. */
  reader(): CheckpointReader | undefined {
    const { disk, path, log } = this.#options;
    try {
      return disk.exists(path) ? readerOf(disk, path, log) : undefined;
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot read the checkpoint of the key index", { path, error });
      return undefined;
    }
  }

  /**
   * Returns a writer that keeps the checkpoint file up to date with `store`. The store must be open, whether or not its
   * index was loaded from the checkpoint file.
   */
  writerOf(store: Store, callbacks: IndexCheckpointCallbacks): IndexCheckpointWriter {
    return new IndexCheckpointWriter(this.#options, this.#file, store, callbacks);
  }
}

export class IndexCheckpointWriter {
  readonly #options: IndexCheckpointOptions;
  readonly #file: IndexCheckpointFile;
  readonly #store: Store;
  readonly #callbacks: IndexCheckpointCallbacks;
  /**
   * The store's revision in the newest checkpoint (saved copy of the key index), even if that checkpoint is still being
   * written.
   */
  #savedRevision: number;
  /** The store's count of puts and deletes at the newest checkpoint. */
  #savedChanges: number;
  /**
   * `#checkedChanges` is the store's count of puts and deletes when {@link saveIfQuiet} was last called.
   * `#triedChanges` is the store's count of puts and deletes when {@link saveIfQuiet} last tried to save the key index,
   * or -1 if it has never tried.
   */
  #checkedChanges: number;
  #triedChanges = -1;
  /** The checkpoint that is being written in time slices. */
  #writing: CheckpointTask | null = null;

  constructor(
    options: IndexCheckpointOptions,
    file: IndexCheckpointFile,
    store: Store,
    callbacks: IndexCheckpointCallbacks,
  ) {
    this.#options = options;
    this.#file = file;
    this.#store = store;
    this.#callbacks = callbacks;
    // The checkpoint is only a cache, so one that cannot be seen is written again.
    this.#savedRevision = nullOnError(() => options.disk.exists(options.path)) ? store.revision : 0;
    this.#savedChanges = this.#changes;
    this.#checkedChanges = this.#changes;
  }

  get #changes(): number {
    const { puts, deletes } = this.#store.counts;
    return puts + deletes;
  }

  /**
   * The number of key changes since the key index was last saved. For changes from before the store was opened, the
   * exact number is unknown, so each revision counts as one.
   */
  get #unsaved(): number {
    return Math.max(this.#store.revision - this.#savedRevision, this.#changes - this.#savedChanges);
  }

  /**
   * Starts saving the key index to its file, one part per event-loop turn, if enough keys have changed since the last
   * save.
   */
  saveIfDue(): void {
    const { dueRevisions = DUE_REVISIONS } = this.#options;
    if (this.#unsaved >= dueRevisions) this.#save();
  }

  /**
   * Starts saving the key index to its file, one part per event-loop turn. A save that is already in progress is
   * abandoned, because it may be at an older revision.
   */
  save(): void {
    const wasWriting = this.#writing !== null;
    this.abandon();
    this.#save();
    if (wasWriting) this.#callbacks.released();
  }

  /**
   * Saves the key index early if the member is nearly idle. Call about twice a second. A recent copy speeds up the
   * member's own crash recovery, and the startup of an observer that downloads the copy (bench/observers.ts, join).
   */
  saveIfQuiet(): void {
    const { quietRevisions = QUIET_REVISIONS } = this.#options;
    const changes = this.#changes;
    const isQuiet = changes - this.#checkedChanges < QUIET_CHANGES_MAX;
    this.#checkedChanges = changes;
    if (
      !isQuiet ||
      this.#writing !== null ||
      this.#unsaved < Math.max(quietRevisions, this.#store.index.revisionCount / 10)
    )
      return;
    // If the last attempt to start writing a checkpoint failed, wait for more key changes instead of retrying at every
    // check.
    if (this.#triedChanges >= 0 && changes - this.#triedChanges < quietRevisions) return;
    this.#triedChanges = changes;
    this.#save();
  }

  #save(): void {
    if (this.#writing !== null) return;
    const output = new Writer();
    let task: CheckpointTask | null = null;
    try {
      task = this.#store.startCheckpoint((chunk) => output.raw(chunk, 0, chunk.length));
    } catch (error) {
      // Starting a checkpoint reads the newest record, which may be corrupt.
      throwIfBroken(error);
      this.#options.log.warn("cannot write the checkpoint of the key index", { path: this.#options.path, error });
    }
    if (task === null) return;
    this.#writing = task;
    this.#savedRevision = this.#store.revision;
    this.#savedChanges = this.#changes;
    this.#file.begin();
    this.#writeSlice(task, output, this.#changes);
  }

  /** `changesBefore` is the store's count of puts and deletes at the previous slice. */
  #writeSlice(task: CheckpointTask, output: Writer, changesBefore: number): void {
    if (this.#writing !== task) return;
    const { slice = SLICE, timers } = this.#options;
    const changes = this.#changes;
    const budget = Math.ceil(slice * SLICE_SHARE_MIN) + SLICE_PER_CHANGE * (changes - changesBefore);
    const hasMore = task.step(Math.min(budget, slice));
    const next = (): void => this.#writeSlice(task, output, changes);
    if (hasMore && output.position < WRITE_BYTES) return timers.nextTurn(next);
    this.#file.append(output.bytes(), (isWritten) => {
      if (this.#writing !== task) return;
      output.reset();
      if (isWritten && hasMore) return timers.nextTurn(next);
      if (!isWritten) this.abandon();
      this.#callbacks.released();
      if (isWritten) this.#callbacks.whenFlushed(() => this.#publish(task));
    });
  }

  #publish(task: CheckpointTask): void {
    if (this.#writing !== task) return;
    this.#writing = null;
    this.#file.publish();
  }

  /**
   * Writes the whole checkpoint in one turn, at shutdown, and calls back when no file operation is in flight. Everything
   * applied must already be flushed. `done` may be called synchronously.
   */
  saveAndClose(done: () => void): void {
    const isSaved = this.#writing === null && this.#store.revision === this.#savedRevision;
    this.close(() => {
      if (!isSaved) this.#file.replaceNow((write) => writeWhole(this.#store.startCheckpoint(write)));
      done();
    });
  }

  /** Like {@link saveAndClose}, but writes no checkpoint. */
  close(done: () => void): void {
    this.abandon();
    this.#file.whenIdle(done);
  }

  /** Abandons the write in progress, if any. */
  abandon(): void {
    if (this.#writing === null) return;
    this.#writing.cancel();
    this.#writing = null;
    this.#file.discard();
  }
}

/** Runs `task` to its end. Returns false if there is no task. */
function writeWhole(task: CheckpointTask | null): boolean {
  while (task?.step(Number.MAX_SAFE_INTEGER)) {
    // Each iteration writes the next part of the checkpoint file.
  }
  return task !== null;
}

/** Returns a reader for a saved key index that was received from another member and is held in memory. */
export function readerOver(checkpoint: Uint8Array): CheckpointReader {
  let at = 0;
  return (length) => {
    at += length;
    return checkpoint.subarray(at - length, at);
  };
}

/**
 * Returns a buffered reader. It keeps the file closed between reads, because its user may stop at any byte. A read error
 * is treated as the end of the file, so the checkpoint looks truncated and is not used.
 */
function readerOf(disk: Disk, path: string, log: Log): CheckpointReader {
  let sizeBytes = withFile(disk.open(path, "read"), (file) => file.sizeBytes());
  let buffer = NO_BYTES;
  let at = 0;
  let position = 0;
  return (length) => {
    if (buffer.length - at < length) {
      const rest = buffer.length - at;
      // The requested length may come from corrupt data, so the file size caps the buffer.
      const wanted = Math.min(Math.max(BUFFER_BYTES, length) - rest, sizeBytes - position);
      const next = Buffer.allocUnsafe(rest + wanted);
      buffer.copy(next, 0, at);
      const into = next.subarray(rest);
      let read = 0;
      try {
        read = wanted === 0 ? 0 : withFile(disk.open(path, "read"), (file) => file.read(into, wanted, position));
      } catch (error) {
        throwIfBroken(error);
        log.warn("cannot read the checkpoint of the key index", { path, error });
        sizeBytes = position;
      }
      position += read;
      buffer = next.subarray(0, rest + read);
      at = 0;
    }
    const end = Math.min(at + length, buffer.length);
    const piece = buffer.subarray(at, end);
    at = end;
    return piece;
  };
}
