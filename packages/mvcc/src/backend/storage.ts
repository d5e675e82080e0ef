/**
 * The interface to durable state: an ordered set of records and a few small metadata tables, changed in atomic batches.
 * RevisionStorage (../storage) implements it on disk, and MemoryStorage in memory for tests.
 * storage-suite.ts and snapshot-suite.ts are its conformance tests.
 *
 * Every implementation behaves as follows:
 * - Reads never see a partial batch. Before `done` they see the old or the new state; from `done(null)` on, the new
 *   state.
 * - After a commit fails, nothing is committed again, but reads continue. A failed fsync is not retried, because the OS
 *   reports the error once and then marks the lost pages clean. The only exception is {@link StorageFullError}, where
 *   no fsync has failed and nothing has changed.
 * - A read returns the committed bytes or throws {@link StorageCorruptError}.
 */
import { NO_BYTES } from "@quorate/platform";

/** The metadata tables, named after etcd's buckets. The records correspond to etcd's bucket "key". */
export const TABLES = [
  "meta",
  "lease",
  "alarm",
  "auth",
  "authUsers",
  "authRoles",
  "members",
  "members_removed",
  "cluster",
] as const;

/**
 * The name of a metadata table. Besides etcd's tables there is "stamps", which stores when and by whom each revision
 * was created (revision-metadata.ts). "stamps" is specific to Quorate, and is excluded from bbolt files, sizes and
 * hashes.
 */
export type Table = (typeof TABLES)[number] | "stamps";

/**
 * The maximum key size in a metadata table. The only keys whose length a client controls are user and role names, and
 * long-auth-name-key.ts handles names above this limit.
 */
export const TABLE_KEY_BYTES_MAX = 1024;

/** The overhead counted per record, in bytes. It matches the space of a key and its page entry in etcd's database. */
export const RECORD_OVERHEAD_BYTES = 32;

export interface Storage {
  /** Returns a copy of a table value, or undefined if absent. Meant for startup and tools, not for hot paths. */
  get(table: Table, key: Uint8Array): Uint8Array | undefined;
  /** Visits a table's rows in ascending key order. Key and value are borrowed until `visit` returns. */
  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void;
  /**
   * Reads a committed record and sets `span` to the location of its bytes, which are valid until the next method call.
   * Returns false if the record is absent.
   */
  readRecord(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean;
  /**
   * True if recent reads have blocked on the disk, so the caller should prefetch the next record with `fetchRecord`.
   * Call this method once per read that could block.
   */
  shouldFetch(): boolean;
  /**
   * Prefetches a committed record without blocking this thread, so that {@link readRecord} finds it in memory. Returns
   * false if no fetch is needed. Otherwise calls `done` later, even if the fetch fails or the storage has been closed.
   */
  fetchRecord(main: number, sub: number, done: () => void): boolean;
  /**
   * Visits committed records in ascending order from (main, sub) on, until the visitor returns false. The bytes are
   * borrowed until `visit` returns or reads another record. The visitor may read, but must not commit or scan.
   */
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void;
  /**
   * Verifies the first committed records of a range on another thread, and passes their digests ({@link DIGEST_FIELDS})
   * to `done`, which owns them and is never called synchronously. The digests are those of all records that are stored
   * when `done` is called, up to the last digest. There are none if the range has no committed record, or if its first
   * record cannot be digested for any reason; {@link scanRecords} then tells why.
   */
  digestRecords?(request: DigestRequest, done: (digests: Float64Array) => void): void;
  /**
   * Makes the batch durable atomically. Only one commit may run at a time. The batch and its buffers are borrowed until
   * `done`, which is never called synchronously. An empty batch does no I/O. After any failure other than
   * {@link StorageFullError}, every later commit reports the same failure.
   */
  commit(batch: StorageBatch, done: (error: Error | null) => void): void;
  /**
   * Returns the size of all records and table rows as of the last commit, including compacted records whose space is
   * not yet reclaimed. Sizes are uncompressed, so that the quota means the same as in etcd and bounds the size of a
   * backup.
   */
  sizeBytes(): number;
  /** Returns {@link sizeBytes} minus the size of the records that compaction has dropped. */
  sizeInUseBytes(): number;
  /**
   * Returns the part of {@link sizeBytes} that is not records: the table rows and the base size of an empty database.
   */
  tableBytes(): number;
  /** Returns the size of the files on disk. */
  diskBytes(): number;
  /**
   * Reclaims the disk space of all compacted records, even in files with too few of them for automatic reclamation.
   * Reads and commits continue. Concurrent calls share one defragmentation. Closing the storage cancels the
   * defragmentation with the code "ECANCELED". After an error the data is intact and still served, unless the error is
   * a {@link StorageFailedError}.
   */
  defragment(done: (error: Error | null) => void): void;
  /**
   * Writes a point-in-time snapshot of the committed state to a new file, while reads and commits continue. `done` is
   * never called synchronously. It receives a SnapshotInfo once the file and its directory entry are durable, or a
   * {@link SnapshotError}, in which case no file is left. The storage stays usable either way. Snapshots and
   * defragmentations run one at a time, in order.
   */
  writeSnapshot(
    path: string,
    done: (error: Error | null, info: SnapshotInfo | null) => void,
    options?: SnapshotOptions,
  ): SnapshotTask;
  /**
   * Verifies the checksum of each data file's compression dictionary on disk. A scan of the records would miss
   * corruption there, because scans use cached copies of the dictionaries. Throws {@link StorageCorruptError}.
   */
  verifyDictionaries?(): void;
  /** Releases resources that only commits need, for use when the member is idle. The next commit reacquires them. */
  releaseIdleResources(): void;
  /**
   * Cancels snapshots and defragmentations, waits for other pending work, then releases all resources. No method may be
   * called afterwards.
   */
  close(done: (error: Error | null) => void): void;
}

export type SnapshotRow = TableChange & { readonly value: Uint8Array };

export interface SnapshotOptions {
  /**
   * Extra rows for a "bbolt" snapshot, which override database rows with the same key. They are copied. Default: none.
   */
  readonly rows?: readonly SnapshotRow[];
  /** Whether the snapshot must outlive the process, and so is fsynced. Default "durable". */
  readonly lifetime?: SnapshotLifetime;
  /** The snapshot's file format. Default "bbolt". A storage without a native file format always writes "bbolt". */
  readonly form?: SnapshotForm;
  /** Whether a "bbolt" snapshot gets a trailer with the revision metadata (snapshot-trailer.ts). Default: false. */
  readonly hasRevisionMetadata?: boolean;
  /**
   * If set, `path` is an existing empty file on the volume of this directory, such as an unlinked file. The caller owns
   * that file, and must keep it until `done` is called. By default the file is created, and removed after a failure.
   */
  readonly existingFileIn?: string | undefined;
  /**
   * Returns the changes that follow the last commit, when the snapshot begins. A "bbolt" snapshot then includes them,
   * and reads nothing but revision files. This serves a database that can no longer be written. Default: none.
   */
  readonly unflushed?: () => StorageBatch;
}

/**
 * How long a snapshot file is needed. A "durable" snapshot is fsynced. A "process" snapshot is useless after the
 * process exits, so it is not fsynced, which avoids delaying other disk writes.
 */
export type SnapshotLifetime = "durable" | "process";

/**
 * The file format of a snapshot. "bbolt" is a file that etcd can open as its database (snapshot-file.ts). "files" is an
 * archive of the storage's own files (../storage/native-snapshot.ts), readable only by a storage of the same format.
 */
export type SnapshotForm = "bbolt" | "files";

/** The location of a record's bytes: `buffer[start, end)`. Callers reuse one instance across reads. */
export class RecordSpan {
  buffer: Uint8Array = NO_BYTES;
  start = 0;
  end = 0;
  /** The record's position in the record buffer, or -1 if it was read from storage. */
  position = -1;
}

/** Asks for the digests of consecutive records. */
export interface DigestRequest {
  /** The revision from which on, and the main revision up to which, records are digested. */
  readonly from: RecordPosition;
  readonly lastMain: number;
  /** If false, the digests' CRCs are unspecified, and the records are only verified. */
  readonly needsCrcs: boolean;
}

/**
 * A record's digest is what a compaction needs to know of it, as this many numbers: `main`; `sub` × 2, plus 1 for a
 * tombstone; its size in bytes; and its CRC-32C.
 */
export const DIGEST_FIELDS = 4;

export interface RecordVisitor {
  /**
   * If present, a storage may call this method instead of `visit` for a put without a lease, which saves decompressing
   * the value. Checksums are verified all the same. `head` is borrowed until return. Returns false to stop the scan.
   */
  readonly visitHead?: ((main: number, sub: number, head: RecordHead) => boolean) | undefined;
  /** Called for each record of a scan. Returns false to stop the scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean;
}

/** The fields that precede the value in the record of a put. */
export interface RecordHead {
  /** The key is `bytes[keyStart, keyEnd)`, and is not empty. */
  readonly bytes: Uint8Array;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly createRevision: number;
  readonly version: number;
  /** The size of the whole record. */
  readonly sizeBytes: number;
}

/** An atomic change to storage, applied in this order: add records, remove dropped records, change tables. */
export interface StorageBatch extends RecordBatch {
  /** The table changes, at most one per key. They may be iterated several times. */
  readonly changes: Iterable<TableChange>;
}

/** The part of a batch that adds and removes records. */
export interface RecordBatch {
  /** The new records, as frames (record-frame.ts) in ascending order. All are newer than every stored record. */
  readonly regions: readonly RecordRegion[];
  readonly recordCount: number;
  /** Supplies the tombstones that the regions hold as runs, until the commit is done. Absent if there are no runs. */
  readonly deletedKeys?: DeletedKeys | undefined;
  /**
   * The revisions of the records to remove, as pairs of numbers. The first number is `main`. The second is `sub` × 2,
   * plus 1 if the record is a tombstone. Revisions that are not in storage are ignored.
   */
  readonly drops: Float64Array;
  /**
   * Corrupt records to remove without reading them. A {@link StorageCorruptError} of this storage must have reported
   * them. Default: none.
   */
  readonly unreadableDrops?: readonly UnreadableDrop[];
}

/**
 * Makes tombstones from the keys in the key index, so that a large delete need not copy its keys into the record buffer.
 * A key stays in the index until a compaction has dropped its tombstone.
 */
export interface DeletedKeys {
  /** Writes the tombstone of a key that is being deleted to `into` at `at`, and returns its end. */
  copyTombstone(keyId: number, into: Uint8Array, at: number): number;
  /** Like {@link copyTombstone}, later. Asserts that the key still has the tombstone (main, sub) in the index. */
  readTombstone(keyId: number, main: number, sub: number, into: Uint8Array, at: number): number;
}

export interface UnreadableDrop {
  readonly path: string;
  readonly records: RecordRange;
}

/**
 * A range of memory, `shared[start, end)`, that holds consecutive records with their headers. The memory is shared so
 * that a worker thread can read it without copying.
 */
export interface RecordRegion {
  readonly shared: SharedArrayBuffer;
  readonly start: number;
  readonly end: number;
}

export interface TableChange {
  readonly table: Table;
  readonly key: Uint8Array;
  /** The new value, or null to delete the key. */
  readonly value: Uint8Array | null;
}

/** Describes the state contained in a snapshot. */
export interface SnapshotInfo {
  /** The index of the last Raft entry applied in the snapshot; 0 if none. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /**
   * The Raft configuration at the snapshot's applied index, as etcd's JSON from the row "confState" of the table
   * "meta"; null if absent.
   */
  readonly confState: Uint8Array | null;
  /** The storage version recorded in the file, such as "3.7.0"; "" if there is none, as for etcd 3.5. */
  readonly storageVersion: string;
  /** The revision of a store restored from the snapshot. */
  readonly revision: number;
  /** The size of the snapshot file, in bytes. */
  readonly sizeBytes: number;
}

/** A handle to a snapshot that is being written or read. */
export interface SnapshotTask {
  /**
   * Cancels the task: `done` receives a {@link SnapshotError} with the code "ECANCELED", unless the snapshot is already
   * complete.
   */
  cancel(): void;
}

/** A commit or defragmentation failed, and no further commit will be accepted. The process should exit. */
export class StorageFailedError extends Error {
  readonly kind = "StorageFailed";
  /** The OS error code, such as "ENOSPC" or "EIO"; "" if there is none. */
  readonly code: string;
  constructor(operation: string, detail: string, code = "") {
    super(`storage failed to ${operation}: ${detail}`);
    this.name = "StorageFailedError";
    this.code = code;
  }
}

/** The volume had no space for a commit. The database is unchanged, and the same changes may be committed later. */
export class StorageFullError extends Error {
  readonly kind = "StorageFull";
  /** "ENOSPC" or "EDQUOT". */
  readonly code: string;
  /** An estimate of the free disk space with which the commit would succeed; 0 if unknown. */
  readonly neededBytes: number;
  constructor(detail: string, code: string, neededBytes = 0) {
    super(`storage has no space for a commit: ${detail}`);
    this.name = "StorageFullError";
    this.neededBytes = neededBytes;
    this.code = code;
  }
}

/** A defragmentation was aborted before it changed anything. The storage remains usable. */
export class DefragmentError extends Error {
  readonly kind = "Defragment";
  readonly code: string;
  constructor(detail: string, code = "") {
    super(`storage was not defragmented: ${detail}`);
    this.name = "DefragmentError";
    this.code = code;
  }
}

/**
 * Writing or reading a snapshot failed. The incomplete file or directory has been removed, and nothing else was
 * changed.
 */
export class SnapshotError extends Error {
  readonly kind = "Snapshot";
  /** The OS error code, or "ECANCELED"; "" if there is none. */
  readonly code: string;
  constructor(operation: "read" | "write", path: string, detail: string, code = "") {
    super(`snapshot ${path} was not ${operation === "read" ? "read" : "written"}: ${detail}`);
    this.name = "SnapshotError";
    this.code = code;
  }
}

/** A snapshot being restored is corrupt or is not an etcd database. The incomplete database has been removed. */
export class SnapshotCorruptError extends Error {
  readonly kind = "SnapshotDamaged";
  readonly path: string;
  /** The location of the corruption in the file: page and offset, or bucket and key. */
  readonly location: string;
  readonly detail: string;
  constructor(path: string, location: string, detail: string) {
    super(`snapshot ${path} is damaged at ${location}: ${detail}`);
    this.name = "SnapshotCorruptError";
    this.path = path;
    this.location = location;
    this.detail = detail;
  }
}

/** The directory uses a different version of the storage format. It has not been modified. */
export class StorageVersionError extends Error {
  readonly kind = "StorageVersion";
  constructor(directory: string, found: string, expected: string) {
    super(
      `storage in ${directory} has format ${JSON.stringify(found)}; this program reads ${JSON.stringify(expected)}`,
    );
    this.name = "StorageVersionError";
  }
}

/** An inclusive range of main revisions. */
export interface RevisionRange {
  readonly first: number;
  readonly last: number;
}

/** The revision (main, sub) of a record, which determines its order among all records. */
export interface RecordPosition {
  readonly main: number;
  readonly sub: number;
}

/** A half-open range of records: [from, until). */
export interface RecordRange {
  readonly from: RecordPosition;
  readonly until: RecordPosition;
}

export function comparePositions(one: RecordPosition, other: RecordPosition): number {
  return one.main === other.main ? one.sub - other.sub : one.main - other.main;
}

export function isInRange(position: RecordPosition, { from, until }: RecordRange): boolean {
  return comparePositions(from, position) <= 0 && comparePositions(position, until) < 0;
}

/** Returns the main revisions that overlap the range. The range may start and end in the middle of a transaction. */
export function revisionsOf({ from, until }: RecordRange): RevisionRange {
  return { first: from.main, last: until.main - (until.sub === 0 ? 1 : 0) };
}

/** A database file is corrupt. The file has not been modified. */
export class StorageCorruptError extends Error {
  readonly kind = "StorageDamaged";
  readonly path: string;
  readonly offset: number;
  readonly detail: string;
  /** The revisions that are partly or entirely unreadable; null if the corruption is not in records. */
  readonly revisions: RevisionRange | null;
  /**
   * The exact range of unreadable records, covering whole storage blocks. Null if the range is unknown, as when the
   * error was raised on another thread.
   */
  records: RecordRange | null = null;
  constructor(path: string, offset: number, detail: string, revisions: RevisionRange | null = null) {
    const hit = revisions === null ? "" : `, in revisions ${revisions.first} to ${revisions.last}`;
    super(`database ${path} is damaged at offset ${offset}${hit}: ${detail}`);
    this.name = "StorageCorruptError";
    this.path = path;
    this.offset = offset;
    this.detail = detail;
    this.revisions = revisions;
  }
}

/** Thrown for a table key that is empty or longer than {@link TABLE_KEY_BYTES_MAX}. */
export class TableKeySizeError extends Error {
  readonly kind = "TableKeySize";
  constructor(table: Table, sizeBytes: number) {
    super(`put into table ${table}: key of ${sizeBytes} bytes, allowed are 1 to ${TABLE_KEY_BYTES_MAX}`);
    this.name = "TableKeySizeError";
  }
}
