/**
 * Keeps a checkpoint of the key index in a file next to the database, so that startup reads one file instead of every
 * record. The file is a cache: it is verified by checksums and against the database, and if it is missing or corrupt,
 * startup is only slower. So nothing here is fsynced, and failures are only logged.
 *
 *   index.tmp ── written in slices ──▶ complete ── database flushed past it ──▶ index
 */
import type { CheckpointReader, Store } from "@quorate/mvcc";
import { type Disk, type DiskFile, type Log, NO_BYTES, type Timers, throwIfBroken } from "@quorate/platform";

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
   * tenth of the number of keys. Default 50000.
   */
  readonly quietRevisions?: number;
  /** The number of keys and revisions written per event-loop turn. Default 20000, about 2 ms. */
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
 * The divisor for the amount of the key index that is written per event-loop turn while the member is nearly idle. Such
 * a member thus saves its key index in smaller parts than usual.
 */
const QUIET_SLICES = 8;
const BUFFER_BYTES = 1024 * 1024;

export interface IndexCheckpointCallbacks {
  /** Calls back when everything applied so far is durable in storage. */
  whenFlushed(done: () => void): void;
  /** Called when saving the key index no longer blocks compaction. */
  released(): void;
}

export class IndexCheckpoint {
  readonly #options: IndexCheckpointOptions;

  constructor(options: IndexCheckpointOptions) {
    this.#options = options;
  }

  get path(): string {
    return this.#options.path;
  }

  /** Returns a reader of the checkpoint file, or undefined if the file does not exist. */
  reader(): CheckpointReader | undefined {
    const { disk, path, log } = this.#options;
    if (!disk.exists(path)) return undefined;
    try {
      return readerOf(disk.open(path, "read"), log);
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
    return new IndexCheckpointWriter(this.#options, store, callbacks);
  }
}

export class IndexCheckpointWriter {
  readonly #options: IndexCheckpointOptions;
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
  #writing: CheckpointWrite | null = null;

  constructor(options: IndexCheckpointOptions, store: Store, callbacks: IndexCheckpointCallbacks) {
    this.#options = options;
    this.#store = store;
    this.#callbacks = callbacks;
    this.#savedRevision = options.disk.exists(options.path) ? store.revision : 0;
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
    const { dueRevisions = DUE_REVISIONS, slice = SLICE } = this.#options;
    if (this.#unsaved >= dueRevisions) this.#save(slice);
  }

  /**
   * Starts saving the key index to its file, one part per event-loop turn. A save that is already in progress is
   * abandoned, because it may be at an older revision.
   */
  save(): void {
    const wasWriting = this.#writing !== null;
    this.abandon();
    this.#save(this.#options.slice ?? SLICE);
    if (wasWriting) this.#callbacks.released();
  }

  /**
   * Saves the key index early if the member is nearly idle. Call about twice a second. A recent copy speeds up the
   * member's own crash recovery, and the startup of an observer (a read replica) that downloads the copy
   * (bench/observers.ts, join).
   */
  saveIfQuiet(): void {
    const { quietRevisions = QUIET_REVISIONS, slice = SLICE } = this.#options;
    const changes = this.#changes;
    const isQuiet = changes - this.#checkedChanges < QUIET_CHANGES_MAX;
    this.#checkedChanges = changes;
    if (!isQuiet || this.#writing !== null || this.#unsaved < Math.max(quietRevisions, this.#store.keyCount / 10))
      return;
    // If the last attempt to start writing a checkpoint failed, wait for more key changes instead of retrying at every
    // check.
    if (this.#triedChanges >= 0 && changes - this.#triedChanges < quietRevisions) return;
    this.#triedChanges = changes;
    this.#save(Math.ceil(slice / QUIET_SLICES));
  }

  #save(budget: number): void {
    if (this.#writing !== null) return;
    const writing = this.#begin();
    if (writing === null) return;
    this.#writing = writing;
    const slice = (): void => {
      if (this.#writing !== writing) return; // This checkpoint write was abandoned in the meantime.
      if (writing.step(budget)) {
        this.#options.timers.nextTurn(slice);
        return;
      }
      this.#callbacks.released();
      this.#callbacks.whenFlushed(() => {
        if (this.#writing !== writing) return;
        this.#writing = null;
        writing.publish();
      });
    };
    slice();
  }

  /** Writes the whole checkpoint synchronously, at shutdown. Everything applied must already be flushed. */
  saveNow(): void {
    const hadBegun = this.#writing !== null;
    this.abandon();
    if (!hadBegun && this.#store.revision === this.#savedRevision) return;
    const writing = this.#begin();
    if (writing === null) return;
    while (writing.step(Number.MAX_SAFE_INTEGER)) {
      // Each iteration writes the next part of the checkpoint file.
    }
    writing.publish();
  }

  /** Abandons the write in progress, if any. */
  abandon(): void {
    this.#writing?.abandon();
    this.#writing = null;
  }

  #begin(): CheckpointWrite | null {
    const { disk, path, log } = this.#options;
    try {
      const writing = new CheckpointWrite(disk, path, log);
      if (!writing.begin(this.#store)) return null;
      this.#savedRevision = this.#store.revision;
      this.#savedChanges = this.#changes;
      return writing;
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot write the checkpoint of the key index", { path, error });
      return null;
    }
  }
}

/** One write of a checkpoint: into a temporary file, which is then renamed. */
class CheckpointWrite {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #log: Log;
  readonly #file: DiskFile;
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #buffered = 0;
  #position = 0;
  #task: ReturnType<Store["startCheckpoint"]> = null;
  #failure: unknown = null;

  constructor(disk: Disk, path: string, log: Log) {
    this.#disk = disk;
    this.#path = path;
    this.#log = log;
    if (disk.exists(this.#temporary)) disk.remove(this.#temporary);
    this.#file = disk.open(this.#temporary, "create");
  }

  get #temporary(): string {
    return `${this.#path}.tmp`;
  }

  /** Returns false if the store can't write a checkpoint now. */
  begin(store: Store): boolean {
    this.#task = store.startCheckpoint((chunk) => this.#write(chunk));
    if (this.#task === null) this.#discard();
    return this.#task !== null;
  }

  /**
   * Writes the next part of the key index to the file; `budget` limits the size of the part. Returns false when the
   * file is complete.
   */
  step(budget: number): boolean {
    try {
      if (this.#failure === null && this.#task!.step(budget)) return true;
      if (this.#failure === null) this.#drain();
    } catch (error) {
      throwIfBroken(error);
      this.#failure ??= error;
    }
    this.#task!.cancel();
    return false;
  }

  publish(): void {
    if (this.#failure !== null) {
      this.#log.warn("cannot write the checkpoint of the key index", { path: this.#path, error: this.#failure });
      this.#discard();
      return;
    }
    try {
      this.#file.close();
      this.#disk.rename(this.#temporary, this.#path);
    } catch (error) {
      throwIfBroken(error);
      this.#log.warn("cannot rename the checkpoint of the key index into place", { path: this.#path, error });
    }
  }

  /** Abandons the write. May be called at any point before `publish`. */
  abandon(): void {
    this.#task!.cancel();
    this.#discard();
  }

  #write(chunk: Uint8Array): void {
    if (this.#failure !== null) return;
    try {
      if (this.#buffered + chunk.length > BUFFER_BYTES) this.#drain();
      if (chunk.length > BUFFER_BYTES) {
        this.#file.write(chunk, 0, chunk.length, this.#position);
        this.#position += chunk.length;
      } else {
        this.#buffer.set(chunk, this.#buffered);
        this.#buffered += chunk.length;
      }
    } catch (error) {
      throwIfBroken(error);
      this.#failure = error;
    }
  }

  #drain(): void {
    this.#file.write(this.#buffer, 0, this.#buffered, this.#position);
    this.#position += this.#buffered;
    this.#buffered = 0;
  }

  #discard(): void {
    try {
      this.#file.close();
      this.#disk.remove(this.#temporary);
    } catch (error) {
      throwIfBroken(error);
      this.#log.warn("cannot remove an unfinished checkpoint", { path: this.#temporary, error });
    }
  }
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
 * Returns a buffered reader that closes the file after its last byte. A read error is treated as the end of the file,
 * so the checkpoint looks truncated and is not used.
 */
function readerOf(file: DiskFile, log: Log): CheckpointReader {
  let sizeBytes = file.sizeBytes();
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
        read = wanted === 0 ? 0 : file.read(into, wanted, position);
      } catch (error) {
        throwIfBroken(error);
        log.warn("cannot read the checkpoint of the key index", { path: file.path, error });
        sizeBytes = position;
      }
      position += read;
      buffer = next.subarray(0, rest + read);
      at = 0;
      if (position === sizeBytes && read > 0) file.close();
    }
    const end = Math.min(at + length, buffer.length);
    const piece = buffer.subarray(at, end);
    at = end;
    return piece;
  };
}
