/**
 * Manages a member's database directories on the real disk (see member/src/startup/database-set.ts), and the snapshot
 * files created from the databases. At startup it converts databases of an earlier release, and removes snapshot files
 * left by a crash.
 */
import { close, closeSync, mkdirSync, openSync, read, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename } from "node:path";
import {
  DatabaseSet,
  type Databases,
  databasesIn,
  type OutgoingFile,
  removeSnapshotFiles,
  type SnapshotFiles,
} from "@quorate/member";
import type { Storage, StoragePlatform } from "@quorate/mvcc";
import { assert, type Log } from "@quorate/platform";
import { needsConversion } from "../storage/legacy-format/format-detection.ts";
import { freeBytes, storageDisk } from "../storage/storage-disk.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { openUnlinked, pathOfDescriptor } from "../system/unlinked-file.ts";

export class DatabaseDirectories extends DatabaseSet implements Databases {
  readonly #directory: string;
  readonly #snapshotDirectory: string;
  readonly #log: Log;
  readonly #machine: StoragePlatform;
  #outgoingCount = 0;

  /** Both directories must belong exclusively to this member. `snapshotDirectory` is created if it is missing. */
  constructor(directory: string, snapshotDirectory: string, log: Log, machine: StoragePlatform = storageMachine()) {
    super({ platform: machine, directory, log });
    this.#directory = directory;
    this.#snapshotDirectory = snapshotDirectory;
    this.#log = log;
    this.#machine = machine;
    mkdirSync(snapshotDirectory, { recursive: true, mode: 0o700 });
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
    return outgoingFile(descriptor);
  }

  freeBytes(): number {
    return this.#machine.freeBytes(this.#snapshotDirectory);
  }
}

/** The snapshot files of a member whose own files are gone. They are in TMPDIR, and never have a name. */
export function temporarySnapshotFiles(temporaryDirectory: string = tmpdir()): SnapshotFiles {
  return {
    temporaryDirectory,
    outgoingPath: () => pathOfDescriptor(openUnlinked(temporaryDirectory)),
    openOutgoing: (path) => outgoingFile(Number(basename(path))),
    removeFile: (path) => closeSync(Number(basename(path))),
    freeBytes: () => freeBytes(temporaryDirectory),
  };
}

/** True if there is a database in a member's directory. */
export function hasDatabase(directory: string): boolean {
  return databasesIn(storageDisk(true).disk, directory).some((each) => readdirSync(each).length > 0);
}

/** Takes ownership of the descriptor of a file that is complete and unlinked. */
function outgoingFile(descriptor: number): OutgoingFile {
  let isClosed = false;
  // Counts the owner and each pending read. The kernel may reuse the descriptor's number as soon as it is closed.
  let userCount = 1;
  const leave = (): void => void (--userCount === 0 && close(descriptor, () => {}));
  return {
    read(into, position, done) {
      assert(!isClosed, "a closed file is not read");
      userCount++;
      const readFrom = (at: number): void =>
        read(descriptor, into, at, into.length - at, position + at, (error, readBytes) => {
          const end = at + (readBytes ?? 0);
          if (error === null && end > at && end < into.length && !isClosed) return readFrom(end);
          leave();
          if (!isClosed) done(error, end);
        });
      readFrom(0);
    },
    close() {
      if (!isClosed) leave();
      isClosed = true;
    },
  };
}
