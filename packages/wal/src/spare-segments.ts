/**
 * Preallocates the next WAL segment (a spare) before the current one is full, so that rollover causes no delay. `Wal`
 * calls `advance` after each save, `take` when it needs a segment, and `offer` when it releases a segment whose entries
 * it no longer needs.
 *
 * A spare has its final name from the start, and becomes part of the WAL when its first batch is written. A released
 * segment is recycled by renaming and is ready immediately, since its blocks are allocated. Otherwise a new file is
 * zero-filled piece by piece between saves, twice as fast as the current segment fills. Filling needs no timer and
 * stops when the WAL is idle. It also pauses during large saves, which gain little from preallocation and would have
 * each byte written twice.
 *
 *   absent ──advance──▶ filling ──last piece──▶ ready ──take──▶ (in the WAL)
 *                          └────take: the rest stays sparse, slower to write but as safe──────▶ (in the WAL)
 *
 * Invariants:
 *
 *   - A spare is used only once its directory entry is durable, or a crash could lose the file with its acknowledged data.
 *   - Segments are released oldest first, each durably before the next, so that a crash never leaves a gap in the WAL.
 *   - One step (a write of zeroes, a resize, or a change to the directory with its fsync) is in flight at a time. Any of
 *     them may wait for unrelated writes to the file system, so they run in the background.
 *
 * An idle WAL needs only one spare ({@link SpareSegments.trim}). On a nearly full volume, the caller limits the number
 * of spares ({@link SpareSegments.keep}). If the disk is full, filling is retried after the WAL has grown a little
 * more. Any other error makes the WAL unusable.
 */
import { assert, type Disk, type DiskFile, isNoSpace, type Log, nullOnError } from "@quorate/platform";
import { diskError, WalIoError, WalNoSpaceError } from "./errors.ts";
import { PAGE_BYTES, segmentName } from "./format.ts";

const SLICE_BYTES = 262_144;
/** After a save of at least this size, zero-filling of the next spare segment is skipped. */
const LARGE_SAVE_BYTES = SLICE_BYTES;
/**
 * The maximum number of spare segments (files kept ready for the WAL to grow into). Old segments are recycled as spares
 * up to this number, and deleted beyond it. Under load, the WAL grows and shrinks by a few segments between two
 * database commits.
 */
const SPARES_MAX = 4;
/**
 * If zero-filling a spare segment fails because the disk is full, it is retried after the WAL has grown by another 1/16
 * of a segment.
 */
const RETRY_SHARE = 16;

export interface SpareLimit {
  /** The maximum number of spare segments to keep. Any more are deleted. */
  readonly count: number;
  /**
   * If true, a spare segment is preallocated (zero-filled) immediately, so that the WAL can continue if another program
   * fills the volume. If false, no spare segment is preallocated.
   */
  readonly prepares: boolean;
}

interface SpareSegment {
  readonly sequence: number;
  readonly file: DiskFile;
  /** The number of bytes of the spare segment whose disk blocks are allocated. */
  filledBytes: number;
}

interface ReleasedSegment {
  readonly path: string;
  readonly sizeBytes: number;
}

interface SpareSegmentsOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly segmentBytes: number;
  readonly log: Log;
  /** The sequence number of the first spare segment, which is the next segment that the WAL will write. */
  readonly nextSequence: number;
}

export class SpareSegments {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segmentBytes: number;
  readonly #log: Log;
  readonly #zeroes: Buffer;
  readonly #spares: SpareSegment[] = [];
  /** The segments that the WAL no longer needs and that are not yet recycled or deleted, oldest first. */
  readonly #released: ReleasedSegment[] = [];
  #nextSequence: number;
  #usedBytes = 0;
  /** Zero-filling of the spare segment is postponed until the current segment holds this many bytes. */
  #notBeforeBytes = 0;
  #isSaveLarge = false;
  /** True from {@link trim} until the next save. */
  #isIdle = false;
  /** The limit on spare segments that {@link keep} has set; null for the default. */
  #limit: SpareLimit | null = null;
  /**
   * The background disk operation in flight, or null. `spare` is the affected spare segment, which cannot be used until
   * the operation completes; it is null if no existing spare is affected. `changesDirectory` is true while a file is
   * being created, renamed or deleted.
   */
  #step: { readonly spare: SpareSegment | null; readonly changesDirectory?: boolean } | null = null;
  /** The callers of {@link close} that wait for the change to the directory that is in flight. */
  readonly #closeWaiters: (() => void)[] = [];
  #isClosed = false;
  #failure: Error | null = null;
  #waiting: (() => void) | null = null;

  constructor(options: SpareSegmentsOptions) {
    this.#disk = options.disk;
    this.#directory = options.directory;
    this.#segmentBytes = options.segmentBytes;
    this.#log = options.log;
    this.#nextSequence = options.nextSequence;
    this.#zeroes = Buffer.alloc(Math.min(SLICE_BYTES, options.segmentBytes));
  }

  get sizeBytes(): number {
    let total = 0;
    for (const spare of this.#spares) total += spare.filledBytes;
    for (const segment of this.#released) total += segment.sizeBytes;
    return total;
  }

  /**
   * Adds a spare segment that was found while opening the WAL, and takes ownership of its file. `sequence` must be the
   * next unused sequence number.
   */
  adopt(sequence: number, file: DiskFile): void {
    assert(sequence === this.#nextSequence + this.#spares.length, "spare segments continue the sequence");
    const filledBytes = Math.min(file.sizeBytes(), this.#segmentBytes);
    this.#spares.push({ sequence, file, filledBytes: filledBytes - (filledBytes % PAGE_BYTES) });
  }

  /**
   * The error of a failed disk operation on a spare segment, or null. Running out of space while zero-filling does not
   * count as a failure.
   */
  get failure(): Error | null {
    return this.#failure;
  }

  /** True if the number of spare segments is below the limit, so that another file can become a spare. */
  get hasRoom(): boolean {
    return this.#spares.length < (this.#limit?.count ?? SPARES_MAX);
  }

  /** The bytes preallocated in spare segments, which the WAL can write even if the volume has no free space. */
  get filledBytes(): number {
    return this.#spares.reduce((total, spare) => total + spare.filledBytes, 0);
  }

  /** Sets the limit on spare (preallocated) segments; null restores the default. Throws disk errors. */
  keep(limit: SpareLimit | null): void {
    this.#limit = limit;
    this.#beginStep();
  }

  /**
   * Deletes all spare segments but one, in the background, until the next save. A limit set by {@link keep} takes
   * precedence, because a nearly full volume might not give the space back. Throws disk errors.
   */
  trim(): void {
    this.#isIdle = true;
    this.#beginStep();
  }

  /**
   * Continues preallocating (zero-filling) the next segment, if more of it should be ready by now. `usedBytes` is the
   * written part of the current segment, and `saveBytes` is the size of the last save. Throws disk errors, including
   * the error of an earlier background operation.
   */
  advance(usedBytes: number, saveBytes: number): void {
    this.#usedBytes = usedBytes;
    this.#isIdle = false;
    this.#isSaveLarge = saveBytes >= LARGE_SAVE_BYTES;
    this.#beginStep();
  }

  /**
   * Returns the next segment, with a durable directory entry and a size of `sizeBytes`, which is larger than usual for
   * a large entry. The caller takes ownership. If that segment needs a background operation first, returns null and
   * calls `again` when the operation completes. Throws disk errors.
   */
  take(sizeBytes: number, again: () => void): SpareSegment | null {
    if (this.#failure !== null) throw this.#failure;
    const spare = this.#spares[0];
    if (spare === undefined || spare === this.#step?.spare || spare.file.sizeBytes() !== sizeBytes) {
      this.#waiting = again;
      if (this.#step !== null) return null;
      if (spare === undefined) this.#create({ isNeeded: true });
      else this.#resize(spare, sizeBytes);
      return null;
    }
    // An operator who needs space may have deleted the spare segment. Writes to its open file would succeed, and would
    // be lost at the next start.
    if (nullOnError(() => this.#disk.exists(spare.file.path)) !== true) {
      this.#failure = new WalIoError("continue in", spare.file.path, new Error("the file is deleted or inaccessible"));
      throw this.#failure;
    }
    this.#spares.shift();
    this.#nextSequence++;
    this.#usedBytes = 0;
    this.#notBeforeBytes = 0;
    return spare;
  }

  /**
   * Queues a segment that the WAL has released, to be recycled as a spare or deleted. Segments are processed in the
   * order of these calls. Throws disk errors.
   */
  offer(segment: ReleasedSegment): void {
    this.#released.push(segment);
    this.#beginStep();
  }

  /**
   * Waits for a change to the directory that is in flight, recycles or deletes the other released segments
   * synchronously, and calls `done`. Closes the spare segments' files as soon as no background operation is in flight.
   */
  close(done: () => void): void {
    this.#isClosed = true;
    this.#waiting = null;
    if (this.#step?.changesDirectory === true) {
      this.#closeWaiters.push(done);
      return;
    }
    try {
      for (const segment of this.#failure === null ? this.#released.splice(0) : []) {
        this.#disk.syncDirectory(this.#directory);
        this.#recycleNow(segment);
      }
    } catch (error) {
      // Only log the failure: the segments that could not be released stay in the WAL, which remains valid.
      this.#log.warn("failed to release a WAL segment", { directory: this.#directory, error });
    }
    if (this.#step === null) this.#closeFiles();
    done();
  }

  #closeFiles(): void {
    for (const spare of this.#spares.splice(0)) spare.file.close();
  }

  /**
   * Starts the next background disk operation on the spare or released segments, unless one is already in flight.
   * Throws disk errors.
   */
  #beginStep(): void {
    if (this.#failure !== null) throw this.#failure;
    if (this.#step !== null || this.#isClosed) return;
    if (this.#removeSurplus()) return;
    if (this.#released[0] !== undefined) return this.#recycle(this.#released[0]);
    if (this.#isIdle && this.#limit === null && this.#spares.length > 1) return this.#removeNewest();
    if (this.#usedBytes < this.#notBeforeBytes || this.#limit?.prepares === false) return;
    if (this.#spares.length > 0) this.#fill();
    else this.#create({ isNeeded: false });
  }

  /**
   * Deletes the newest spare segments above the limit. Returns true if any were deleted, in which case a background
   * directory fsync is in flight. The deletion blocks, because the caller needs the space at once on a full volume.
   */
  #removeSurplus(): boolean {
    let path: string | null = null;
    while (this.#spares.length > (this.#limit?.count ?? SPARES_MAX)) {
      const { file } = this.#spares.pop()!;
      path = file.path;
      try {
        file.close();
        this.#disk.remove(path);
      } catch (error) {
        this.#failure = diskError("remove", path, error);
        throw this.#failure;
      }
    }
    if (path !== null) this.#syncName(path, null);
    return path !== null;
  }

  /** Starts deleting the newest spare segment. It holds no data, so it is no failure if the file is already gone. */
  #removeNewest(): void {
    const { file } = this.#spares.pop()!;
    const { path } = file;
    file.close();
    this.#step = { spare: null, changesDirectory: true };
    this.#disk.removeInBackground(path, (error) => {
      if (error === null || (error as NodeJS.ErrnoException).code === "ENOENT") return this.#syncName(path, null);
      this.#failure = diskError("remove", path, error);
      this.#stepDone();
    });
  }

  /** Starts renaming the oldest released segment to become a spare segment, or deleting it if no spare is wanted. */
  #recycle(segment: ReleasedSegment): void {
    const { path } = segment;
    const to = this.#sparePathFor(segment);
    const ended = (error: Error | null, isRenamed: boolean): void => {
      this.#released.shift();
      let spare: SpareSegment | null = null;
      try {
        if (error !== null) throw error;
        if (isRenamed) spare = this.#addSpare(this.#disk.open(to!, "write"), segment.sizeBytes);
      } catch (failure) {
        // Later segments must not be released after this failure, or the WAL would have a gap.
        this.#failure = diskError("recycle", path, failure);
        return this.#stepDone();
      }
      this.#syncName(path, spare);
    };
    const remove = (): void => this.#disk.removeInBackground(path, (error) => ended(error, false));
    this.#step = { spare: null, changesDirectory: true };
    if (to === null) remove();
    else this.#disk.renameInBackground(path, to, (error) => (isNoSpace(error) ? remove() : ended(error, true)));
  }

  /** Like {@link #recycle}, but synchronous. Neither the rename nor the deletion is durable yet. */
  #recycleNow(segment: ReleasedSegment): void {
    const { path } = segment;
    const to = this.#sparePathFor(segment);
    try {
      if (to === null || !this.#renameUnlessFull(path, to)) this.#disk.remove(path);
      else this.#addSpare(this.#disk.open(to, "write"), segment.sizeBytes);
    } catch (error) {
      throw diskError("recycle", path, error);
    }
  }

  /** Returns the path under which a released segment becomes a spare, or null if the segment is to be deleted. */
  #sparePathFor({ sizeBytes }: ReleasedSegment): string | null {
    return this.hasRoom && sizeBytes === this.#segmentBytes ? this.#nextSparePath() : null;
  }

  /** Returns the path of the next spare segment to be added. A {@link take} does not change it. */
  #nextSparePath(): string {
    return `${this.#directory}/${segmentName(this.#nextSequence + this.#spares.length)}`;
  }

  #addSpare(file: DiskFile, filledBytes: number): SpareSegment {
    const spare = { sequence: this.#nextSequence + this.#spares.length, file, filledBytes };
    this.#spares.push(spare);
    return spare;
  }

  /** Renames a file. Returns false if the volume has no space for the new directory entry. */
  #renameUnlessFull(from: string, to: string): boolean {
    try {
      this.#disk.rename(from, to);
      return true;
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      return false;
    }
  }

  /** Starts creating an empty spare segment. A full volume is a failure only if the WAL needs the segment now. */
  #create({ isNeeded }: { readonly isNeeded: boolean }): void {
    const path = this.#nextSparePath();
    this.#step = { spare: null, changesDirectory: true };
    this.#disk.createInBackground(path, (error, file) => {
      if (file !== null) return this.#syncName(path, this.#addSpare(file, 0));
      const failure = diskError("create", path, error);
      if (failure instanceof WalNoSpaceError && !isNeeded) this.#postpone(failure);
      else this.#failure = failure;
      this.#stepDone();
    });
  }

  #resize(spare: SpareSegment, sizeBytes: number): void {
    this.#step = { spare };
    spare.file.truncateDurably(sizeBytes, (error) => {
      if (error !== null) this.#failure = diskError("grow", spare.file.path, error);
      this.#stepDone();
    });
  }

  /** Starts the directory fsync that makes the creation, rename or deletion of `path` durable. */
  #syncName(path: string, spare: SpareSegment | null): void {
    // A closed WAL needs no fsync: `close` does one before it releases another segment, and so does the next opening.
    if (this.#isClosed) return this.#stepDone();
    this.#step = { spare };
    this.#disk.syncDirectoryInBackground(this.#directory, (error) => {
      if (error !== null) this.#failure = new WalIoError("sync the directory of", path, error);
      this.#stepDone();
    });
  }

  /**
   * Starts writing the next block of zeroes to a segment that is being preallocated, unless enough of it is already
   * filled.
   */
  #fill(): void {
    const isEager = this.#limit !== null;
    if (this.#isSaveLarge && !isEager) return;
    const spare = this.#spares.find(({ filledBytes }) => filledBytes < this.#segmentBytes);
    if (spare === undefined || (!isEager && spare.filledBytes >= 2 * this.#usedBytes + SLICE_BYTES)) return;
    this.#step = { spare };
    const sizeBytes = Math.min(this.#zeroes.length, this.#segmentBytes - spare.filledBytes);
    spare.file.writeDurably(this.#zeroes, 0, sizeBytes, spare.filledBytes, (error) => {
      if (error === null) spare.filledBytes += sizeBytes;
      else if (isNoSpace(error)) this.#postpone(error);
      else this.#failure = diskError("fill", spare.file.path, error);
      this.#stepDone();
    });
  }

  #stepDone(): void {
    this.#step = null;
    if (this.#isClosed) {
      if (this.#closeWaiters.length === 0) this.#closeFiles();
      for (const done of this.#closeWaiters.splice(0)) this.close(done);
      return;
    }
    const waiting = this.#waiting;
    this.#waiting = null;
    waiting?.();
    // The WAL was waiting for this segment and has just rolled over to it. Start no further background work, so that
    // the WAL's own write has priority. The completion of that write calls `advance` again.
    if (waiting !== null && this.#released.length === 0) return;
    try {
      this.#beginStep();
    } catch (failure) {
      this.#failure = failure as Error;
    }
  }

  #postpone(error: Error): void {
    this.#notBeforeBytes = this.#usedBytes + this.#segmentBytes / RETRY_SHARE;
    this.#log.warn("no space to preallocate the next WAL segment; retrying later", {
      directory: this.#directory,
      error,
    });
  }
}
