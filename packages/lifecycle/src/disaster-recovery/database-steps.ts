/** Promise wrappers for operations on the database of a stopped member. Each rejects with the storage's error. */
import { RevisionStorage, type Storage, type StoragePlatform, type TableChange } from "@quorate/mvcc";

/** Creates a database in `directory`, which must not exist, from the snapshot file at `path`. */
export function databaseFromSnapshot(path: string, directory: string, machine: StoragePlatform): Promise<Storage> {
  return new Promise((resolve, reject) => {
    RevisionStorage.readSnapshot({ platform: machine, path, directory }, (error, storage) => {
      if (storage === null) reject(error);
      else resolve(storage);
    });
  });
}

/** Writes the rows in one durable transaction. */
export function commitRows(storage: Storage, changes: readonly TableChange[]): Promise<void> {
  const batch = { regions: [], recordCount: 0, drops: new Float64Array(0), changes };
  return new Promise((resolve, reject) => {
    storage.commit(batch, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** Resolves when everything committed is durable and the files are closed. */
export function closeDatabase(storage: Storage): Promise<void> {
  return new Promise((resolve, reject) => {
    storage.close((error) => (error === null ? resolve() : reject(error)));
  });
}
