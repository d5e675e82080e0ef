/**
 * The `Disk` implementation on top of `node:fs`. The process creates one and passes it to every component that stores
 * files.
 *
 * System errors are thrown unchanged, except for {@link withQuotaCode}. The calls that take a callback run in libuv's
 * thread pool. The others block the event loop, and are meant for startup, shutdown and worker threads.
 *
 * Nothing is changed in the place of a member whose files are gone (write-fence.ts).
 */

import fs, { openSync } from "node:fs";
// Next.js's file tracing crashes on `fs.constants` in a file that has imported the name `constants`.
import { constants as osConstants } from "node:os";
import { type Disk, type DiskFile, NO_BYTES, type VolumeSpace } from "@quorate/platform";
import { exists } from "./file-lookup.ts";
import { checkMemory } from "./memory-check.ts";
import { pathOfDescriptor } from "./unlinked-file.ts";
import { volumeSpace, volumeSpaceInBackground } from "./volume-space.ts";
import { checkWritable, checkWritableInBackground, fenceAround } from "./write-fence.ts";

/**
 * How `writeDurably` persists bytes:
 * - "dsync": one write to a file descriptor opened with O_DSYNC, which is one trip through the thread pool. Outside
 *   Linux, O_DSYNC need not reach the storage medium, while libuv's fdatasync does.
 * - "fdatasync": a write followed by fdatasync. The two trips cost the event loop about a third more
 *   (`packages/wal/bench/save.ts`).
 * - "none" (--unsafe-no-fsync): all writes stay in the page cache, and `sync` and `syncDirectory` do not flush them
 *   either. They survive a process crash, but not a host crash.
 */
export type DurableWriteMethod = "dsync" | "fdatasync" | "none";

export interface NodeDiskOptions {
  /** Default: "dsync" on Linux, "fdatasync" elsewhere. */
  readonly durableWriteMethod?: DurableWriteMethod;
  /** Default: fs.openSync. */
  readonly openFile?: OpenFile;
}

const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL } = fs.constants;
const OPEN_FLAGS = { read: O_RDONLY, write: O_RDWR, create: O_RDWR | O_CREAT | O_EXCL } as const;
const FILE_MODE = 0o600;

export class NodeDisk implements Disk {
  readonly #method: DurableWriteMethod;
  readonly #openFile: OpenFile;
  /** The devices of the directories that are measured twice a second. They cannot change under a running member. */
  readonly #devices = new Map<string, number>();

  constructor(options: NodeDiskOptions = {}) {
    this.#openFile = options.openFile ?? fs.openSync;
    this.#method = options.durableWriteMethod ?? (process.platform === "linux" ? "dsync" : "fdatasync");
  }

  /** Creates a directory with mode 0700. The parent must exist, and the directory must not. */
  makeDirectory(path: string): void {
    checkWritable(path);
    fs.mkdirSync(path, { mode: 0o700 });
  }

  readDirectory(path: string): string[] {
    return fs.readdirSync(path).sort();
  }

  exists(path: string): boolean {
    return exists(path);
  }

  /** Replaces `to` if it exists. */
  rename(from: string, to: string): void {
    checkWritable(to);
    fenceAround(from)?.leaving?.(from);
    fenceAround(to)?.leaving?.(to, true);
    try {
      fs.renameSync(from, to);
    } catch (error) {
      throw withQuotaCode(error as Error);
    }
  }

  renameInBackground(from: string, to: string, done: (error: Error | null) => void): void {
    checkWritableInBackground(to).then(() => {
      fenceAround(from)?.leaving?.(from);
      fenceAround(to)?.leaving?.(to, true);
      fs.rename(from, to, (error) => done(error === null ? null : withQuotaCode(error)));
    }, done);
  }

  /** Removes a file or an empty directory. */
  remove(path: string): void {
    checkWritable(path);
    fenceAround(path)?.leaving?.(path);
    if (fs.lstatSync(path).isDirectory()) fs.rmdirSync(path);
    else fs.unlinkSync(path);
  }

  removeInBackground(path: string, done: (error: Error | null) => void): void {
    checkWritableInBackground(path).then(() => {
      fenceAround(path)?.leaving?.(path);
      fs.unlink(path, done);
    }, done);
  }

  syncDirectory(path: string): void {
    if (this.#method === "none") return;
    const descriptor = this.#openFile(path, fs.constants.O_RDONLY);
    try {
      fs.fsyncSync(descriptor);
    } finally {
      fs.closeSync(descriptor);
    }
  }

  syncDirectoryInBackground(path: string, done: (error: Error | null) => void): void {
    if (this.#method === "none") {
      process.nextTick(done, null);
      return;
    }
    let descriptor: number;
    try {
      descriptor = this.#openFile(path, fs.constants.O_RDONLY);
    } catch (error) {
      process.nextTick(done, error);
      return;
    }
    fs.fsync(descriptor, (error) => {
      fs.closeSync(descriptor);
      done(error);
    });
  }

  /** A file that the member holds is read even if it was deleted or replaced. */
  open(path: string, mode: "read" | "write" | "create"): DiskFile {
    try {
      if (mode !== "read") checkWritable(path);
      const held = mode === "read" ? (fenceAround(path)?.files.get(path) ?? null) : null;
      const descriptor = reopen(held, path, OPEN_FLAGS[mode], this.#openFile);
      if (mode !== "read") fenceAround(path)?.opened?.(path, descriptor);
      return new NodeDiskFile(path, descriptor, this.#method, this.#openFile);
    } catch (error) {
      throw withQuotaCode(error as Error);
    }
  }

  /** Uses the `openFile` option only if file descriptors have run out, because that function can free one. */
  createInBackground(path: string, done: (error: Error | null, file: DiskFile | null) => void): void {
    const opened = (error: Error | null, descriptor: number): void => {
      if (error === null) {
        fenceAround(path)?.opened?.(path, descriptor);
        return done(null, new NodeDiskFile(path, descriptor, this.#method, this.#openFile));
      }
      if (!isOutOfDescriptors(error)) return done(withQuotaCode(error), null);
      let file: DiskFile;
      try {
        file = this.open(path, "create");
      } catch (failure) {
        return done(failure as Error, null);
      }
      done(null, file);
    };
    checkWritableInBackground(path).then(
      () => fs.open(path, OPEN_FLAGS.create, FILE_MODE, opened),
      (refusal: Error) => done(refusal, null),
    );
  }

  spaceOf(directory: string): VolumeSpace {
    return volumeSpace(directory);
  }

  spaceInBackground(directory: string, done: (error: Error | null, space: VolumeSpace | null) => void): void {
    const measured: typeof done = (error, space) => {
      if (space !== null) this.#devices.set(directory, space.device);
      done(error, space);
    };
    volumeSpaceInBackground(directory, measured, this.#devices.get(directory));
  }
}

/**
 * Sets the code and message of an EDQUOT error, which Node reports as an unknown error. Returns other errors unchanged.
 */
export function withQuotaCode(error: NodeJS.ErrnoException): Error {
  if (error.errno !== -osConstants.errno.EDQUOT) return error;
  return Object.assign(error, { code: "EDQUOT", message: `EDQUOT: disk quota exceeded, ${error.syscall}` });
}

class NodeDiskFile implements DiskFile {
  readonly path: string;
  readonly #method: DurableWriteMethod;
  readonly #openFile: OpenFile;
  readonly #descriptor: number;
  /** The O_DSYNC file descriptor for `writeDurably`, opened on first use. -1 until then. */
  #syncedDescriptor = -1;
  #isOpen = true;

  // The state of the durable write in progress. `#done` is null if there is none.
  #from: Uint8Array = NO_BYTES;
  #start = 0;
  #end = 0;
  #position = 0;
  #done: ((error: Error | null) => void) | null = null;
  readonly #onWritten: (error: Error | null, written: number) => void = (error, written) =>
    this.#written(error, written);
  readonly #onSynced: (error: Error | null) => void = (error) => this.#finish(error);

  constructor(path: string, descriptor: number, method: DurableWriteMethod, openFile: OpenFile) {
    this.#openFile = openFile;
    this.path = path;
    this.#descriptor = descriptor;
    this.#method = method;
  }

  sizeBytes(): number {
    return fs.fstatSync(this.#descriptor).size;
  }

  read(into: Uint8Array, length: number, position: number): number {
    checkMemory();

    let done = 0;
    while (done < length) {
      const read = fs.readSync(this.#descriptor, into, done, length - done, position + done);
      if (read === 0) break;
      done += read;
    }
    return done;
  }

  write(from: Uint8Array, start: number, end: number, position: number): void {
    try {
      for (let at = start; at < end;) {
        at += fs.writeSync(this.#descriptor, from, at, end - at, position + at - start);
      }
    } catch (error) {
      throw withQuotaCode(error as Error);
    }
  }

  sync(): void {
    if (this.#method !== "none") fs.fdatasyncSync(this.#descriptor);
  }

  writeDurably(
    from: Uint8Array,
    start: number,
    end: number,
    position: number,
    done: (error: Error | null) => void,
  ): void {
    if (this.#done !== null) throw new Error(`a durable write to ${this.path} is already in progress`);
    if (this.#method === "dsync" && this.#syncedDescriptor < 0) {
      this.#syncedDescriptor = reopen(this.#descriptor, this.path, O_RDWR | fs.constants.O_DSYNC, this.#openFile);
    }
    this.#from = from;
    this.#start = start;
    this.#end = end;
    this.#position = position;
    this.#done = done;
    this.#writeOn();
  }

  truncate(sizeBytes: number): void {
    fs.ftruncateSync(this.#descriptor, sizeBytes);
  }

  truncateDurably(sizeBytes: number, done: (error: Error | null) => void): void {
    if (this.#done !== null) throw new Error(`a durable write to ${this.path} is already in progress`);
    this.#done = done;
    fs.ftruncate(this.#descriptor, sizeBytes, (error) => {
      if (error !== null || this.#method === "none") this.#finish(error);
      else fs.fdatasync(this.#descriptor, this.#onSynced);
    });
  }

  /** Closing twice does nothing. */
  close(): void {
    if (!this.#isOpen) return;
    if (this.#done !== null) throw new Error(`a durable write to ${this.path} is under way`);
    this.#isOpen = false;
    fs.closeSync(this.#descriptor);
    if (this.#syncedDescriptor >= 0) fs.closeSync(this.#syncedDescriptor);
  }

  #writeOn(): void {
    const descriptor = this.#method === "dsync" ? this.#syncedDescriptor : this.#descriptor;
    fs.write(descriptor, this.#from, this.#start, this.#end - this.#start, this.#position, this.#onWritten);
  }

  #written(error: Error | null, written: number): void {
    if (error !== null) {
      this.#finish(error);
      return;
    }
    this.#start += written;
    this.#position += written;
    // A signal or a full disk can cause a short write, so continue with the rest.
    if (this.#start < this.#end) this.#writeOn();
    else if (this.#method === "fdatasync") fs.fdatasync(this.#descriptor, this.#onSynced);
    else this.#finish(null);
  }

  /** Completes the write. It clears the state first, because `done` may start the next write. */
  #finish(error: Error | null): void {
    const done = this.#done!;
    this.#done = null;
    this.#from = NO_BYTES;
    done(error === null ? null : withQuotaCode(error));
  }
}

/** A function with the same contract as fs.openSync. */
export type OpenFile = (path: string, flags: number, mode?: number) => number;

/**
 * Returns an open function that frees a file descriptor and retries on EMFILE or ENFILE, because a member that cannot
 * open its next WAL file must exit. http/connection-limiter.ts reserves file descriptors, but the limit may be lowered
 * at runtime, and the whole host may run out.
 *
 * `freeDescriptor` synchronously closes one nonessential file descriptor, and returns false if there is none left.
 */
export function openingWith(freeDescriptor: () => boolean): OpenFile {
  return (path, flags, mode) => {
    for (;;) {
      try {
        return openSync(path, flags, mode);
      } catch (error) {
        if (!isOutOfDescriptors(error as Error) || !freeDescriptor()) throw error;
      }
    }
  };
}

/**
 * Opens an open file once more, even if `path` has since been deleted or names another file. Without a descriptor, or
 * without /proc, it opens `path`. Throws system errors.
 */
export function reopen(descriptor: number | null, path: string, flags: number, openFile: OpenFile): number {
  // Outside Linux, the path of a descriptor ignores flags such as O_DSYNC.
  if (descriptor === null || (process.platform !== "linux" && flags !== O_RDONLY))
    return openFile(path, flags, FILE_MODE);
  try {
    return openFile(pathOfDescriptor(descriptor), flags);
  } catch {
    return openFile(path, flags);
  }
}

function isOutOfDescriptors({ code }: NodeJS.ErrnoException): boolean {
  return code === "EMFILE" || code === "ENFILE";
}
