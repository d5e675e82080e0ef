/**
 * `quorate utl snapshot restore`: creates the data directory for a member of a new cluster from an etcd or Quorate
 * snapshot file. The keys are kept and the membership is replaced. Every member of the new cluster is restored from the
 * same file, so all start with the same state and the same Raft log.
 *
 *     snapshot ─▶ member/db    the file's contents, with new members, indexes and configuration
 *                 member/wal   a snapshot marker instead of the entries that add the members
 *
 * Guarantees, which restore-snapshot.test.ts and tests/snapshots.test.ts check:
 * - the data directory appears atomically and durably, or not at all; the snapshot is never modified;
 * - the Raft log starts after the restored state, which no entry contains. So a member that joins later receives a
 *   snapshot, and a member that has lost its database refuses to start instead of starting empty;
 * - no member of the old cluster remains, because it would count toward the new quorum. Leases, users and alarms are
 *   kept;
 * - clients may have seen newer revisions than the snapshot has. With --bump-revision the new cluster continues above
 *   those and compacts everything earlier, so that no client sees a known revision with different contents.
 *
 * restored-member.ts builds the files. staging-directory.ts describes the atomic rename, and the cleanup after a killed
 * restore.
 */
import { join } from "node:path";
import { configuredMember } from "@quorate/lifecycle/bootstrap/discover-cluster";
import { parseClusterMap } from "@quorate/lifecycle/bootstrap/initial-cluster";
import { buildMember } from "@quorate/lifecycle/disaster-recovery/restored-member";
import { idText, parseUrls } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { storageMachine } from "../storage/storage-threads.ts";
import { NodeDisk } from "../system/disk.ts";
import { machineNames } from "../system/dns.ts";
import { FileError } from "./errors.ts";
import { SnapshotFile } from "./snapshot-file.ts";
import { createDataDirectory, machinePlatform } from "./staging-directory.ts";

/** The flags of `etcdutl snapshot restore`. */
export interface RestoreOptions {
  /** The file may be compressed with gzip. */
  readonly snapshotPath: string;
  readonly name: string;
  readonly dataDirectory: string;
  /** The WAL directory, or null for the default inside the data directory. */
  readonly walDirectory: string | null;
  readonly initialCluster: string;
  readonly initialClusterToken: string;
  readonly initialAdvertisePeerUrls: string;
  readonly skipsHashCheck: boolean;
  /**
   * The number added to the snapshot's latest revision. All earlier revisions are then compacted. 0 disables both the
   * bump and the compaction.
   */
  readonly bumpRevision: number;
  /** The size of the WAL's segments. Default: see packages/wal. */
  readonly segmentBytes?: number;
  /**
   * If false, nothing is fsynced. Use that for a temporary directory that is only inspected and removed. Default: true.
   */
  readonly isSynced?: boolean;
  /** If true, the directory is not locked. Use it for a directory that no other process knows about. Default: false. */
  readonly isPrivate?: boolean;
}

/**
 * Restores the snapshot. Rejects with Error for an invalid URL, with BootstrapError for an inconsistent configuration,
 * with RefusedError if a directory is not empty or the revision bump is too large, and with FileError, DigestError,
 * SnapshotCorruptError or SnapshotError (such as no space) for the file. A failed restore leaves no files behind.
 */
export async function restoreSnapshot(options: RestoreOptions, log: Log): Promise<void> {
  const { snapshotPath, dataDirectory, walDirectory, segmentBytes, isSynced = true } = options;
  const disk = new NodeDisk(isSynced ? {} : { durableWriteMethod: "none" });
  const platform = { ...machinePlatform(log), disk, log, segmentBytes, storage: storageMachine(isSynced) };
  const cluster = {
    ...options,
    advertisePeerUrls: parseUrls(options.initialAdvertisePeerUrls).map(({ text }) => text),
    initialCluster: parseClusterMap(options.initialCluster),
  };
  const bootstrap = await configuredMember(cluster, { ...platform, names: machineNames });
  const wal = walDirectory ?? join(dataDirectory, "member/wal");
  const fields = { path: snapshotPath, "wal-dir": wal, "data-dir": dataDirectory };
  let isBuilding = false;
  await createDataDirectory({ ...options, needsNewWal: true }, disk, async (member, builtWal) => {
    isBuilding = true;
    log.info("restoring snapshot", fields);
    const source = await SnapshotFile.open(snapshotPath, undefined, member);
    try {
      if (!options.skipsHashCheck) source.checkDigest();
      await buildMember(member, builtWal, { ...options, snapshotPath: source.plainPath }, bootstrap, platform);
    } finally {
      source.close();
    }
  }).catch((error: Error) => {
    throw !isBuilding && "syscall" in error ? new FileError("mkdir", dataDirectory, error) : error;
  });
  log.info("restored snapshot", {
    ...fields,
    "local-member-id": idText(bootstrap.memberId),
    "cluster-id": idText(bootstrap.clusterId),
  });
}
