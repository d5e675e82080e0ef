/**
 * The databases of a member, and the snapshot files made of them. There is one database, except while a snapshot from the leader is
 * being installed. startup/database-set.ts keeps them in directories beside each other.
 */
import type { Storage, StorageCorruptError } from "@quorate/mvcc";

export interface Databases {
  /**
   * Makes a database of the snapshot file at `path` and removes the file. The database is durable when `done` is called, but not
   * in use yet: a start takes it up only if the log says that the snapshot at `index` was installed.
   */
  receive(path: string, index: number, done: (error: Error | null, storage: Storage | null) => void): void;
  /** Closes and removes a database that was replaced or never came into use. */
  discard(storage: Storage): void;
  /** From now on `found` is told of damage in any of the databases, whoever meets it, before that is thrown. */
  onCorruption(found: (storage: Storage, error: StorageCorruptError) => void): void;
  /** A free path for a snapshot file that is to be sent. */
  outgoingPath(): string;
  /** Opens a snapshot file and removes its name, so that the file disappears when it is closed or the process ends. */
  openOutgoing(path: string): OutgoingFile;
  removeFile(path: string): void;
  /** Free bytes on the disk where snapshot files are written. */
  freeBytes(): number;
}

/** An open snapshot file without a name. */
export interface OutgoingFile {
  /**
   * Fills `into` from `position` of the file, on another thread; reads may overlap. Calls back with the number of bytes read, which
   * is smaller than `into` only at the end of the file. Never calls back synchronously, nor after {@link close}.
   */
  read(into: Uint8Array, position: number, done: (error: Error | null, readBytes: number) => void): void;
  close(): void;
}
