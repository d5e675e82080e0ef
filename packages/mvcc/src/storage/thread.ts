/** What a storage's threads run. They import this instead of the whole package, which would take them longer to start. */

// The conversion from an earlier format needs these.
export { isHistoryKey, readHistoryKey } from "../backend/history-key.ts";
export type { SnapshotTarget } from "../backend/snapshot-file.ts";
export { StorageDamagedError, TABLES } from "../backend/storage.ts";
export { fillFrom, readDirectoryInto } from "./database-builder.ts";
export { FORMAT, fillDirectory, formatOf, isDatabaseFile, writeFormat } from "./directory.ts";
export type { StorageDisk, Task, TaskOutcome, WriterAnswer, WriterRequest, WriterSetup } from "./machine.ts";
export { type Problem, problemOf } from "./machine.ts";
export { withFile } from "./manifest.ts";
export { StorageWriter } from "./storage-writer.ts";
export { runTask } from "./tasks.ts";
