/**
 * The databases of a simulated machine, replacing the server's DatabaseDirectories. The real storage engine runs with
 * the real directory layout, on the simulated disk that also holds the WAL. Work that the engine would do in worker
 * threads is queued, and runs when the caller triggers it.
 */
import {
  type SnapshotRecords,
  type Storage,
  StorageCorruptError,
  type StoragePlatform,
  singleThreadPlatform,
  type WriterSetup,
  type WriterThread,
} from "@quorate/mvcc";
import { assert, silentLog } from "@quorate/platform";
import type { SimDisk } from "@quorate/wal/testing";
import { DatabaseSet, databasesIn, removeSnapshotFiles } from "../startup/database-set.ts";
import type { Databases, OutgoingFile } from "../state-machine/databases.ts";

type Schedule = (run: () => void) => void;

export class SimulatedDatabases implements Databases {
  /** The free space that the disk reports to the member. */
  reportedFreeBytes: number = Number.POSITIVE_INFINITY;
  /** The revisions whose records are unreadable in the databases opened at startup; null if there are none. */
  corruptRevisions: { readonly first: number; readonly last: number } | null = null;
  /** The number of space reclamation steps requested from each database's writer, by directory. */
  readonly reclaimSteps: Map<string, number> = new Map();
  readonly #disk: SimDisk;
  readonly #directory: string;
  readonly #fileBytes: number;
  /** The databases of the running process. */
  #set: DatabaseSet | null = null;
  /** The current activity of each database's writer, by directory. */
  readonly #work = new Map<string, "commit" | "tidying">();
  /** Queued storage work, which runs when {@link step} is called. */
  #steps: (() => void)[] = [];
  #schedule: Schedule = () => {};
  #found: (storage: Storage, error: StorageCorruptError) => void = () => {};
  #outgoingCount = 0;

  /**
   * `fileBytes` is the size at which storage closes a database file and starts the next. It is also the size of
   * storage's cache.
   */
  constructor(disk: SimDisk, directory: string, fileBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#fileBytes = fileBytes;
  }

  /** The directories of all databases, including unfinished ones, and discarded ones that have not closed yet. */
  get directories(): string[] {
    return databasesIn(this.#disk, this.#directory);
  }

  /**
   * Call at process start. Opens each complete database. Without `schedule`, background storage work runs only when
   * {@link step} is called.
   */
  open(schedule?: Schedule): Storage[] {
    this.crash();
    const steps = this.#steps;
    this.#schedule = schedule ?? ((run) => steps.push(run));
    for (const directory of [this.#directory, `${this.#directory}/snap`]) {
      if (this.#disk.exists(directory)) removeSnapshotFiles(this.#disk, directory);
    }
    this.#set = this.setAt(this.#directory, this.#schedule);
    const storages = this.#set.open();
    if (this.corruptRevisions !== null) for (const storage of storages) this.#injectCorruption(storage);
    return storages;
  }

  /** Creates a database set in any directory of the disk, as a repair does. */
  setAt(directory: string, schedule: Schedule): DatabaseSet {
    const sizes = { fileBytes: this.#fileBytes, cacheBytes: this.#fileBytes };
    return new DatabaseSet({ platform: this.#machine(schedule), directory, log: silentLog, ...sizes });
  }

  /** Undefined unless the running process has this database open. */
  directoryOf(storage: Storage): string | undefined {
    return this.#set?.directoryOf(storage);
  }

  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void {
    this.#set!.receive(path, index, done);
  }

  openRecords(path: string): SnapshotRecords | null {
    return this.#set!.openRecords(path);
  }

  discard(storage: Storage): void {
    const close = storage.close.bind(storage);
    storage.close = (done) =>
      close((error) => {
        forbidReads(storage);
        done(error);
      });
    this.#set!.discard(storage);
  }

  removeIncomplete(): void {
    this.#set!.removeIncomplete();
  }

  onCorruption(found: (storage: Storage, error: StorageCorruptError) => void): void {
    this.#found = found;
    this.#set!.onCorruption(found);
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
    this.#set!.removeFile(path);
  }

  freeBytes(): number {
    return Math.min(this.reportedFreeBytes, this.#disk.freeBytes);
  }

  /**
   * Returns what the database that contains this path is doing in the background: a commit, or reclaiming disk space
   * ("tidying"). Returns null if it is idle, or if no database contains the path.
   */
  workAt(path: string): "commit" | "tidying" | null {
    for (const [directory, work] of this.#work) if (`${path}/`.startsWith(`${directory}/`)) return work;
    return null;
  }

  /**
   * Runs the oldest queued piece of storage work. Doing the work and reporting its result are separate pieces, so a
   * commit takes two calls. Returns false if nothing is queued.
   */
  step(): boolean {
    const run = this.#steps.shift();
    run?.();
    return run !== undefined;
  }

  /** Call when the process exits. Work in progress never completes. */
  crash(): void {
    this.#set = null;
    this.#work.clear();
    this.#steps = [];
    this.#found = () => {};
  }

  #machine(schedule: Schedule): StoragePlatform {
    const machine = singleThreadPlatform({ disk: this.#disk, schedule, freeBytes: () => this.#disk.freeBytes });
    /** The database directories from which a snapshot is being written. */
    const copied = new Set<string>();
    const startTask: StoragePlatform["startTask"] = (task, done) => {
      if (task.kind === "write") copied.add(task.directory);
      return machine.startTask(task, (outcome) => {
        copied.delete(task.directory);
        done(outcome);
      });
    };
    const startWriter = (setup: WriterSetup): WriterThread => {
      const { send: ask, end } = machine.startWriter(setup);
      return {
        send: (request, answered) => {
          if (request.kind === "digest") return ask(request, answered);
          const isCommit = request.kind === "commit" || request.kind === "tombstones";
          this.#work.set(setup.directory, isCommit ? "commit" : "tidying");
          const steps = this.reclaimSteps.get(setup.directory) ?? 0;
          if (!isCommit) this.reclaimSteps.set(setup.directory, steps + 1);
          // Check that no space is reclaimed while a snapshot is being written. The simulation writes a snapshot in a
          // single step, but a real worker thread reads the database files for a long time, and reclaiming space would
          // delete files that it still needs.
          assert(isCommit || !copied.has(setup.directory), "no space is reclaimed while a snapshot is written");
          ask(request, (answer) => {
            this.#work.delete(setup.directory);
            answered(answer);
          });
        },
        end,
      };
    };
    return { ...machine, startTask, startWriter };
  }

  /** Makes storage throw for the revisions that are in {@link corruptRevisions} at the time of a read. */
  #injectCorruption(storage: Storage): void {
    const check = (main: number): void => {
      const { corruptRevisions } = this;
      if (corruptRevisions === null || main < corruptRevisions.first || main > corruptRevisions.last) return;
      const error = new StorageCorruptError("simulated", 0, "rot", corruptRevisions);
      this.#found(storage, error);
      throw error;
    };
    const readRecord = storage.readRecord.bind(storage);
    const scanRecords = storage.scanRecords.bind(storage);
    const digestRecords = storage.digestRecords?.bind(storage);
    if (digestRecords !== undefined) {
      storage.digestRecords = (request, done) =>
        digestRecords(request, (digests) => done(this.corruptRevisions === null ? digests : new Float64Array(0)));
    }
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

/**
 * Makes reads of a closed storage fail. A closed storage could otherwise still serve reads from memory, which would
 * hide a use after close.
 */
function forbidReads(storage: Storage): void {
  const refuse = (): void => assert(false, "a closed database is not read");
  Object.assign(storage, { get: refuse, scan: refuse, readRecord: refuse, scanRecords: refuse });
}
