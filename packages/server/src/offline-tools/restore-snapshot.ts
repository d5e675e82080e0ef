/**
 * `quorate utl snapshot restore`: creates the data directory for a member of a new cluster from an etcd or Quorate
 * snapshot file. The keys are kept and the membership is replaced. Every member of the new cluster is restored from the
 * same file, so all start with the same state and the same Raft log.
 *
 *     snapshot ─▶ member/db    the file's contents, with new members, indexes and configuration
 *                 member/wal   a snapshot marker instead of the entries that add the members
 *
 * Invariants:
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
import { rmSync } from "node:fs";
import { join } from "node:path";
import { configuredMember } from "@quorate/lifecycle/bootstrap/discover-cluster";
import { parseClusterMap } from "@quorate/lifecycle/bootstrap/initial-cluster";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { buildMember } from "@quorate/lifecycle/disaster-recovery/restored-member";
import type { Bootstrap, Platform } from "@quorate/member";
import { idText, parseUrls } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { storageMachine } from "../storage/storage-threads.ts";
import { MachineClock, MachineTimers } from "../system/clock.ts";
import { NodeDisk } from "../system/disk.ts";
import { machineNames } from "../system/dns.ts";
import { MachineRandom } from "../system/random.ts";
import { withFile } from "./errors.ts";
import { gunzipTo, isGzipped } from "./gzipped-snapshot.ts";
import { SnapshotFile } from "./snapshot-file.ts";
import { StagingDirectory } from "./staging-directory.ts";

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
  const platform: Platform = {
    disk: new NodeDisk(isSynced ? {} : { durableWriteMethod: "none" }),
    clock: new MachineClock(),
    timers: new MachineTimers(),
    random: new MachineRandom(),
    log,
    raftLog: log,
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
  };
  const bootstrap = await bootstrapOf(options, platform);
  const staging = await prepare(options, platform);
  const fields = {
    path: snapshotPath,
    "wal-dir": walDirectory ?? join(dataDirectory, "member/wal"),
    "data-dir": dataDirectory,
  };
  try {
    log.info("restoring snapshot", fields);
    const unpacked = join(staging.directory, "unpacked.db");
    const plain = isGzipped(snapshotPath) ? { ...options, snapshotPath: unpacked } : options;
    if (plain !== options) await gunzipTo(snapshotPath, unpacked);
    checkDigest(plain);
    await buildMember(`${staging.directory}/member`, staging.walDirectory, plain, bootstrap, {
      ...platform,
      storage: storageMachine(isSynced),
    });
    rmSync(unpacked, { force: true });
    staging.commit();
  } catch (error) {
    staging.discard();
    throw error;
  }
  log.info("restored snapshot", {
    ...fields,
    "local-member-id": idText(bootstrap.memberId),
    "cluster-id": idText(bootstrap.clusterId),
  });
}

function bootstrapOf(options: RestoreOptions, platform: Platform): Promise<Bootstrap> {
  const { name, initialCluster, initialClusterToken, initialAdvertisePeerUrls } = options;
  const config = {
    name,
    advertisePeerUrls: parseUrls(initialAdvertisePeerUrls).map(({ text }) => text),
    initialCluster: parseClusterMap(initialCluster),
    initialClusterToken,
  };
  return configuredMember(config, { ...platform, names: machineNames });
}

function checkDigest({ snapshotPath, skipsHashCheck }: RestoreOptions): void {
  const source = new SnapshotFile(snapshotPath);
  try {
    if (!skipsHashCheck) source.checkDigest();
  } finally {
    source.close();
  }
}

/** Creates empty staging directories next to the member's final directories. */
function prepare(
  { dataDirectory, walDirectory, isPrivate = false }: RestoreOptions,
  platform: Platform,
): Promise<StagingDirectory> {
  return withFileAsync("mkdir", dataDirectory, () => {
    return StagingDirectory.prepare({
      target: dataDirectory,
      walTarget: walDirectory,
      allowsEmptyWal: false,
      isPrivate,
      disk: platform.disk,
      refuse: (paths) => {
        return new RefusedError(
          paths === "wal-dir"
            ? `wal-dir ${JSON.stringify(walDirectory)} exists`
            : `data-dir ${JSON.stringify(dataDirectory)} not empty or could not be read`,
        );
      },
    });
  });
}

async function withFileAsync<Result>(operation: string, path: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action();
  } catch (error) {
    return withFile(operation, path, () => {
      throw error;
    });
  }
}
