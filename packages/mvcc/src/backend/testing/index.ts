/** A Storage in memory, the conformance tests and their helpers, for use by other packages. */

export { MemoryImage, MemoryStorage } from "./memory-storage.ts";
export { collect } from "./records.ts";
export { record, snapshotSuite, startSnapshotRead, writeSnapshot } from "./snapshot-suite.ts";
export { batchOf, close, commit, defragment, dropsOf, storageSuite } from "./storage-suite.ts";
