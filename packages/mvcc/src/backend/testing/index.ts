/** The Storage conformance tests and their helpers, for use by other packages. */
export { collect } from "./records.ts";
export { record, snapshotSuite, startSnapshotRead, writeSnapshot } from "./snapshot-suite.ts";
export { batchOf, close, commit, defragment, dropsOf, storageSuite } from "./storage-suite.ts";
