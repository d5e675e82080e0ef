/**
 * Storage in files of consecutive revisions (database-directory.ts). The caller's thread reads them; a writer in another makes all changes
 * (storage-writer.ts), and answers each with the edit that it has made durable.
 *
 *     this thread                               writer
 *     commit ── batch, in shared memory ──────▶ records, edit, synced
 *     applies the edit to its catalog ◀──────── edit; whether there is space to give back
 *     done(null)
 *     tidy ───────────────────────────────────▶ one short step, between commits, until nothing is left
 *
 *     writeSnapshot ──────────────────────────▶ a thread of its own (snapshot-tasks.ts); commits go on, tidying waits
 *
 * Invariants:
 *  - the catalog here names only bytes that are durable and never change, so reads need no lock;
 *  - the writer has one request at a time. It is started by the first, so that neither a start nor an idle member pays for a thread;
 *  - snapshots and defragmentations run one after the other, in the order in which they were asked for;
 *  - when a request fails, every later commit fails. Reads and snapshots go on. A commit without space is rejected, and fails nothing.
 */
import { assert, type Log, silentLog } from "@quorate/platform";
import {
  type DatabaseCut,
  DefragmentError,
  type RecordSpan,
  type RecordVisitor,
  SnapshotDamagedError,
  SnapshotError,
  type SnapshotOptions,
  type SnapshotTask,
  type Storage,
  type StorageBatch,
  StorageDamagedError,
  StorageFailedError,
  StorageFullError,
  type Table,
} from "../backend/storage.ts";
import { openDirectory } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import { FILE_BYTES } from "./file-writer.ts";
import { MANIFEST, putNewManifestInPlace, writeNewManifest } from "./manifest.ts";
import { Tables } from "./metadata-tables.ts";
import { RecordReader } from "./record-reader.ts";
import {
  OutOfSpace,
  type Problem,
  problemOf,
  type StorageMachine,
  unlessFull,
  type WriterReport,
  type WriterRequest,
  type WriterThread,
} from "./thread-protocol.ts";

export interface RevisionStorageOptions {
  readonly machine: StorageMachine;
  /** Created if missing; its parent must exist. */
  readonly directory: string;
  /** Memory for blocks that were read, taken as it is used. Default 16 MiB. The system's own cache lies behind it. */
  readonly cacheBytes?: number;
  /** The size of its records, expanded, at which a file of a large database is sealed. Default 128 MiB. */
  readonly fileBytes?: number;
  /** Disk that snapshots leave free for commits and the log. Default 256 MiB, and an eighth of a volume below 2 GiB. */
  readonly reserveBytes?: number;
  /** Hears why space does not come back, and that the manifest was made anew. Default: silent. */
  readonly log?: Log;
  /** Told of damage that is found after opening, by whoever, before the read throws or the work fails. It must not call the storage. */
  readonly onDamage?: (error: StorageDamagedError) => void;
}

const DEFAULT_CACHE_BYTES = 16 * 1024 * 1024;
/** The size of an empty database of etcd's. */
const EMPTY_BYTES = 20_480;
/** A disk on which the manifest rots again and again is not trusted any longer. */
const RENEWALS_MAX = 3;
const CANCELLED: Problem = { detail: "the storage is being closed", code: "ECANCELED" };

type Done = (error: Error | null) => void;

interface Defragmentation {
  readonly kind: "defragmentation";
  readonly callers: Done[];
  isBegun: boolean;
}

interface Snapshot {
  readonly kind: "snapshot";
  readonly path: string;
  readonly options: SnapshotOptions;
  readonly done: (error: Error | null, cut: DatabaseCut | null) => void;
  running: SnapshotTask | null;
  isCancelled: boolean;
}

export class RevisionStorage implements Storage {
  readonly #options: RevisionStorageOptions;
  readonly #log: Log;
  readonly #catalog: Catalog;
  readonly #reader: RecordReader;
  #manifestBytes: number;
  #sizeBytes = 0;
  #droppedBytes = 0;
  #tableBytes = 0;

  #writer: WriterThread | null = null;
  /** The writer has a request, or is being ended. */
  #isBusy = false;
  #isUntidy = false;
  /** A step of tidying goes before the next commit, or commits without a pause would never let one in. */
  #isTidyingsTurn = false;
  #commit: { readonly batch: StorageBatch; readonly done: Done } | null = null;
  /** In order of arrival; the first is under way or about to be. */
  readonly #upkeep: (Defragmentation | Snapshot)[] = [];
  #failure: StorageFailedError | null = null;
  /** A thread could not read the manifest. Its work waits until the catalog here has been written in its place. */
  #isManifestRotten = false;
  #renewalsLeft = RENEWALS_MAX;
  /** The log has been told that tidying lacks something, and no file has gone since. */
  #isShortageTold = false;
  #isClosing = false;
  #closed: Done | null = null;

  /**
   * Opens the directory, synchronously: that reads the manifest, and no record.
   * @throws StorageVersionError if another format wrote it, StorageDamagedError, or the disk's error.
   */
  constructor(options: RevisionStorageOptions) {
    const { machine, directory, cacheBytes = DEFAULT_CACHE_BYTES } = options;
    const { disk, clock, openFilesMax } = machine;
    const { catalog, sizeBytes } = openDirectory(disk, directory);
    this.#options = options;
    this.#log = options.log ?? silentLog;
    this.#catalog = catalog;
    this.#manifestBytes = sizeBytes;
    this.#reader = new RecordReader({ disk, directory, catalog, cacheBytes, clock, openFilesMax });
    this.#measure();
  }

  /**
   * Builds a database from a snapshot of either form, in a directory that must not exist yet, and opens it. The file is not changed.
   * `done`, which is never called synchronously, gets the storage; or a {@link SnapshotDamagedError} or a SnapshotError, and then
   * nothing unfinished is left. A crash on the way leaves a directory that opens as an empty database: applied index 0.
   */
  static readSnapshot(
    options: RevisionStorageOptions & { readonly path: string },
    done: (error: Error | null, storage: RevisionStorage | null) => void,
  ): SnapshotTask {
    const { machine, path, directory, fileBytes = FILE_BYTES } = options;
    return machine.startTask({ kind: "read", path, directory, fileBytes }, (outcome) => {
      if (outcome.kind === "failed") return done(snapshotError("read", path, outcome.problem), null);
      let storage: RevisionStorage;
      try {
        storage = new RevisionStorage(options);
      } catch (error) {
        return done(snapshotError("read", path, problemOf(error)), null);
      }
      done(null, storage);
    });
  }

  get(table: Table, key: Uint8Array): Uint8Array | undefined {
    const value = this.#catalog.tables.get(table, key);
    return value === undefined ? undefined : Buffer.from(value);
  }

  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#catalog.tables.scan(table, visit);
  }

  readRecord(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    try {
      return this.#reader.read(main, sub, isTombstone, span);
    } catch (error) {
      throw this.#reported(error);
    }
  }

  shouldFetch(): boolean {
    return this.#reader.waits.shouldFetch();
  }

  fetchRecord(main: number, sub: number, done: () => void): boolean {
    const file = this.#catalog.files[this.#catalog.find(main, sub)];
    if (file === undefined) return false;
    const block = file.blockOf(main, sub);
    if (this.#reader.isCached(file, block)) return false;
    const { machine, directory } = this.#options;
    const offset = file.offsetOf(block);
    machine.fetch(`${directory}/${file.name}`, offset, file.offsetOf(block + 1) - offset, done);
    return true;
  }

  scanRecords(main: number, sub: number, visitor: RecordVisitor): void {
    try {
      this.#reader.scan(main, sub, visitor);
    } catch (error) {
      throw this.#reported(error);
    }
  }

  verifyDictionaries(): void {
    try {
      for (const file of this.#catalog.files) if (file.liveBytes > 0) this.#reader.dictionaryOf(file);
    } catch (error) {
      throw this.#reported(error);
    }
  }

  sizeBytes(): number {
    return this.#sizeBytes;
  }

  sizeInUseBytes(): number {
    return this.#sizeBytes - this.#droppedBytes;
  }

  tableBytes(): number {
    return this.#tableBytes;
  }

  diskBytes(): number {
    return this.#catalog.total("diskBytes") + this.#manifestBytes;
  }

  commit(batch: StorageBatch, done: Done): void {
    assert(!this.#isClosing, "nothing is asked of a closed storage");
    assert(this.#commit === null, "one commit at a time");
    this.#commit = { batch, done };
    this.#goOn();
  }

  defragment(done: Done): void {
    assert(!this.#isClosing, "nothing is asked of a closed storage");
    const shared = this.#upkeep.find((each) => each.kind === "defragmentation");
    if (shared === undefined) this.#upkeep.push({ kind: "defragmentation", callers: [done], isBegun: false });
    else shared.callers.push(done);
    this.#goOn();
  }

  writeSnapshot(path: string, done: Snapshot["done"], options: SnapshotOptions = {}): SnapshotTask {
    assert(!this.#isClosing, "nothing is asked of a closed storage");
    const snapshot: Snapshot = { kind: "snapshot", path, options, done, running: null, isCancelled: false };
    this.#upkeep.push(snapshot);
    this.#goOn();
    return { cancel: () => cancel(snapshot) };
  }

  /** Ends the writer's thread, unless it has work. */
  rest(): void {
    const hasWork = this.#isBusy || this.#isUntidy || this.#upkeep.length > 0;
    if (!hasWork && !this.#isClosing) this.#endWriter();
  }

  close(done: Done): void {
    assert(!this.#isClosing, "the storage is closed once");
    this.#isClosing = true;
    this.#closed = done;
    for (const each of this.#upkeep) if (each.kind === "snapshot") cancel(each);
    this.#goOn();
  }

  /** Begins whatever is next. Every change of state ends with this. */
  #goOn(): void {
    if (this.#isBusy) return;
    if (this.#isManifestRotten) {
      if (this.#upkeep[0]?.kind === "snapshot" && this.#upkeep[0].running !== null) return;
      if (this.#writer !== null) return this.#endWriter();
      const shortage = this.#renewManifest();
      if (shortage !== null) return this.#rejectNext(shortage);
    }
    const upkeep = this.#upkeep[0];
    if (upkeep?.kind === "snapshot" && upkeep.running === null) this.#beginSnapshot(upkeep);
    const mayTidy = upkeep?.kind !== "snapshot" && !this.#isClosing && this.#failure === null;
    const wantsTidying = mayTidy && (this.#isUntidy || upkeep !== undefined);
    if (this.#commit !== null && !(wantsTidying && this.#isTidyingsTurn)) this.#beginCommit(this.#commit.batch);
    else if (wantsTidying) this.#tidy(upkeep ?? null);
    else if (upkeep?.kind === "defragmentation") this.#without(() => this.#endDefragmentation(CANCELLED));
    else if (upkeep === undefined && this.#closed !== null) this.#close(this.#closed);
  }

  #beginCommit(batch: StorageBatch): void {
    const end = (report: WriterReport | null = null): void => {
      const { done } = this.#commit!;
      const obstacle = report?.obstacle ?? null;
      this.#commit = null;
      this.#isTidyingsTurn = true;
      done(obstacle === null ? this.#failure : new StorageFullError(obstacle.detail, obstacle.code));
    };
    const isEmpty = batch.recordCount === 0 && batch.drops.length === 0 && batch.changes.length === 0;
    if (isEmpty || this.#failure !== null) this.#without(end);
    else this.#ask({ kind: "commit", batch }, end);
  }

  #tidy(defragmentation: Defragmentation | null): void {
    const kind = defragmentation?.isBegun === false ? "defragment" : "tidy";
    if (defragmentation !== null) defragmentation.isBegun = true;
    this.#isTidyingsTurn = false;
    this.#ask({ kind }, (report) => {
      if (defragmentation !== null && report?.isDefragmenting !== true)
        this.#endDefragmentation(report?.obstacle ?? null);
    });
  }

  #endDefragmentation(obstacle: Problem | null): void {
    const { callers } = this.#upkeep.shift() as Defragmentation;
    const error = this.#failure ?? (obstacle === null ? null : new DefragmentError(obstacle.detail, obstacle.code));
    for (const done of callers) done(error);
  }

  #beginSnapshot(snapshot: Snapshot): void {
    const { machine, directory, reserveBytes = null } = this.#options;
    const { path } = snapshot;
    const { form = "bbolt", lifetime = "durable", rows = [] } = snapshot.options;
    const manifestBytes = this.#manifestBytes;
    const task = { kind: "write", path, form, lifetime, rows, directory, manifestBytes, reserveBytes } as const;
    snapshot.running = machine.startTask(task, (outcome) => {
      if (outcome.kind === "failed" && this.#noticesRottenManifest(outcome.problem)) {
        snapshot.running = null;
        return this.#goOn();
      }
      this.#upkeep.shift();
      if (outcome.kind === "done") snapshot.done(null, outcome.cut);
      else {
        this.#report(outcome.problem);
        snapshot.done(snapshotError("write", path, outcome.problem), null);
      }
      this.#goOn();
    });
    if (snapshot.isCancelled) snapshot.running.cancel();
  }

  #close(closed: Done): void {
    if (this.#writer !== null) return this.#endWriter();
    this.#closed = null;
    this.#reader.close();
    this.#options.machine.later(() => closed(null));
  }

  /** `answered` gets null if the request has failed, and the storage with it. */
  #ask(request: WriterRequest, answered: (report: WriterReport | null) => void): void {
    const { machine, directory, fileBytes = FILE_BYTES } = this.#options;
    this.#writer ??= machine.startWriter({
      directory,
      manifestBytes: this.#manifestBytes,
      fileBytes,
      retriesCommits: true,
    });
    this.#isBusy = true;
    this.#writer.ask(request, (answer) => {
      if (answer.kind === "failed" && this.#noticesRottenManifest(answer.problem)) return this.#resume(() => {});
      if (answer.kind === "done") this.#follow(answer, request);
      else {
        const operation = request.kind === "commit" ? "commit" : "give space back";
        this.#failure = new StorageFailedError(operation, answer.problem.detail, answer.problem.code);
        this.#report(answer.problem);
      }
      this.#resume(() => answered(answer.kind === "done" ? answer : null));
    });
  }

  /** Takes a turn like a request, without the writer. */
  #without(then: () => void): void {
    this.#isBusy = true;
    this.#options.machine.later(() => this.#resume(then));
  }

  #endWriter(): void {
    const writer = this.#writer;
    if (writer === null) return;
    this.#writer = null;
    this.#isBusy = true;
    writer.end(() => this.#resume(() => {}));
  }

  #resume(then: () => void): void {
    this.#isBusy = false;
    then();
    this.#goOn();
  }

  #follow({ edit, section, manifestBytes, isUntidy, obstacle }: WriterReport, { kind }: WriterRequest): void {
    for (const file of edit === null ? [] : this.#catalog.apply(edit)) {
      this.#reader.release(file);
      this.#isShortageTold = false;
    }
    if (section !== null) this.#catalog.tables = new Tables(section);
    this.#manifestBytes = manifestBytes;
    this.#isUntidy = isUntidy;
    this.#measure();
    if (obstacle === null || kind === "commit") return;
    this.#report(obstacle);
    if (obstacle.damage !== undefined || this.#isShortageTold) return;
    this.#isShortageTold = true;
    this.#log.warn("the space of compacted revisions does not come back", { error: obstacle.detail });
  }

  /** True if the problem is one that {@link #renewManifest} ends. A thread reads the manifest before it changes anything. */
  #noticesRottenManifest({ damage, detail }: Problem): boolean {
    if (damage?.[0] !== `${this.#options.directory}/${MANIFEST}` || this.#failure !== null) return false;
    if (!this.#isManifestRotten && this.#renewalsLeft-- <= 0) return false;
    this.#log.warn("the database's manifest is damaged, and is written anew from memory", { error: detail });
    this.#isManifestRotten = true;
    return true;
  }

  /** Returns the problem if the volume is full. That must not fail the storage: only the catalog here can replace the manifest. */
  #renewManifest(): Problem | null {
    const { machine, directory } = this.#options;
    const catalog = this.#catalog;
    // The next writer knows nothing of a defragmentation that the last one had begun.
    for (const each of this.#upkeep) if (each.kind === "defragmentation") each.isBegun = false;
    try {
      const edit = catalog.toEdit(catalog.tables.toSection());
      const sizeBytes = unlessFull(() => writeNewManifest(machine.disk, directory, edit));
      putNewManifestInPlace(machine.disk, directory);
      this.#manifestBytes = sizeBytes;
    } catch (error) {
      const problem = problemOf(error);
      if (error instanceof OutOfSpace) return problem;
      this.#failure = new StorageFailedError("write its manifest anew", problem.detail, problem.code);
    }
    this.#isManifestRotten = false;
    return null;
  }

  /** Rejects the commit, or else the first snapshot or defragmentation, while the volume has no space for a new manifest. */
  #rejectNext(shortage: Problem): void {
    const commit = this.#commit;
    const upkeep = this.#upkeep[0];
    if (commit !== null) {
      this.#without(() => {
        this.#commit = null;
        commit.done(new StorageFullError(shortage.detail, shortage.code));
      });
    } else if (upkeep?.kind === "snapshot") {
      this.#without(() => {
        this.#upkeep.shift();
        upkeep.done(snapshotError("write", upkeep.path, shortage), null);
      });
    } else if (upkeep !== undefined) this.#without(() => this.#endDefragmentation(shortage));
    else if (this.#closed !== null) this.#close(this.#closed);
  }

  #measure(): void {
    this.#tableBytes = EMPTY_BYTES + this.#catalog.tables.sizeBytes;
    this.#sizeBytes = this.#tableBytes + this.#catalog.total("sizeBytes");
    this.#droppedBytes = this.#catalog.total("droppedBytes");
  }

  #report({ damage }: Problem): void {
    if (damage !== undefined) this.#reported(new StorageDamagedError(...damage));
  }

  #reported(error: unknown): unknown {
    if (error instanceof StorageDamagedError) this.#options.onDamage?.(error);
    return error;
  }
}

function cancel(snapshot: Snapshot): void {
  snapshot.isCancelled = true;
  snapshot.running?.cancel();
}

function snapshotError(operation: "read" | "write", path: string, problem: Problem): Error {
  if (problem.snapshotDamage !== undefined) return new SnapshotDamagedError(...problem.snapshotDamage);
  const error = new SnapshotError(operation, path, problem.detail, problem.code);
  if (problem.damage !== undefined) error.cause = new StorageDamagedError(...problem.damage);
  return error;
}
