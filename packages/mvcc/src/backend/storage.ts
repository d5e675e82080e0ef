/**
 * The interface of durable state: one ordered set of records and a few small tables, changed in batches that take
 * effect as a whole or not at all. RevisionStorage (../storage) keeps them on a disk, MemoryStorage in memory for tests
 * and the warm-up; both pass the claims of storage-suite.ts and snapshot-suite.ts.
 *
 * Invariants that every implementation keeps:
 *  - reads see whole batches only: before `done` the state before (or, at the implementation's choice, already the new
 *    one), from `done(null)` on the new one;
 *  - after `done(error)` of a commit nothing is ever committed again. A failed sync is not retried: the operating
 *    system reports it once and then takes the lost pages for clean. Reads go on. The one exception is
 *    {@link StorageFullError}, with which no sync has failed and nothing has changed;
 *  - a read returns the bytes that were committed, or throws {@link StorageCorruptError}.
 */
import { NO_BYTES } from "@quorate/platform";

/** The small tables, by etcd's names for its buckets (the records are etcd's bucket "key"). */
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

/** The table "stamps" (revision-metadata.ts) is Quorate's own. No bbolt file has it, and it counts neither in sizes nor in hashes. */
export type Table = (typeof TABLES)[number] | "stamps";

/**
 * The longest key a small table takes. The only keys whose length a client chooses are user and role names; for longer
 * ones see long-auth-name-key.ts.
 */
export const TABLE_KEY_BYTES_MAX = 1024;

/** What a record counts besides its bytes: as much as its key and its place in a page take in etcd's database. */
export const RECORD_OVERHEAD_BYTES = 32;

export interface Storage {
  /** A value of a small table, copied; undefined if absent. For the start and for tools, not for hot paths. */
  get(table: Table, key: Uint8Array): Uint8Array | undefined;
  /** Shows a table in ascending order of its keys. Key and value are borrowed until `visit` returns. */
  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void;
  /** Points `span` at a committed record, borrowed until the next call of any method. False if it is absent. */
  readRecord(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean;
  /** To be asked once for each read that could wait: true if reads have waited for the disk lately, so that it should be fetched first. */
  shouldFetch(): boolean;
  /**
   * Has the disk bring a committed record without holding this thread, so that {@link readRecord} finds it in memory. Returns false if
   * there is nothing to wait for. Otherwise it calls `done` later, whatever came of it, and also if the storage is closed by then.
   */
  fetchRecord(main: number, sub: number, done: () => void): boolean;
  /**
   * Shows the visitor committed records in ascending order, from (main, sub) on, until it returns false. The bytes are
   * borrowed until `visit` returns or reads; it may read, but must not commit or scan.
   */
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void;
  /**
   * Makes the batch durable, as a whole or not at all. One at a time. The batch and everything it refers to are
   * borrowed until `done`, which is never called synchronously. An empty batch costs nothing. After a failure other
   * than {@link StorageFullError} every commit reports it again.
   */
  commit(batch: StorageBatch, done: (error: Error | null) => void): void;
  /**
   * Size of the records and rows, with dropped records whose space has not come back yet. It is counted before
   * compression, so that a quota means the same as at etcd's members, and bounds the size of a backup. As of the last commit.
   */
  sizeBytes(): number;
  /** {@link sizeBytes} without the dropped records. */
  sizeInUseBytes(): number;
  /** The part of {@link sizeBytes} that is no records: the rows of the small tables, and what an empty database counts. */
  tableBytes(): number;
  /** Bytes that the files take. */
  diskBytes(): number;
  /**
   * Gives the space of dropped records back now, even where that is not worth the work. Reads and commits go on. A call
   * while a defragmentation waits or is under way shares it. Closing gives it up, with the code "ECANCELED". After an
   * error the state is still there and still served, unless the error is a {@link StorageFailedError}.
   */
  defragment(done: (error: Error | null) => void): void;
  /**
   * Writes the committed state of one moment to a new file.
   * Reads and commits go on. `done`, which is never called synchronously, gets a description of the state when file and
   * name are durable, or a {@link SnapshotError}, and then there is no file; the storage goes on either way. Snapshots
   * and defragmentations wait for each other, in order.
   */
  writeSnapshot(
    path: string,
    done: (error: Error | null, info: SnapshotInfo | null) => void,
    options?: SnapshotOptions,
  ): SnapshotTask;
  /** Reads from the disk what scans take from memory: the dictionaries of files. Throws {@link StorageCorruptError}. */
  verifyDictionaries?(): void;
  /** Releases what only commits need, when none are expected for a while. The next commit gets it back. */
  releaseIdleResources(): void;
  /**
   * Gives up snapshots and defragmentations, waits for other work under way, then releases everything. No method may be
   * called afterwards.
   */
  close(done: (error: Error | null) => void): void;
}

export type SnapshotRow = TableChange & { readonly value: Uint8Array };

export interface SnapshotOptions {
  /** Rows that a "bbolt" snapshot has beyond the database's, or in place of those with the same key. They are copied. Default: none. */
  readonly rows?: readonly SnapshotRow[];
  /** Default "durable". */
  readonly lifetime?: SnapshotLifetime;
  /** Default "bbolt". A storage without files of its own always writes that. */
  readonly form?: SnapshotForm;
}

/** A file that is of no use once the process has ended ("process") is not synced, which spares others the wait for the disk. */
export type SnapshotLifetime = "durable" | "process";

/**
 * "bbolt" is a file that etcd would open as its database (snapshot-file.ts). "files" packs the storage's own, as they are
 * (../storage/native-snapshot.ts): only a storage of the same format reads it.
 */
export type SnapshotForm = "bbolt" | "files";

/** The place of a record's bytes: `buffer[start, end)`. Callers keep one and have it refilled. */
export class RecordSpan {
  buffer: Uint8Array = NO_BYTES;
  start = 0;
  end = 0;
  /** Its position in the record log; -1 if it was read from storage. */
  position = -1;
}

export interface RecordVisitor {
  /** Returns false to end the scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean;
}

/** One atomic change. It takes effect in this order: records are added, dropped records removed, tables changed. */
export interface StorageBatch {
  /** New records as frames of the record log (record-frame.ts), ascending, greater than every record before. */
  readonly regions: readonly RecordRegion[];
  readonly recordCount: number;
  /** Revisions to remove, as pairs (main, sub × 2 + 1 if a tombstone). Absent ones are ignored. */
  readonly drops: Float64Array;
  /** Records to remove without reading them, each as a {@link StorageCorruptError} of this storage has named them. Default: none. */
  readonly unreadableDrops?: readonly UnreadableDrop[];
  /** At most one change of each key. */
  readonly changes: readonly TableChange[];
}

export interface UnreadableDrop {
  readonly path: string;
  readonly records: RecordRange;
}

/** A run of frames: `shared[start, end)`, in shared memory so that a worker can read it in place. */
export interface RecordRegion {
  readonly shared: SharedArrayBuffer;
  readonly start: number;
  readonly end: number;
}

export interface TableChange {
  readonly table: Table;
  readonly key: Uint8Array;
  /** null removes the key. */
  readonly value: Uint8Array | null;
}

/** The state that a snapshot holds. */
export interface SnapshotInfo {
  /** The last entry whose effects it has; it has nothing of later ones. 0 if none. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /**
   * The row "confState" of the table meta: the configuration in force at that entry, as etcd's JSON; null if there is
   * none.
   */
  readonly confState: Uint8Array | null;
  /** The version that the file states for its contents: "3.7.0"; "" if it states none, as for etcd 3.5. */
  readonly storageVersion: string;
  /** The revision of a store opened over it. */
  readonly revision: number;
  /** Size of the file. */
  readonly sizeBytes: number;
}

/** A snapshot being written or read. */
export interface SnapshotTask {
  /**
   * Gives it up: `done` gets a {@link SnapshotError} with the code "ECANCELED", unless the snapshot is already
   * complete.
   */
  cancel(): void;
}

/** A commit or defragmentation failed and no commit will be accepted again. The process should end. */
export class StorageFailedError extends Error {
  readonly kind = "StorageFailed";
  /** The operating system's name of the failure, such as "ENOSPC" or "EIO"; "" if it has none. */
  readonly code: string;
  constructor(operation: string, detail: string, code = "") {
    super(`storage failed to ${operation}: ${detail}`);
    this.name = "StorageFailedError";
    this.code = code;
  }
}

/** The volume had no space for a commit. The database is as it was before, and the same changes may be committed later. */
export class StorageFullError extends Error {
  readonly kind = "StorageFull";
  /** "ENOSPC" or "EDQUOT". */
  readonly code: string;
  constructor(detail: string, code: string) {
    super(`storage has no space for a commit: ${detail}`);
    this.name = "StorageFullError";
    this.code = code;
  }
}

/** Defragmentation gave up before it changed anything; the storage goes on as before. */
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
 * A snapshot was not written or not read. Its unfinished file or directory is removed, and nothing else was touched.
 */
export class SnapshotError extends Error {
  readonly kind = "Snapshot";
  /** The operating system's name of the failure, or "ECANCELED"; "" if it has none. */
  readonly code: string;
  constructor(operation: "read" | "write", path: string, detail: string, code = "") {
    super(`snapshot ${path} was not ${operation === "read" ? "read" : "written"}: ${detail}`);
    this.name = "SnapshotError";
    this.code = code;
  }
}

/** A file that was to become a database is not one of etcd's, or is damaged. The unfinished database is removed. */
export class SnapshotCorruptError extends Error {
  readonly kind = "SnapshotDamaged";
  readonly path: string;
  /** Where in the file: page and offset, or bucket and key. */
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

/** The directory was written by another version of the storage format. It was not touched. */
export class StorageVersionError extends Error {
  readonly kind = "StorageVersion";
  constructor(directory: string, found: string, expected: string) {
    super(
      `storage in ${directory} has format ${JSON.stringify(found)}; this program reads ${JSON.stringify(expected)}`,
    );
    this.name = "StorageVersionError";
  }
}

/** Main revisions, both included. */
export interface RevisionRange {
  readonly first: number;
  readonly last: number;
}

/** The place of a record in the order of all records. */
export interface RecordPosition {
  readonly main: number;
  readonly sub: number;
}

/** The records at `from` and behind it, and before `until`. */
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

/** The revisions that have a record in the range. It may begin and end in the middle of a transaction. */
export function revisionsOf({ from, until }: RecordRange): RevisionRange {
  return { first: from.main, last: until.main - (until.sub === 0 ? 1 : 0) };
}

/** A file of the database does not hold what was written to it. It was not touched. */
export class StorageCorruptError extends Error {
  readonly kind = "StorageDamaged";
  readonly path: string;
  readonly offset: number;
  readonly detail: string;
  /** The revisions that cannot be read, or some of whose records cannot; null if the damage is not in records. */
  readonly revisions: RevisionRange | null;
  /** Exactly which records cannot be read: those of whole blocks. Null if that is not known, as in an error from another thread. */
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

/** A table key of length 0 or above {@link TABLE_KEY_BYTES_MAX}. */
export class TableKeySizeError extends Error {
  readonly kind = "TableKeySize";
  constructor(table: Table, sizeBytes: number) {
    super(`put into table ${table}: key of ${sizeBytes} bytes, allowed are 1 to ${TABLE_KEY_BYTES_MAX}`);
    this.name = "TableKeySizeError";
  }
}
