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
  DefragmentError,
  type RecordSpan,
  type RecordVisitor,
  SnapshotCorruptError,
  SnapshotError,
  type SnapshotInfo,
  type SnapshotOptions,
  type SnapshotTask,
  type Storage,
  type StorageBatch,
  StorageCorruptError,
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
  type SerializedError,
  type StoragePlatform,
  serializeError,
  unlessFull,
  type WriterReport,
  type WriterRequest,
  type WriterThread,
} from "./thread-protocol.ts";

export interface RevisionStorageOptions {
  readonly platform: StoragePlatform;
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
  readonly onCorruption?: (error: StorageCorruptError) => void;
}

const DEFAULT_CACHE_BYTES = 16 * 1024 * 1024;
/** The size of an empty database of etcd's. */
const EMPTY_BYTES = 20_480;
/** A disk on which the manifest rots again and again is not trusted any longer. */
const MANIFEST_REWRITES_MAX = 3;
const CANCELLED: SerializedError = { detail: "the storage is being closed", code: "ECANCELED" };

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
  readonly done: (error: Error | null, info: SnapshotInfo | null) => void;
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
  #needsReclaim = false;
  /** A step of tidying goes before the next commit, or commits without a pause would never let one in. */
  #isReclaimNext = false;
  #commit: { readonly batch: StorageBatch; readonly done: Done } | null = null;
  /** In order of arrival; the first is under way or about to be. */
  readonly #maintenanceQueue: (Defragmentation | Snapshot)[] = [];
  #failure: StorageFailedError | null = null;
  /** A thread could not read the manifest. Its work waits until the catalog here has been written in its place. */
  #isManifestCorrupt = false;
  #manifestRewritesLeft = MANIFEST_REWRITES_MAX;
  /** The log has been told that tidying lacks something, and no file has gone since. */
  #isShortageLogged = false;
  #isClosing = false;
  #closed: Done | null = null;

  /**
   * Opens the directory, synchronously: that reads the manifest, and no record.
   * @throws StorageVersionError if another format wrote it, StorageDamagedError, or the disk's error.
   */
  constructor(options: RevisionStorageOptions) {
    const { platform, directory, cacheBytes = DEFAULT_CACHE_BYTES } = options;
    const { disk, clock, openFilesMax } = platform;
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
   * `done`, which is never called synchronously, gets the storage; or a {@link SnapshotCorruptError} or a SnapshotError, and then
   * nothing unfinished is left. A crash on the way leaves a directory that opens as an empty database: applied index 0.
   */
  static readSnapshot(
    options: RevisionStorageOptions & { readonly path: string },
    done: (error: Error | null, storage: RevisionStorage | null) => void,
  ): SnapshotTask {
    const { platform, path, directory, fileBytes = FILE_BYTES } = options;
    return platform.startTask({ kind: "read", path, directory, fileBytes }, (outcome) => {
      if (outcome.kind === "failed") return done(snapshotError("read", path, outcome.problem), null);
      let storage: RevisionStorage;
      try {
        storage = new RevisionStorage(options);
      } catch (error) {
        return done(snapshotError("read", path, serializeError(error)), null);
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
    return this.#reader.slowReads.shouldFetch();
  }

  fetchRecord(main: number, sub: number, done: () => void): boolean {
    const file = this.#catalog.files[this.#catalog.find(main, sub)];
    if (file === undefined) return false;
    const block = file.blockOf(main, sub);
    if (this.#reader.isCached(file, block)) return false;
    const { platform, directory } = this.#options;
    const offset = file.offsetOf(block);
    platform.fetch(`${directory}/${file.name}`, offset, file.offsetOf(block + 1) - offset, done);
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
    assert(!this.#isClosing, "a closed storage receives no requests");
    assert(this.#commit === null, "one commit at a time");
    this.#commit = { batch, done };
    this.#advance();
  }

  defragment(done: Done): void {
    assert(!this.#isClosing, "a closed storage receives no requests");
    const shared = this.#maintenanceQueue.find((each) => each.kind === "defragmentation");
    if (shared === undefined) this.#maintenanceQueue.push({ kind: "defragmentation", callers: [done], isBegun: false });
    else shared.callers.push(done);
    this.#advance();
  }

  writeSnapshot(path: string, done: Snapshot["done"], options: SnapshotOptions = {}): SnapshotTask {
    assert(!this.#isClosing, "a closed storage receives no requests");
    const snapshot: Snapshot = { kind: "snapshot", path, options, done, running: null, isCancelled: false };
    this.#maintenanceQueue.push(snapshot);
    this.#advance();
    return { cancel: () => cancel(snapshot) };
  }

  /** Ends the writer's thread, unless it has work. */
  releaseIdleResources(): void {
    const hasWork = this.#isBusy || this.#needsReclaim || this.#maintenanceQueue.length > 0;
    if (!hasWork && !this.#isClosing) this.#endWriter();
  }

  close(done: Done): void {
    assert(!this.#isClosing, "the storage is closed once");
    this.#isClosing = true;
    this.#closed = done;
    for (const each of this.#maintenanceQueue) if (each.kind === "snapshot") cancel(each);
    this.#advance();
  }

  /** Begins whatever is next. Every change of state ends with this. */
  #advance(): void {
    if (this.#isBusy) return;
    if (this.#isManifestCorrupt) {
      if (this.#maintenanceQueue[0]?.kind === "snapshot" && this.#maintenanceQueue[0].running !== null) return;
      if (this.#writer !== null) return this.#endWriter();
      const shortage = this.#rewriteManifest();
      if (shortage !== null) return this.#rejectNext(shortage);
    }
    const maintenance = this.#maintenanceQueue[0];
    if (maintenance?.kind === "snapshot" && maintenance.running === null) this.#beginSnapshot(maintenance);
    const mayReclaim = maintenance?.kind !== "snapshot" && !this.#isClosing && this.#failure === null;
    const wantsReclaim = mayReclaim && (this.#needsReclaim || maintenance !== undefined);
    if (this.#commit !== null && !(wantsReclaim && this.#isReclaimNext)) this.#beginCommit(this.#commit.batch);
    else if (wantsReclaim) this.#reclaim(maintenance ?? null);
    else if (maintenance?.kind === "defragmentation") this.#runWithoutWriter(() => this.#endDefragmentation(CANCELLED));
    else if (maintenance === undefined && this.#closed !== null) this.#close(this.#closed);
  }

  #beginCommit(batch: StorageBatch): void {
    const end = (report: WriterReport | null = null): void => {
      const { done } = this.#commit!;
      const obstacle = report?.obstacle ?? null;
      this.#commit = null;
      this.#isReclaimNext = true;
      done(obstacle === null ? this.#failure : new StorageFullError(obstacle.detail, obstacle.code));
    };
    const isEmpty = batch.recordCount === 0 && batch.drops.length === 0 && batch.changes.length === 0;
    if (isEmpty || this.#failure !== null) this.#runWithoutWriter(end);
    else this.#send({ kind: "commit", batch }, end);
  }

  #reclaim(defragmentation: Defragmentation | null): void {
    const kind = defragmentation?.isBegun === false ? "defragment" : "tidy";
    if (defragmentation !== null) defragmentation.isBegun = true;
    this.#isReclaimNext = false;
    this.#send({ kind }, (report) => {
      if (defragmentation !== null && report?.isDefragmenting !== true)
        this.#endDefragmentation(report?.obstacle ?? null);
    });
  }

  #endDefragmentation(obstacle: SerializedError | null): void {
    const { callers } = this.#maintenanceQueue.shift() as Defragmentation;
    const error = this.#failure ?? (obstacle === null ? null : new DefragmentError(obstacle.detail, obstacle.code));
    for (const done of callers) done(error);
  }

  #beginSnapshot(snapshot: Snapshot): void {
    const { platform, directory, reserveBytes = null } = this.#options;
    const { path } = snapshot;
    const { form = "bbolt", lifetime = "durable", rows = [] } = snapshot.options;
    const manifestBytes = this.#manifestBytes;
    const task = { kind: "write", path, form, lifetime, rows, directory, manifestBytes, reserveBytes } as const;
    snapshot.running = platform.startTask(task, (outcome) => {
      if (outcome.kind === "failed" && this.#detectCorruptManifest(outcome.problem)) {
        snapshot.running = null;
        return this.#advance();
      }
      this.#maintenanceQueue.shift();
      if (outcome.kind === "done") snapshot.done(null, outcome.cut);
      else {
        this.#report(outcome.problem);
        snapshot.done(snapshotError("write", path, outcome.problem), null);
      }
      this.#advance();
    });
    if (snapshot.isCancelled) snapshot.running.cancel();
  }

  #close(closed: Done): void {
    if (this.#writer !== null) return this.#endWriter();
    this.#closed = null;
    this.#reader.close();
    this.#options.platform.later(() => closed(null));
  }

  /** `onResponse` gets null if the request has failed, and the storage with it. */
  #send(request: WriterRequest, onResponse: (report: WriterReport | null) => void): void {
    const { platform, directory, fileBytes = FILE_BYTES } = this.#options;
    this.#writer ??= platform.startWriter({
      directory,
      manifestBytes: this.#manifestBytes,
      fileBytes,
      retriesCommits: true,
    });
    this.#isBusy = true;
    this.#writer.send(request, (response) => {
      if (response.kind === "failed" && this.#detectCorruptManifest(response.problem)) return this.#resume(() => {});
      if (response.kind === "done") this.#applyReport(response, request);
      else {
        const operation = request.kind === "commit" ? "commit" : "reclaim space";
        this.#failure = new StorageFailedError(operation, response.problem.detail, response.problem.code);
        this.#report(response.problem);
      }
      this.#resume(() => onResponse(response.kind === "done" ? response : null));
    });
  }

  /** Takes a turn like a request, without the writer. */
  #runWithoutWriter(then: () => void): void {
    this.#isBusy = true;
    this.#options.platform.later(() => this.#resume(then));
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
    this.#advance();
  }

  #applyReport({ edit, section, manifestBytes, isUntidy, obstacle }: WriterReport, { kind }: WriterRequest): void {
    for (const file of edit === null ? [] : this.#catalog.apply(edit)) {
      this.#reader.release(file);
      this.#isShortageLogged = false;
    }
    if (section !== null) this.#catalog.tables = new Tables(section);
    this.#manifestBytes = manifestBytes;
    this.#needsReclaim = isUntidy;
    this.#measure();
    if (obstacle === null || kind === "commit") return;
    this.#report(obstacle);
    if (obstacle.damage !== undefined || this.#isShortageLogged) return;
    this.#isShortageLogged = true;
    this.#log.warn("cannot reclaim the disk space of compacted revisions", { error: obstacle.detail });
  }

  /** True if the problem is one that {@link #rewriteManifest} ends. A thread reads the manifest before it changes anything. */
  #detectCorruptManifest({ damage, detail }: SerializedError): boolean {
    if (damage?.[0] !== `${this.#options.directory}/${MANIFEST}` || this.#failure !== null) return false;
    if (!this.#isManifestCorrupt && this.#manifestRewritesLeft-- <= 0) return false;
    this.#log.warn("the database's manifest is corrupt; rewriting it from memory", { error: detail });
    this.#isManifestCorrupt = true;
    return true;
  }

  /** Returns the problem if the volume is full. That must not fail the storage: only the catalog here can replace the manifest. */
  #rewriteManifest(): SerializedError | null {
    const { platform, directory } = this.#options;
    const catalog = this.#catalog;
    // The next writer knows nothing of a defragmentation that the last one had begun.
    for (const each of this.#maintenanceQueue) if (each.kind === "defragmentation") each.isBegun = false;
    try {
      const edit = catalog.toEdit(catalog.tables.toSection());
      const sizeBytes = unlessFull(() => writeNewManifest(platform.disk, directory, edit));
      putNewManifestInPlace(platform.disk, directory);
      this.#manifestBytes = sizeBytes;
    } catch (error) {
      const problem = serializeError(error);
      if (error instanceof OutOfSpace) return problem;
      this.#failure = new StorageFailedError("rewrite its manifest", problem.detail, problem.code);
    }
    this.#isManifestCorrupt = false;
    return null;
  }

  /** Rejects the commit, or else the first snapshot or defragmentation, while the volume has no space for a new manifest. */
  #rejectNext(shortage: SerializedError): void {
    const commit = this.#commit;
    const maintenance = this.#maintenanceQueue[0];
    if (commit !== null) {
      this.#runWithoutWriter(() => {
        this.#commit = null;
        commit.done(new StorageFullError(shortage.detail, shortage.code));
      });
    } else if (maintenance?.kind === "snapshot") {
      this.#runWithoutWriter(() => {
        this.#maintenanceQueue.shift();
        maintenance.done(snapshotError("write", maintenance.path, shortage), null);
      });
    } else if (maintenance !== undefined) this.#runWithoutWriter(() => this.#endDefragmentation(shortage));
    else if (this.#closed !== null) this.#close(this.#closed);
  }

  #measure(): void {
    this.#tableBytes = EMPTY_BYTES + this.#catalog.tables.sizeBytes;
    this.#sizeBytes = this.#tableBytes + this.#catalog.total("sizeBytes");
    this.#droppedBytes = this.#catalog.total("droppedBytes");
  }

  #report({ damage }: SerializedError): void {
    if (damage !== undefined) this.#reported(new StorageCorruptError(...damage));
  }

  #reported(error: unknown): unknown {
    if (error instanceof StorageCorruptError) this.#options.onCorruption?.(error);
    return error;
  }
}

function cancel(snapshot: Snapshot): void {
  snapshot.isCancelled = true;
  snapshot.running?.cancel();
}

function snapshotError(operation: "read" | "write", path: string, problem: SerializedError): Error {
  if (problem.snapshotDamage !== undefined) return new SnapshotCorruptError(...problem.snapshotDamage);
  const error = new SnapshotError(operation, path, problem.detail, problem.code);
  if (problem.damage !== undefined) error.cause = new StorageCorruptError(...problem.damage);
  return error;
}
