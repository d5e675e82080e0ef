/**
 * The machine's disk, through `node:fs`. The process makes one and hands it to every room that keeps files.
 *
 * Errors of the system are thrown as they are, but see {@link withQuotaCode}. Most calls block the event loop, and are meant for starts and rare work. The calls
 * on hot paths, `writeDurably` and `syncDirectoryInBackground`, work in a thread of libuv's pool.
 */
import fs, { openSync } from "node:fs";
import { constants } from "node:os";
import { type Disk, type DiskFile, NO_BYTES, type VolumeSpace } from "@quorate/platform";
import { volumeSpace, volumeSpaceInBackground } from "./volume-space.ts";

/**
 * How `writeDurably` gets bytes to the disk. "dsync" is one write to a descriptor opened with O_DSYNC, so one hop through
 * the thread pool; "fdatasync" is a write and then fdatasync, two hops, which cost the event loop about a third more
 * (`packages/wal/bench/save.ts`). Outside Linux O_DSYNC need not reach the medium, while libuv's fdatasync does.
 *
 * "none" (--unsafe-no-fsync) leaves all writes to the system's cache, also in `sync` and `syncDirectory`: they survive a
 * crash of the process, but not of the machine.
 */
export type DurableWriteMethod = "dsync" | "fdatasync" | "none";

interface NodeDiskOptions {
  /** Default: "dsync" on Linux, "fdatasync" elsewhere. */
  readonly durableWriteMethod?: DurableWriteMethod;
  /** Default: fs.openSync. */
  readonly openFile?: OpenFile;
}

export class NodeDisk implements Disk {
  readonly #method: DurableWriteMethod;
  readonly #openFile: OpenFile;

  constructor(options: NodeDiskOptions = {}) {
    this.#openFile = options.openFile ?? fs.openSync;
    this.#method = options.durableWriteMethod ?? (process.platform === "linux" ? "dsync" : "fdatasync");
  }

  /** The parent must exist, the directory must not. Only the owner may enter it. */
  makeDirectory(path: string): void {
    fs.mkdirSync(path, { mode: 0o700 });
  }

  readDirectory(path: string): string[] {
    return fs.readdirSync(path).sort();
  }

  exists(path: string): boolean {
    return fs.existsSync(path);
  }

  /** Replaces `to` if it exists. */
  rename(from: string, to: string): void {
    try {
      fs.renameSync(from, to);
    } catch (error) {
      throw withQuotaCode(error as Error);
    }
  }

  /** A file or an empty directory. */
  remove(path: string): void {
    if (fs.lstatSync(path).isDirectory()) fs.rmdirSync(path);
    else fs.unlinkSync(path);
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

  open(path: string, mode: "read" | "write" | "create"): DiskFile {
    const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL } = fs.constants;
    const flags = mode === "read" ? O_RDONLY : mode === "write" ? O_RDWR : O_RDWR | O_CREAT | O_EXCL;
    try {
      return new NodeDiskFile(path, this.#openFile(path, flags, 0o600), this.#method, this.#openFile);
    } catch (error) {
      throw withQuotaCode(error as Error);
    }
  }

  spaceOf(directory: string): VolumeSpace {
    return volumeSpace(directory);
  }

  spaceInBackground(directory: string, done: (error: Error | null, space: VolumeSpace | null) => void): void {
    volumeSpaceInBackground(directory, done);
  }
}

/** Node has no name for EDQUOT, and calls it an unknown error. Gives such an error its code and the system's words. */
export function withQuotaCode(error: NodeJS.ErrnoException): Error {
  if (error.errno !== -constants.errno.EDQUOT) return error;
  return Object.assign(error, { code: "EDQUOT", message: `EDQUOT: disk quota exceeded, ${error.syscall}` });
}

class NodeDiskFile implements DiskFile {
  readonly path: string;
  readonly #method: DurableWriteMethod;
  readonly #openFile: OpenFile;
  readonly #descriptor: number;
  /** For `writeDurably` with "dsync", opened when first needed; -1 until then. */
  #syncedDescriptor = -1;
  #isOpen = true;

  // The state of the durable write under way. `#done` is null if there is none.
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
      for (let at = start; at < end; ) {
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
    if (this.#done !== null) throw new Error(`a durable write to ${this.path} is under way already`);
    if (this.#method === "dsync" && this.#syncedDescriptor < 0) {
      this.#syncedDescriptor = this.#openFile(this.path, fs.constants.O_RDWR | fs.constants.O_DSYNC);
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
    // The system may take less than it was given, when a signal or a full disk interrupts it.
    if (this.#start < this.#end) this.#writeOn();
    else if (this.#method === "fdatasync") fs.fdatasync(this.#descriptor, this.#onSynced);
    else this.#finish(null);
  }

  /** Forgets the write first, because `done` may begin the next. */
  #finish(error: Error | null): void {
    const done = this.#done!;
    this.#done = null;
    this.#from = NO_BYTES;
    done(error === null ? null : withQuotaCode(error));
  }
}

/** Has the contract of fs.openSync. */
export type OpenFile = (path: string, flags: number, mode?: number) => number;

/**
 * Opens files even when the process has run out of file descriptors, by closing a connection first: a member that cannot open its
 * next log file must end. http/connection-limiter.ts keeps descriptors back, but the limit may be lowered while the member runs, and the whole
 * machine may run out.
 *
 * `freeDescriptor` closes one descriptor that the member can do without, at once; false: there is none left.
 */
export function openingWith(freeDescriptor: () => boolean): OpenFile {
  return (path, flags, mode) => {
    for (;;) {
      try {
        return openSync(path, flags, mode);
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        if ((code !== "EMFILE" && code !== "ENFILE") || !freeDescriptor()) throw error;
      }
    }
  };
}
