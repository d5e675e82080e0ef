/**
 * Writes the file of the key index checkpoint (index-checkpoint.ts): into a temporary file, which is then renamed.
 * Failures are only logged, because the file is a cache.
 *
 * A running member does all of it in the background, one operation at a time and in the order of the calls. So a new
 * checkpoint may begin while the previous one is still being renamed or removed.
 *
 * The background writes are durable, although a cache need not be. Otherwise the whole file would collect in the page
 * cache, and ext4 would write it at once when it replaces the old file, which delays the WAL by tens of milliseconds
 * (bench/node-leases.ts).
 */
import { type Disk, type DiskFile, type Log, throwIfBroken } from "@quorate/platform";

type Operation = (done: (error: Error | null) => void) => void;

export class IndexCheckpointFile {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #temporary: string;
  readonly #log: Log;
  /** The first operation is in flight. A checkpoint queues at most four. */
  readonly #operations: Operation[] = [];
  readonly #idleWaiters: (() => void)[] = [];
  /** The open temporary file; null if there is none, or if it could not be created. */
  #file: DiskFile | null = null;
  #position = 0;

  constructor(disk: Disk, path: string, log: Log) {
    this.#disk = disk;
    this.#path = path;
    this.#temporary = `${path}.tmp`;
    this.#log = log;
  }

  /** Creates an empty temporary file. {@link publish} or {@link discard} must follow. */
  begin(): void {
    this.#enqueue((done) =>
      // A crash may have left a temporary file. If it cannot be removed, the creation fails.
      this.#disk.removeInBackground(this.#temporary, () =>
        this.#disk.createInBackground(this.#temporary, (error, file) => {
          this.#file = file;
          this.#position = 0;
          done(error);
        }),
      ),
    );
  }

  /**
   * Appends `bytes`, which are borrowed until `appended` is called. If `isWritten` is false, the caller must discard the
   * file. `appended` may be called synchronously.
   */
  append(bytes: Uint8Array, appended: (isWritten: boolean) => void): void {
    this.#enqueue((done) => {
      const written = (error: Error | null): void => {
        this.#position += bytes.length;
        appended(this.#file !== null && error === null);
        done(error);
      };
      if (this.#file === null) return written(null);
      try {
        this.#file.writeDurably(bytes, 0, bytes.length, this.#position, written);
      } catch (error) {
        written(error as Error);
      }
    });
  }

  /** Replaces the checkpoint with the temporary file. */
  publish(): void {
    this.#enqueue((done) => {
      if (this.#close()) this.#disk.renameInBackground(this.#temporary, this.#path, done);
      else done(null);
    });
  }

  /** Removes the temporary file. */
  discard(): void {
    this.#enqueue((done) => {
      if (this.#close()) this.#disk.removeInBackground(this.#temporary, done);
      else done(null);
    });
  }

  /** Calls back when no operation is in flight, synchronously if none is. */
  whenIdle(done: () => void): void {
    if (this.#operations.length === 0) done();
    else this.#idleWaiters.push(done);
  }

  /**
   * Replaces the checkpoint synchronously and without an fsync, at shutdown. `produce` passes the contents to `write`,
   * and returns false if there are none. No background operation may be in flight.
   */
  replaceNow(produce: (write: (chunk: Uint8Array) => void) => boolean): void {
    const disk = this.#disk;
    let isComplete = false;
    this.#attempt(() => {
      if (disk.exists(this.#temporary)) disk.remove(this.#temporary);
      const file = disk.open(this.#temporary, "create");
      let position = 0;
      this.#file = file;
      let isIntact = true;
      const hasContents = produce((chunk) => {
        isIntact &&= this.#attempt(() => file.write(chunk, 0, chunk.length, position));
        position += chunk.length;
      });
      isComplete = hasContents && isIntact;
    });
    if (!this.#close()) return;
    this.#attempt(() => (isComplete ? disk.rename(this.#temporary, this.#path) : disk.remove(this.#temporary)));
  }

  /** Closes the temporary file. Returns false if it was not open, or if closing failed. */
  #close(): boolean {
    const file = this.#file;
    this.#file = null;
    return file !== null && this.#attempt(() => file.close());
  }

  #enqueue(operation: Operation): void {
    if (this.#operations.push(operation) === 1) this.#runFirst();
  }

  #runFirst(): void {
    this.#operations[0]!((error) => {
      if (error !== null) this.#warn(error);
      this.#operations.shift();
      if (this.#operations.length > 0) this.#runFirst();
      else for (const done of this.#idleWaiters.splice(0)) done();
    });
  }

  #attempt(work: () => void): boolean {
    try {
      work();
      return true;
    } catch (error) {
      this.#warn(error);
      return false;
    }
  }

  #warn(error: unknown): void {
    throwIfBroken(error);
    this.#log.warn("cannot write the checkpoint of the key index", { path: this.#path, error });
  }
}
