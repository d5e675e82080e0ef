/**
 * A member's databases and the snapshot files created from them. There is one database, except while a snapshot from
 * the leader is being installed. startup/database-set.ts keeps them in sibling directories.
 */
import type { SnapshotRecords, Storage, StorageCorruptError } from "@quorate/mvcc";

export interface Databases {
  /**
   * Builds a database from the snapshot file at `path` and removes the file. The database is durable when `done` is
   * called, but not yet in use: startup selects it only if the WAL records that the snapshot at `index` was installed.
   */
  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void;
  /** Opens a snapshot file for scanning its records, like SnapshotRecords.open. The caller closes the result. */
  openRecords(path: string): SnapshotRecords | null;
  /** Closes and removes a database that was replaced or never used. */
  discard(storage: Storage): void;
  /** Removes the incomplete databases. Call at startup, once the WAL is known to continue from another one. */
  removeIncomplete(): void;
  /**
   * Registers `found`, which is called for corruption in any of the databases before the error is thrown to the reader.
   */
  onCorruption(found: (storage: Storage, error: StorageCorruptError) => void): void;
  /** Returns an unused path for an outgoing snapshot file. */
  outgoingPath(): string;
  /** Opens a snapshot file and unlinks it, so that it disappears when it is closed or the process exits. */
  openOutgoing(path: string): OutgoingFile;
  removeFile(path: string): void;
  /** Returns the free bytes on the disk where snapshot files are written. */
  freeBytes(): number;
}

/** An open, unlinked snapshot file. */
export interface OutgoingFile {
  /**
   * Reads the file from `position` into `into`, on another thread. Several reads may be in progress at once. Calls
   * `done` with the number of bytes read, which is less than the length of `into` only at the end of the file. Never
   * calls `done` synchronously, nor after {@link close}.
   */
  read(into: Uint8Array, position: number, done: (error: Error | null, readBytes: number) => void): void;
  close(): void;
}
