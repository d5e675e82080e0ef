/**
 * Manages a member's database directories on the real disk (see member/src/startup/database-set.ts), and the snapshot
 * files created from the databases. At startup it converts databases of an earlier release, and removes snapshot files
 * left by a crash.
 */
import { close, mkdirSync, openSync, read, readdirSync, rmSync } from "node:fs";
import { DatabaseSet, type Databases, databasesIn, type OutgoingFile, removeSnapshotFiles } from "@quorate/member";
import type { Storage, StoragePlatform } from "@quorate/mvcc";
import { assert, type Log } from "@quorate/platform";
import { needsConversion } from "../storage/legacy-format/format-detection.ts";
import { storageDisk } from "../storage/storage-disk.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { WitnessMarkerFile } from "./witness-marker.ts";

export class DatabaseDirectories extends DatabaseSet implements Databases {
  readonly witnessMarker: WitnessMarkerFile;
  readonly #directory: string;
  readonly #snapshotDirectory: string;
  readonly #log: Log;
  readonly #machine: StoragePlatform;
  #outgoingCount = 0;

  /** Both directories must belong exclusively to this member. `snapshotDirectory` is created if it is missing. */
  constructor(directory: string, snapshotDirectory: string, log: Log, machine: StoragePlatform = storageMachine()) {
    super({ platform: machine, directory, log });
    this.witnessMarker = new WitnessMarkerFile(directory, log);
    this.#directory = directory;
    this.#snapshotDirectory = snapshotDirectory;
    this.#log = log;
    this.#machine = machine;
    mkdirSync(snapshotDirectory, { recursive: true, mode: 0o700 });
  }

  /** True if there is a database. */
  hasState(): boolean {
    return hasDatabase(this.#directory);
  }

  /**
   * Converts databases written by an earlier release. Call it before {@link open}, which rejects those. `onProgress`
   * receives a status line every few seconds. Rejects with StorageCorruptError or ConversionError.
   */
  async convert(onProgress: (text: string) => void = () => {}): Promise<void> {
    const directories = databasesIn(this.#machine.disk, this.#directory).filter((directory) =>
      needsConversion(this.#machine.disk, directory),
    );
    if (directories.length === 0) return;
    const { convertInThread } = await import("../storage/legacy-format/conversion-thread.ts");
    await convertInThread(directories, { log: this.#log, onProgress });
  }

  override open(): Storage[] {
    removeSnapshotFiles(this.#machine.disk, this.#snapshotDirectory);
    return super.open();
  }

  outgoingPath(): string {
    this.#outgoingCount++;
    return `${this.#snapshotDirectory}/outgoing-${this.#outgoingCount}.db`;
  }

  openOutgoing(path: string): OutgoingFile {
    const descriptor = openSync(path, "r");
    rmSync(path);
    return new DescriptorFile(descriptor);
  }

  freeBytes(): number {
    return this.#machine.freeBytes(this.#snapshotDirectory);
  }
}

/** True if there is a database in a member's directory. */
export function hasDatabase(directory: string): boolean {
  return databasesIn(storageDisk(true).disk, directory).some((each) => readdirSync(each).length > 0);
}

class DescriptorFile implements OutgoingFile {
  readonly #descriptor: number;
  #readings = 0;
  #isClosed = false;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  read(into: Uint8Array, position: number, done: (error: Error | null, readBytes: number) => void): void {
    assert(!this.#isClosed, "a closed file is not read");
    this.#readings++;
    let at = 0;
    const next = (): void => {
      read(this.#descriptor, into, at, into.length - at, position + at, (error, readBytes) => {
        at += readBytes ?? 0;
        if (error === null && readBytes > 0 && at < into.length && !this.#isClosed) return next();
        this.#readings--;
        if (!this.#isClosed) done(error, at);
        else if (this.#readings === 0) this.#release();
      });
    };
    next();
  }

  /**
   * Closes the file descriptor once no read is pending, because the kernel may immediately reuse its number for another
   * file.
   */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#readings === 0) this.#release();
  }

  #release(): void {
    // Errors are ignored, because the file is read-only and already unlinked.
    close(this.#descriptor, () => {});
  }
}
