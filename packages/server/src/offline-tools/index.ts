/**
 * Work on files while no member runs, for `quorate utl`: what etcd's `etcdutl` does, and carrying a member over from etcd and
 * back. Nothing here starts a member. A data directory is locked as a member locks it, so that the two never run at once.
 */

export { VERSIONS } from "@quorate/membership";
export { parseDurationMs } from "@quorate/platform";
export { defragmentDirectory, migrateDirectory } from "./defrag-and-migrate.ts";
export { consoleLog, FileError } from "./errors.ts";
export { exportEtcd } from "./export-etcd.ts";
export { importEtcd, type MigrationSummary } from "./import-etcd.ts";
export { exportInPlace } from "./in-place-conversion.ts";
export { type DumpRow, InspectedDirectory } from "./inspect-directory.ts";
export { restoreSnapshot } from "./restore-snapshot.ts";
export { keysHashOf, snapshotStatus } from "./snapshot-file.ts";
export { outlineOfSnapshot, type SnapshotOutline, visitSnapshotRecords } from "./snapshot-records.ts";
