/**
 * The on-disk storage engine: files of consecutive revisions, in compressed, checksummed blocks. Start with
 * revision-storage.ts.
 */
export { fillFrom } from "./database-builder.ts";
export {
  ANY_FORMAT,
  FORMAT,
  fillDirectory,
  formatOf,
  isIncomplete,
  removeDirectory,
  writeFormat,
} from "./database-directory.ts";
export { RevisionStorage, type RevisionStorageOptions } from "./revision-storage.ts";
export { singleThreadPlatform } from "./single-thread-platform.ts";
export { SnapshotRecords } from "./snapshot-records.ts";
export type {
  SerializedError,
  StorageDisk,
  StoragePlatform,
  Task,
  TaskOutcome,
  WriterRequest,
  WriterResponse,
  WriterSetup,
  WriterThread,
} from "./thread-protocol.ts";
