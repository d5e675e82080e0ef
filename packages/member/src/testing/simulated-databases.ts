/**
 * The databases of a simulated machine, in place of server/src/opening/database-directories.ts: the real storage, in the same
 * directories, on the simulated disk that also has the log. Its threads' work is done in steps, when the owner says.
 */
import {
  Backend,
  inOneThread,
  RevisionStorage,
  type RevisionStorageOptions,
  removeDirectory,
  type Storage,
  StorageDamagedError,
  type StorageMachine,
  type WriterSetup,
  type WriterThread,
} from "@quorate/mvcc";
import type { SimDisk } from "@quorate/wal/testing";
import { assert } from "@quorate/world";
import type { Databases, OutgoingFile } from "../state/databases.ts";

type Schedule = (run: () => void) => void;

const FIRST = "db";
const NAME = /^db(\.[0-9a-f]{16})?$/;
const OUTGOING = /^outgoing-\d+\.db$/;

export class SimulatedDatabases implements Databases {
  /** The free space that the disk reports to the member. */
  roomBytes: number = Number.POSITIVE_INFINITY;
  /** The records of these revisions cannot be read from the databases that were opened at the start; null: all can. */
  rotten: { readonly first: number; readonly last: number } | null = null;
  readonly #disk: SimDisk;
  readonly #directory: string;
  readonly #fileBytes: number;
  /** The directories of the open databases. */
  readonly #paths = new Map<Storage, string>();
  /** The directories whose writers are asked to give space back. */
  readonly #tidying = new Set<string>();
  /** Work that waits for {@link step}. */
  #steps: (() => void)[] = [];
  #schedule: Schedule = () => {};
  #found: (storage: Storage, error: StorageDamagedError) => void = () => {};
  #outgoingCount = 0;

  /** `fileBytes` is the size at which the storage seals a file, and that of its cache. */
  constructor(disk: SimDisk, directory: string, fileBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#fileBytes = fileBytes;
  }

  /** The directories of all databases, including unfinished ones, and discarded ones that have not closed yet. */
  get directories(): string[] {
    return this.#pathsOf(NAME);
  }

  /** Called when a process starts: opens each complete database. Without `schedule`, work waits for {@link step}. */
  open(schedule?: Schedule): Storage[] {
    this.crash();
    const steps = this.#steps;
    this.#schedule = schedule ?? ((run) => steps.push(run));
    for (const path of this.#pathsOf(OUTGOING)) this.removeFile(path);
    const first = `${this.#directory}/${FIRST}`;
    const storages: Storage[] = [];
    for (const directory of this.directories) {
      const storage = this.#open(directory);
      if (directory !== first && new Backend({ storage }).flushedIndex === 0) this.discard(storage);
      else storages.push(storage);
    }
    return storages.length > 0 ? storages : [this.#open(first)];
  }

  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void {
    const directory = `${this.#directory}/${FIRST}.${index.toString(16).padStart(16, "0")}`;
    if ([...this.#paths.values()].includes(directory)) {
      this.removeFile(path);
      this.#schedule(() => done(new Error(`${directory} is still in use`), null));
      return;
    }
    removeDirectory(this.#disk, directory);
    RevisionStorage.readSnapshot({ ...this.#optionsOf(directory), path }, (error, storage) => {
      this.removeFile(path);
      if (storage !== null) this.#paths.set(storage, directory);
      done(error, storage);
    });
  }

  discard(storage: Storage): void {
    const directory = this.#paths.get(storage);
    assert(directory !== undefined, "a discarded database is one of ours");
    storage.close(() => {
      this.#paths.delete(storage);
      forbidReads(storage);
      removeDirectory(this.#disk, directory);
    });
  }

  watchDamage(found: (storage: Storage, error: StorageDamagedError) => void): void {
    this.#found = found;
  }

  outgoingPath(): string {
    this.#outgoingCount++;
    return `${this.#directory}/outgoing-${this.#outgoingCount}.db`;
  }

  openOutgoing(path: string): OutgoingFile {
    const bytes = Buffer.from(this.#disk.contents(path).buffer);
    this.removeFile(path);
    let isClosed = false;
    return {
      read: (into, position, done) =>
        this.#schedule(() => {
          if (!isClosed) done(null, bytes.copy(into, 0, position));
        }),
      close: () => {
        isClosed = true;
      },
    };
  }

  removeFile(path: string): void {
    if (this.#disk.exists(path)) this.#disk.remove(path);
  }

  freeBytes(): number {
    return this.roomBytes;
  }

  /** Whether the path is in a database whose writer is giving space back. */
  isTidying(path: string): boolean {
    return [...this.#tidying].some((directory) => `${path}/`.startsWith(`${directory}/`));
  }

  /** Does the oldest work that waits, or tells its outcome: a commit takes two steps. False if there is none. */
  step(): boolean {
    const run = this.#steps.shift();
    run?.();
    return run !== undefined;
  }

  /** Called when the process ends: nothing under way is completed. */
  crash(): void {
    for (const storage of this.#paths.keys()) forbidReads(storage);
    this.#paths.clear();
    this.#tidying.clear();
    this.#steps = [];
    this.#found = () => {};
  }

  #pathsOf(pattern: RegExp): string[] {
    const names = this.#disk.readDirectory(this.#directory).filter((name) => pattern.test(name));
    return names.map((name) => `${this.#directory}/${name}`);
  }

  #open(directory: string): Storage {
    const storage = new RevisionStorage(this.#optionsOf(directory));
    this.#paths.set(storage, directory);
    if (this.rotten !== null) this.#rot(storage);
    return storage;
  }

  #optionsOf(directory: string): RevisionStorageOptions {
    return {
      machine: this.#machine(),
      directory,
      fileBytes: this.#fileBytes,
      cacheBytes: this.#fileBytes,
      onDamage: (error) => {
        for (const [storage, each] of this.#paths) if (each === directory) this.#found(storage, error);
      },
    };
  }

  #machine(): StorageMachine {
    const machine = inOneThread({ disk: this.#disk, schedule: this.#schedule });
    const startWriter = (setup: WriterSetup): WriterThread => {
      const { ask, end } = machine.startWriter(setup);
      return {
        ask: (request, answered) => {
          if (request.kind !== "commit") this.#tidying.add(setup.directory);
          ask(request, (answer) => {
            this.#tidying.delete(setup.directory);
            answered(answer);
          });
        },
        end,
      };
    };
    return { ...machine, startWriter };
  }

  /** Has the storage throw for the revisions that are {@link rotten} at the time of a read. */
  #rot(storage: Storage): void {
    const check = (main: number): void => {
      const { rotten } = this;
      if (rotten === null || main < rotten.first || main > rotten.last) return;
      const error = new StorageDamagedError("simulated", 0, "rot", rotten);
      this.#found(storage, error);
      throw error;
    };
    const readRecord = storage.readRecord.bind(storage);
    const scanRecords = storage.scanRecords.bind(storage);
    storage.readRecord = (main, ...rest) => {
      check(main);
      return readRecord(main, ...rest);
    };
    storage.scanRecords = (main, sub, visitor) =>
      scanRecords(main, sub, {
        visit: (each, ...rest) => {
          check(each);
          return visitor.visit(each, ...rest);
        },
      });
  }
}

/** A storage that has ended may still answer from its memory, which would hide that a member asks it. */
function forbidReads(storage: Storage): void {
  const refuse = (): void => assert(false, "a database that has ended is not read");
  Object.assign(storage, { get: refuse, scan: refuse, readRecord: refuse, scanRecords: refuse });
}
