/** For tests of a Storage in other rooms: the claims that each must meet, and their helpers. */
export { collect } from "./records.ts";
export { record, snapshotSuite, startSnapshotRead, writeSnapshot } from "./snapshot-suite.ts";
export { batchOf, close, commit, defragment, dropsOf, storageSuite } from "./storage-suite.ts";
