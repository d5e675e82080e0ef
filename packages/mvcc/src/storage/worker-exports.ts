/** The exports for the storage's worker threads, which start faster by importing this instead of the whole package. */

// The migration from storage format 1 uses the following exports.
export { isRevisionKey, readRevisionKey } from "../backend/revision-key.ts";
export type { SnapshotTarget } from "../backend/snapshot-file.ts";
export { StorageCorruptError, TABLES } from "../backend/storage.ts";
export { fillFrom, readDirectoryInto } from "./database-builder.ts";
export { FORMAT, fillDirectory, formatOf, isDatabaseFile, removeFiles, writeFormat } from "./database-directory.ts";
export { runTask } from "./snapshot-tasks.ts";
export { StorageWriter } from "./storage-writer.ts";
export type { StorageDisk, Task, TaskOutcome, WriterRequest, WriterResponse, WriterSetup } from "./thread-protocol.ts";
export { type SerializedError, serializeError } from "./thread-protocol.ts";
