/** Steps on the database and the WAL of a stopped member. Each rejects with the storage's or the WAL's error. */
import { type Bootstrap, confStateJson, createWal, type MemberResources, type Platform } from "@quorate/member";
import { RevisionStorage, type Storage, type StoragePlatform, type TableChange } from "@quorate/mvcc";
import { settled, silentLog } from "@quorate/platform";
import type { ConfState, Entry, HardState, Index, Term } from "@quorate/raft";
import { Wal } from "@quorate/wal";

/** Creates a database in `directory`, which must not exist, from the snapshot file at `path`. */
export function databaseFromSnapshot(path: string, directory: string, platform: StoragePlatform): Promise<Storage> {
  return settled((done) => RevisionStorage.readSnapshot({ platform, path, directory }, done));
}

/**
 * Returns the row that a database from etcd's file needs if it has no storage version. Such a file is of 3.5 or older,
 * but our database would be exported as the newest.
 */
export function missingVersionRows(storage: Storage): TableChange[] {
  const key = Buffer.from("storageVersion");
  return storage.get("meta", key) === undefined ? [{ table: "meta", key, value: Buffer.from("3.5.0") }] : [];
}

/** Writes the rows in one durable transaction. */
export function commitRows(storage: Storage, changes: readonly TableChange[]): Promise<void> {
  return settled((done) => storage.commit({ regions: [], recordCount: 0, drops: new Float64Array(0), changes }, done));
}

/** Resolves when everything committed is durable and the files are closed. */
export function closeDatabase(storage: Storage): Promise<void> {
  return settled((done) => storage.close(done));
}

/** Closes the WAL and the database of a member that was opened, but not started. */
export async function closeFiles({ wal, state }: MemberResources): Promise<void> {
  await settled((done) => wal.close(done));
  await closeDatabase(state.backend.storage);
}

/** A Raft log that begins after the entry `start`, which the database has applied. */
export interface FirstLog {
  readonly start: { readonly index: Index; readonly term: Term };
  readonly confState: ConfState;
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
}

/** Creates a member's WAL with the contents `log`, durably. */
export async function writeWal(directory: string, owner: Bootstrap, log: FirstLog, platform: Platform): Promise<void> {
  const { start, entries, hardState } = log;
  createWal(owner, directory, { ...platform, log: silentLog });
  const { wal } = Wal.open({ ...platform, directory });
  try {
    const mark = { ...start, confState: Buffer.from(confStateJson(log.confState)) };
    if (start.index > 0) await settled((done) => wal.replaceWithSnapshot(mark, hardState, done));
    if (entries.length > 0) await settled((done) => wal.save(entries, hardState, done));
  } finally {
    await settled((done) => wal.close(done));
  }
}
