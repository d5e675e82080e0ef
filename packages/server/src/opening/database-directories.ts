/**
 * Keeps a member's databases in directories beside each other:
 *
 *   db/                 the first one
 *   db.<index, hex>/    made of the leader's snapshot at that index; replaces the first one when it is installed
 *
 * A start opens all complete ones and lets the log choose (member/src/opening/open-member.ts). Before that it removes what a crash
 * has left unfinished: incomplete databases and snapshot files.
 */
import { close, existsSync, mkdirSync, openSync, read, readdirSync, rmSync } from "node:fs";
import type { Databases, OutgoingFile } from "@quorate/member";
import {
  Backend,
  formatOf,
  RevisionStorage,
  type RevisionStorageOptions,
  removeDirectory,
  type Storage,
  StorageDamagedError,
  type StorageMachine,
} from "@quorate/mvcc";
import { assert, type Log } from "@quorate/world";
import { needsConversion } from "../storage/format-1/files.ts";
import { storageMachine } from "../storage/storage-threads.ts";

const FIRST = "db";
const NAME = /^db(\.[0-9a-f]{16})?$/;
/** What every release, earlier or later, writes into `version`. */
const ANY_FORMAT = /^quorate-storage \d+$/;
/** Snapshots on their way out, and in (peers/snapshot-receiver.ts). Other files there are somebody else's, and stay. */
const OWN_SNAPSHOT = /^(outgoing-\d+\.db|tmp\d+-\d+|[0-9a-f]{16}\.snap\.db)$/;

export class DatabaseDirectories implements Databases {
  readonly #directory: string;
  readonly #snapshotDirectory: string;
  readonly #log: Log;
  readonly #machine: StorageMachine;
  readonly #names = new Map<Storage, string>();
  #outgoingCount = 0;
  #found: (storage: Storage, error: StorageDamagedError) => void = () => {};

  /** Both directories must belong to this member alone. `snapshotDirectory` is made if it is missing. */
  constructor(directory: string, snapshotDirectory: string, log: Log, machine: StorageMachine = storageMachine()) {
    this.#directory = directory;
    this.#snapshotDirectory = snapshotDirectory;
    this.#log = log;
    this.#machine = machine;
    mkdirSync(snapshotDirectory, { recursive: true, mode: 0o700 });
  }

  /** True if there is a database. */
  holdState(): boolean {
    return holdDatabase(this.#directory);
  }

  /**
   * Converts the databases that an earlier release has written; call it before {@link open}, which refuses those. `onProgress` gets a
   * line for people every few seconds. Rejects with StorageDamagedError or ConversionError.
   */
  async convert(onProgress: (text: string) => void = () => {}): Promise<void> {
    const directories = namesIn(this.#directory)
      .map((name) => `${this.#directory}/${name}`)
      .filter((directory) => needsConversion(this.#machine.disk, directory));
    if (directories.length === 0) return;
    const { convertInThread } = await import("../storage/format-1/in-thread.ts");
    await convertInThread(directories, { log: this.#log, onProgress });
  }

  /** Opens all complete databases. Makes the first one if there is none. */
  open(): Storage[] {
    for (const name of readdirSync(this.#snapshotDirectory)) {
      if (OWN_SNAPSHOT.test(name)) rmSync(`${this.#snapshotDirectory}/${name}`, { recursive: true, force: true });
    }
    const names = namesIn(this.#directory);
    const storages: Storage[] = [];
    for (const name of names) {
      const storage = this.#open(name);
      const isUnfinished = name !== FIRST && new Backend({ storage }).flushedIndex === 0;
      if (isUnfinished) this.discard(storage);
      else storages.push(storage);
    }
    return storages.length > 0 ? storages : [this.#open(FIRST)];
  }

  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void {
    const name = `${FIRST}.${index.toString(16).padStart(16, "0")}`;
    const directory = `${this.#directory}/${name}`;
    if ([...this.#names.values()].includes(name)) {
      // This snapshot came before, when raft had no use for it, and the database made of it is still being closed.
      this.removeFile(path);
      queueMicrotask(() => done(new Error(`${directory} is still in use`), null));
      return;
    }
    // An earlier transfer may have ended while a database was made of it.
    removeDirectory(this.#machine.disk, directory);
    RevisionStorage.readSnapshot({ ...this.#optionsOf(name), path }, (error, storage) => {
      this.removeFile(path);
      if (storage !== null) this.#names.set(storage, name);
      done(error, storage);
    });
  }

  discard(storage: Storage): void {
    const name = this.#names.get(storage);
    assert(name !== undefined, "a discarded database is one of ours");
    storage.close((error) => {
      this.#names.delete(storage);
      if (error !== null) this.#log.warn("failed to close a database that is not used any more", { name, error });
      removeDirectory(this.#machine.disk, `${this.#directory}/${name}`);
    });
  }

  watchDamage(found: (storage: Storage, error: StorageDamagedError) => void): void {
    this.#found = found;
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

  removeFile(path: string): void {
    rmSync(path, { force: true });
  }

  freeBytes(): number {
    return this.#machine.freeBytes(this.#snapshotDirectory);
  }

  #open(name: string): Storage {
    const directory = `${this.#directory}/${name}`;
    const format = formatOf(this.#machine.disk, directory);
    if (format !== null && !ANY_FORMAT.test(format)) {
      throw new StorageDamagedError(`${directory}/version`, 0, `${JSON.stringify(format)} is the format of no release`);
    }
    const storage = new RevisionStorage(this.#optionsOf(name));
    this.#names.set(storage, name);
    return storage;
  }

  #optionsOf(name: string): RevisionStorageOptions {
    return {
      machine: this.#machine,
      directory: `${this.#directory}/${name}`,
      onDamage: (error) => {
        for (const [storage, each] of this.#names) if (each === name) this.#found(storage, error);
      },
    };
  }
}

/** True if there is a database in a member's directory. */
export function holdDatabase(directory: string): boolean {
  return namesIn(directory).some((name) => readdirSync(`${directory}/${name}`).length > 0);
}

function namesIn(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory)
    .filter((name) => NAME.test(name))
    .sort();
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

  /** Closes the descriptor once no read uses it: the kernel may give its number to another file at once. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#readings === 0) this.#release();
  }

  #release(): void {
    // An error would mean nothing: the file was only read and has no name.
    close(this.#descriptor, () => {});
  }
}
