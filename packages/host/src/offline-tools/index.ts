/**
 * The offline tools of `quorate utl`: the equivalents of `etcdutl`, and migration of a member from and to etcd. Nothing
 * here starts a member. The tools take the same data directory lock as a member, so the two never run concurrently.
 */

export { VERSIONS } from "@quorate/membership";
export { parseDurationMs } from "@quorate/platform";
export { readIdentities } from "./age-identities.ts";
export { defragmentDirectory, migrateDirectory } from "./defrag-and-migrate.ts";
export { consoleLog, FileError } from "./errors.ts";
export { oldestEtcdFor } from "./etcd-version.ts";
export { exportEtcd } from "./export-etcd.ts";
export { importEtcd, type MigrationSummary } from "./import-etcd.ts";
export { exportInPlace } from "./in-place-conversion.ts";
export { type DumpRow, InspectedDirectory } from "./inspect-directory.ts";
export { restoreSnapshot } from "./restore-snapshot.ts";
export { keysHashOf, snapshotStatus } from "./snapshot-file.ts";
export {
  memberIdsIn,
  memberIdsInSnapshot,
  outlineOfSnapshot,
  type SnapshotOutline,
  visitSnapshotRecords,
} from "./snapshot-records.ts";
