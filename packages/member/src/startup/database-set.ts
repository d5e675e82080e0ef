/**
 * Keeps a member's databases in sibling directories, on a real or simulated disk:
 *
 *   db/                 the initial database
 *   db.<index, hex>/    built from the leader's snapshot at that index; replaces the previous database once installed
 *
 * Startup opens all complete databases and selects one by the WAL (open-member.ts). Incomplete ones are removed only
 * then, when the member is known not to need them.
 */
import {
  ANY_FORMAT,
  Backend,
  formatOf,
  isIncomplete,
  RevisionStorage,
  type RevisionStorageOptions,
  removeDirectory,
  SnapshotRecords,
  type Storage,
  StorageCorruptError,
} from "@quorate/mvcc";
import { assert, type Disk, type Log, nullOnError } from "@quorate/platform";
import type { Databases } from "../state-machine/databases.ts";

export interface DatabaseSetOptions extends Omit<RevisionStorageOptions, "onCorruption"> {
  /** The member directory, which contains the database directories. */
  readonly directory: string;
  readonly log: Log;
}

const FIRST = "db";
const NAME = /^db(\.[0-9a-f]{16})?$/;
/** 1.3.0 marks data that has a witness with this directory. It is named like a database, but no snapshot has index 0. */
const WITNESS_MARKER_DIRECTORY = "db.0000000000000000";

/** Matches outgoing and incoming snapshot files. Other files in their directory are not ours, and are left alone. */
const OWN_SNAPSHOT = /^(outgoing-\d+\.db|tmp\d+-\d+|[0-9a-f]{16}\.snap\.db)$/;

/** Removes the snapshot files that a crash has left in this directory. */
export function removeSnapshotFiles(disk: Disk, directory: string): void {
  for (const name of disk.readDirectory(directory))
    if (OWN_SNAPSHOT.test(name)) removeTree(disk, `${directory}/${name}`);
}

/** Removes a file or a directory tree if it exists. The removal is not fsynced. */
export function removeTree(disk: Disk, path: string): void {
  if (!disk.exists(path)) return;
  try {
    disk.remove(path);
  } catch (error) {
    const { code } = error as { code?: unknown };
    if (code !== "ENOTEMPTY" && code !== "EEXIST") throw error;
    for (const name of disk.readDirectory(path)) removeTree(disk, `${path}/${name}`);
    disk.remove(path);
  }
}

/** Returns the paths of the databases in a member directory, oldest first; empty if the directory does not exist. */
export function databasesIn(disk: Disk, directory: string): string[] {
  if (!disk.exists(directory)) return [];
  const names = disk.readDirectory(directory).filter((name) => NAME.test(name) && name !== WITNESS_MARKER_DIRECTORY);
  return names.sort().map((name) => `${directory}/${name}`);
}

export class DatabaseSet
  implements Pick<Databases, "receive" | "openRecords" | "discard" | "removeIncomplete" | "onCorruption" | "removeFile">
{
  readonly #options: DatabaseSetOptions;
  readonly #disk: Disk;
  /** The directories of the open databases. */
  readonly #directories = new Map<Storage, string>();
  #found: (storage: Storage, error: StorageCorruptError) => void = () => {};

  constructor(options: DatabaseSetOptions) {
    this.#options = options;
    this.#disk = options.platform.disk;
  }

  /**
   * Opens all complete databases, or creates the initial one if there is none. Throws the errors of RevisionStorage's
   * constructor, also if the only database is incomplete and has records.
   */
  open(): Storage[] {
    const first = `${this.#options.directory}/${FIRST}`;
    const storages: Storage[] = [];
    const incomplete = this.#incomplete();
    for (const directory of databasesIn(this.#disk, this.#options.directory)) {
      if (incomplete.includes(directory)) continue;
      const storage = this.#open(directory);
      const isUnfinished = directory !== first && new Backend({ storage }).flushedIndex === 0;
      if (isUnfinished) this.discard(storage);
      else storages.push(storage);
    }
    return storages.length > 0 ? storages : [this.#open(incomplete[0] ?? first)];
  }

  removeIncomplete(): void {
    for (const directory of this.#incomplete()) removeDirectory(this.#disk, directory);
  }

  #incomplete(): string[] {
    return databasesIn(this.#disk, this.#options.directory).filter((each) => isIncomplete(this.#disk, each));
  }

  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void {
    const directory = `${this.#options.directory}/${FIRST}.${index.toString(16).padStart(16, "0")}`;
    if ([...this.#directories.values()].includes(directory)) {
      // The same snapshot arrived earlier, Raft ignored it, and the database built from it is still being closed.
      this.removeFile(path);
      this.#options.platform.later(() => done(new Error(`${directory} is still in use`), null));
      return;
    }
    // An earlier transfer may have been interrupted while its database was being built.
    removeDirectory(this.#disk, directory);
    RevisionStorage.readSnapshot({ ...this.#optionsOf(directory), path }, (error, storage) => {
      this.removeFile(path);
      if (storage !== null) this.#directories.set(storage, directory);
      done(error, storage);
    });
  }

  openRecords(path: string): SnapshotRecords | null {
    return SnapshotRecords.open(this.#disk, path);
  }

  discard(storage: Storage): void {
    const directory = this.#directories.get(storage);
    assert(directory !== undefined, "a discarded database is one of ours");
    storage.close((error) => {
      this.#directories.delete(storage);
      if (error !== null) this.#options.log.warn("failed to close a discarded database", { directory, error });
      removeDirectory(this.#disk, directory);
    });
  }

  /** Returns undefined for a database that is closed or not in this set. */
  directoryOf(storage: Storage): string | undefined {
    return this.#directories.get(storage);
  }

  onCorruption(found: (storage: Storage, error: StorageCorruptError) => void): void {
    this.#found = found;
  }

  removeFile(path: string): void {
    // This also cleans up after a snapshot that failed on an unusable directory, which must not end the member.
    if (nullOnError(() => this.#disk.exists(path))) this.#disk.remove(path);
  }

  #open(directory: string): Storage {
    const format = formatOf(this.#disk, directory);
    if (format !== null && !ANY_FORMAT.test(format)) {
      throw new StorageCorruptError(
        `${directory}/version`,
        0,
        `${JSON.stringify(format)} is not a known storage format`,
      );
    }
    if (format === null && this.#disk.exists(`${directory}/manifest`)) {
      throw new StorageCorruptError(`${directory}/version`, 0, "the file is missing");
    }
    const storage = new RevisionStorage(this.#optionsOf(directory));
    this.#directories.set(storage, directory);
    return storage;
  }

  #optionsOf(directory: string): RevisionStorageOptions {
    return {
      ...this.#options,
      directory,
      onCorruption: (error) => {
        for (const [storage, each] of this.#directories) if (each === directory) this.#found(storage, error);
      },
    };
  }
}
