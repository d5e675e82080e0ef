/**
 * The on-disk Storage, in files of consecutive revisions (database-directory.ts). Reads run on the caller's thread, and
 * a writer thread (storage-writer.ts) makes all changes. Each thread has its own catalog: the list of files and blocks,
 * plus the metadata tables. The writer responds to each request with the catalog changes (the edit) that it has made
 * durable.
 *
 *     this thread                               writer
 *     commit ── batch, in shared memory ──────▶ writes and fsyncs the records and the edit
 *     applies the edit to its catalog ◀──────── edit; whether there is space to reclaim
 *     done(null)
 *     reclaim space ("tidy") ─────────────────▶ one short step at a time, between commits, until done
 *     digestRecords ──────────────────────────▶ verifies and hashes records for a compaction, between commits too
 *
 *     writeSnapshot ──────────────────────────▶ a separate thread (snapshot-tasks.ts); commits continue, reclamation waits
 *
 * Invariants:
 * - This thread's catalog references only durable, immutable bytes, so reads need no lock.
 * - The writer handles one request at a time. It is started lazily, so neither startup nor an idle member pays for a
 *   thread.
 * - Snapshots and defragmentations run one at a time, in request order.
 * - After a request fails, every later commit fails, but reads and snapshots continue. A commit that runs out of space
 *   is rejected without failing the storage.
 */
import { assert, type Log, nullOnError, silentLog } from "@quorate/platform";
import {
  DefragmentError,
  type DigestRequest,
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
import { TombstoneParts, withoutRuns } from "../backend/tombstone-runs.ts";
import { openDirectory, removeDirectory, VERSION } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import { FILE_BYTES } from "./file-writer.ts";
import { MANIFEST, putNewManifestInPlace, writeNewManifest } from "./manifest.ts";
import { sectionOf, Tables } from "./metadata-tables.ts";
import { RecordReader } from "./record-reader.ts";
import {
  OutOfSpace,
  type SerializedError,
  type StoragePlatform,
  serializeError,
  unlessFull,
  type WriterReport,
  type WriterRequest,
  type WriterResponse,
  type WriterThread,
} from "./thread-protocol.ts";

export interface RevisionStorageOptions {
  readonly platform: StoragePlatform;
  /** The database directory, created if missing. Its parent must exist. */
  readonly directory: string;
  /** The size of the block cache, allocated on demand. Default 16 MiB. Misses fall back to the OS page cache. */
  readonly cacheBytes?: number;
  /**
   * The uncompressed size at which a revision file is full and the next file is started. Small databases use smaller
   * files. Default 128 MiB.
   */
  readonly fileBytes?: number;
  /**
   * The disk space that snapshots leave free for commits and the WAL. Default 256 MiB, or an eighth of a volume below 2
   * GiB.
   */
  readonly reserveBytes?: number;
  /** Receives warnings about failed space reclamation and about manifest repairs. Default: silent. */
  readonly log?: Log;
  /**
   * Called when any thread detects corruption after opening, before the read throws or the operation fails. Must not
   * call the storage.
   */
  readonly onCorruption?: (error: StorageCorruptError) => void;
}

const DEFAULT_CACHE_BYTES = 16 * 1024 * 1024;
/** The number of files whose dictionaries, of up to 128 KiB each, stay in memory. These files hold up to 128 GiB. */
const CACHED_FILES_MAX = 1024;
/** The size of an empty etcd database. */
const EMPTY_BYTES = 20_480;
/**
 * The maximum number of times that a corrupt manifest (the database's journal) is rewritten from memory. A disk that
 * keeps corrupting the manifest cannot be trusted.
 */
const MANIFEST_REWRITES_MAX = 3;
/** The size of the parts in which the writer gets a large delete's tombstones, as a fraction of a full revision file. */
const TOMBSTONE_PART_SHARE = 1 / 128;
const CANCELLED: SerializedError = { detail: "the storage is being closed", code: "ECANCELED" };
const FILES_GONE: WriterResponse = { kind: "failed", problem: { detail: "its files are gone", code: "ENOENT" } };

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
  readonly #tombstoneParts: TombstoneParts;
  #manifestBytes: number;
  #sizeBytes = 0;
  #droppedBytes = 0;
  #tableBytes = 0;

  #writer: WriterThread | null = null;
  /** True while the writer is handling a request or shutting down. */
  #isBusy = false;
  #needsReclaim = false;
  /**
   * True if one step of disk space reclamation must run before the next commit, so that back-to-back commits cannot
   * starve reclamation.
   */
  #isReclaimNext = false;
  #commit: { readonly batch: StorageBatch; readonly done: Done } | null = null;
  /** Pending digest requests in FIFO order. One may run before the next commit, so that commits cannot starve them. */
  readonly #digestQueue: { readonly range: DigestRequest; readonly done: (digests: Float64Array) => void }[] = [];
  #isDigestNext = false;
  /** Pending snapshots and defragmentations in FIFO order. The first is running or about to start. */
  readonly #maintenanceQueue: (Defragmentation | Snapshot)[] = [];
  #failure: StorageFailedError | null = null;
  /**
   * True if a worker thread found that the manifest (the database's journal) is corrupt. That worker's task is
   * postponed until the manifest has been rewritten from the copy of its contents in memory.
   */
  #isManifestCorrupt = false;
  #manifestRewritesLeft = MANIFEST_REWRITES_MAX;
  /** True if a reclamation failure has been logged and no file has been removed since. Suppresses repeated warnings. */
  #isShortageLogged = false;
  #isClosing = false;
  #closed: Done | null = null;

  /**
   * Opens the database directory synchronously. Reads the manifest (the database's journal of commits), but no records.
   * @throws StorageVersionError for a different storage format, StorageCorruptError, or a disk error.
   */
  constructor(options: RevisionStorageOptions) {
    const { platform, directory, cacheBytes = DEFAULT_CACHE_BYTES, fileBytes = FILE_BYTES } = options;
    const { disk, clock, openFilesMax } = platform;
    const { catalog, sizeBytes } = openDirectory(disk, directory);
    this.#options = options;
    this.#log = options.log ?? silentLog;
    this.#catalog = catalog;
    this.#manifestBytes = sizeBytes;
    const limits = { cacheBytes, openFilesMax, cachedFilesMax: CACHED_FILES_MAX };
    this.#reader = new RecordReader({ disk, directory, catalog, clock, ...limits });
    this.#tombstoneParts = new TombstoneParts(Math.ceil(fileBytes * TOMBSTONE_PART_SHARE));
    this.#measure();
    this.#reportFiles();
  }

  /**
   * Builds a database from a bbolt or native snapshot and opens it. The directory must not exist yet, and the snapshot
   * is not modified. `done` is called asynchronously with the storage, or with a {@link SnapshotCorruptError} or
   * SnapshotError after removing the incomplete database. A crash leaves a directory that is complete, `isIncomplete`,
   * or empty with applied index 0.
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
        // Each attempt builds another directory, so those that stay would fill the volume. If the removal fails too,
        // the member's next start discards the database.
        nullOnError(() => removeDirectory(platform.disk, directory));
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

  digestRecords(range: DigestRequest, done: (digests: Float64Array) => void): void {
    this.#digestQueue.push({ range, done });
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

  /** Stops the writer thread if it has no work. */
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

  /** Starts the next pending operation, if any. Called after every state change. */
  #advance(): void {
    if (this.#isBusy) return;
    const mayDigest = !this.#isClosing && this.#failure === null && !this.#isManifestCorrupt;
    if (this.#digestQueue.length > 0 && !mayDigest) return this.#runWithoutWriter(() => this.#endDigest(null));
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
    const isDigestDue = this.#isDigestNext || (this.#commit === null && !wantsReclaim);
    if (this.#digestQueue.length > 0 && isDigestDue) this.#beginDigest();
    else if (this.#commit !== null && !(wantsReclaim && this.#isReclaimNext)) this.#beginCommit(this.#commit.batch);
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
      this.#isDigestNext = true;
      done(
        obstacle === null ? this.#failure : new StorageFullError(obstacle.detail, obstacle.code, obstacle.neededBytes),
      );
    };
    const changes = sectionOf(batch.changes);
    const isEmpty = batch.recordCount === 0 && batch.drops.length === 0 && changes.length === 0;
    if (isEmpty || this.#failure !== null) return this.#runWithoutWriter(end);

    const request = { kind: "commit", batch: { ...batch, deletedKeys: undefined, changes } } as const;
    this.#send(request, end, this.#tombstoneParts.of(batch));
  }

  #beginDigest(): void {
    this.#isDigestNext = false;
    this.#send({ kind: "digest", range: this.#digestQueue[0]!.range }, (report) => this.#endDigest(report));
  }

  #endDigest(report: WriterReport | null): void {
    this.#digestQueue.shift()!.done(report?.digests ?? new Float64Array(0));
  }

  #reclaim(defragmentation: Defragmentation | null): void {
    const kind = defragmentation?.isBegun === false ? "defragment" : "tidy";
    if (defragmentation !== null) defragmentation.isBegun = true;
    this.#isReclaimNext = false;
    this.#isDigestNext ||= this.#commit === null;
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
    const { form = "bbolt", lifetime = "durable", rows = [], unflushed, ...others } = snapshot.options;
    const manifestBytes = this.#manifestBytes;
    const catalog = this.#catalog;
    // A failed request may have replaced the manifest without reporting its new size, which would look like corruption.
    const isFromMemory = unflushed !== undefined || this.#failure !== null;
    const batch = unflushed === undefined ? undefined : sendable(unflushed());
    const task = {
      ...others,
      kind: "write",
      path,
      form,
      lifetime,
      rows,
      directory,
      manifestBytes,
      reserveBytes,
      fromMemory: isFromMemory ? { edit: catalog.toEdit(catalog.tables.toSection()), batch } : undefined,
    } as const;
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

  /**
   * Sends a request to the writer thread, starting the thread if necessary. If the request fails, `onResponse` receives
   * null and the storage accepts no further commits. `tombstones` are the parts that a commit may ask for.
   */
  #send(
    request: WriterRequest,
    onResponse: (report: WriterReport | null) => void,
    tombstones?: Iterator<Uint8Array, undefined>,
  ): void {
    const { platform, directory, fileBytes = FILE_BYTES } = this.#options;
    const handle = (given: WriterResponse): void => {
      if (given.kind === "done" && given.needsTombstones === true) {
        const bytes = tombstones?.next().value;
        assert(bytes !== undefined, "the writer needs only the tombstones of its batch");
        return this.#writer!.send({ kind: "tombstones", bytes }, handle);
      }

      // A change whose files are gone is ignored, so that the catalog goes on describing files that can be read.
      const response = given.kind === "failed" || this.#reportFiles(given.fileNames) ? given : FILES_GONE;
      if (response.kind === "failed" && this.#detectCorruptManifest(response.problem)) return this.#resume(() => {});
      if (response.kind === "done") this.#applyReport(response, request);
      else {
        const operation = request.kind === "commit" ? "commit" : "reclaim space";
        this.#failure = new StorageFailedError(operation, response.problem.detail, response.problem.code);
        this.#report(response.problem);
      }
      this.#resume(() => onResponse(response.kind === "done" ? response : null));
    };
    this.#isBusy = true;
    const mayReplaceManifest = request.kind === "tidy" || request.kind === "defragment";
    if (!this.#reportFiles(undefined, mayReplaceManifest)) return platform.later(() => handle(FILES_GONE));
    this.#writer ??= platform.startWriter({
      directory,
      manifestBytes: this.#manifestBytes,
      fileBytes,
    });
    this.#writer.send(request, handle);
  }

  /**
   * Runs `then` asynchronously without involving the writer thread. As with a real writer request, no other operation
   * starts until `then` has run.
   */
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

  /**
   * Returns true, and schedules {@link #rewriteManifest}, if the error reports repairable corruption of the manifest
   * (the database's journal). The failed operation can then be retried safely, because a worker thread reads the
   * manifest before it changes any file.
   */
  #detectCorruptManifest({ damage, detail }: SerializedError): boolean {
    if (damage?.[0] !== `${this.#options.directory}/${MANIFEST}` || this.#failure !== null) return false;
    if (!this.#isManifestCorrupt && this.#manifestRewritesLeft-- <= 0) return false;
    this.#log.warn("the database's manifest is corrupt; rewriting it from memory", { error: detail });
    this.#isManifestCorrupt = true;
    return true;
  }

  /**
   * Rewrites the corrupt manifest (the database's journal) from the copy of its contents in memory. If the volume is
   * full, returns the error but does not mark the storage as failed, because the copy in memory is the only intact one.
   */
  #rewriteManifest(): SerializedError | null {
    const { platform, directory } = this.#options;
    const catalog = this.#catalog;
    // A new writer thread will be started, so any defragmentation in progress must be requested again.
    for (const each of this.#maintenanceQueue) if (each.kind === "defragmentation") each.isBegun = false;
    try {
      const edit = catalog.toEdit(catalog.tables.toSection());
      const sizeBytes = unlessFull(() => writeNewManifest(platform.disk, directory, edit));
      putNewManifestInPlace(platform.disk, directory);
      this.#reportFiles();
      this.#manifestBytes = sizeBytes;
    } catch (error) {
      const problem = serializeError(error);
      if (error instanceof OutOfSpace) return problem;
      this.#failure = new StorageFailedError("rewrite its manifest", problem.detail, problem.code);
    }
    this.#isManifestCorrupt = false;
    return null;
  }

  /**
   * Fails one pending operation, because the volume has no space to rewrite the corrupt manifest (the database's
   * journal). Picks the pending commit if there is one, and otherwise the first queued snapshot or defragmentation.
   */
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

  #reportFiles(names: readonly string[] = this.#catalog.files.map(({ name }) => name), omitsManifest = false): boolean {
    const { platform, directory } = this.#options;
    return platform.filesChanged?.(directory, [VERSION, ...(omitsManifest ? [] : [MANIFEST]), ...names]) ?? true;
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

/** Returns a batch with the same effect that can be sent to a thread. */
function sendable(batch: StorageBatch): StorageBatch {
  return { ...withoutRuns(batch), changes: [...batch.changes] };
}
