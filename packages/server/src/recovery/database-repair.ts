/**
 * Repairs a corrupt database by downloading one from another member (member/src/startup/database-repair.ts), using real
 * locks and sockets.
 */
import { donorsOf, waitsForDonors } from "@quorate/lifecycle/repair/donors";
import { DatabaseRepair, type Donor, OfflineWal, type Platform } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import { DatabaseDirectories } from "../data-directory/database-directories.ts";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { stagedIn } from "../data-directory/staging-and-quarantine.ts";
import { fetchDatabase } from "../peers/database-fetcher.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { DirectoryLock } from "../system/directory-lock.ts";
import { clientOf } from "./member-rejoin.ts";

/**
 * Repairs the member's corrupt database by downloading one from another member. Resolves with true if the data
 * directory should be reopened: either it was repaired, or a replacement for it has been prepared meanwhile. If the
 * result is false, the directory is unchanged and the reason is logged.
 *
 * A member that `canRun` despite the corruption gives up quickly. Any other member keeps waiting while no peer is
 * reachable, just as it would wait for an election.
 */
export async function repairDatabase(
  config: Config,
  platform: Platform,
  { canRun }: { readonly canRun: boolean },
): Promise<boolean> {
  const others = donorsOf(readCachedMemberList(config.dataDirectory), config.initialCluster, config.advertisePeerUrls);
  if (others.length === 0) return false;
  try {
    return await withLog(config, platform, async (log) => {
      const hasSecret = Boolean(config.builtInCa?.autoBootstrap);
      const waitsOn = waitsForDonors({ canRun, forcesNewCluster: config.forceNewCluster, hasSecret });
      const isCalledOff = (): boolean => stagedIn(config.dataDirectory) !== null;
      const repair = repairOf(config, platform, log);
      const isFetched = await repair.fetch(donorsAt(others, config, platform, log), {
        canRun,
        waitsForPeers: waitsOn,
        isCanceled: isCalledOff,
      });
      return isFetched ? repair.finish() : isCalledOff();
    });
  } catch (error) {
    throwIfBroken(error);
    platform.log.warn("cannot repair the database", { error });
    return false;
  }
}

/**
 * Completes a repair that a crash has interrupted. Rejects with DirectoryLockError, a WAL error or a file system error.
 */
export async function finishRepair(config: Config, platform: Platform): Promise<void> {
  await withLog(config, platform, (log) => repairOf(config, platform, log).finish());
}

async function withLog<T>(config: Config, platform: Platform, work: (log: OfflineWal) => Promise<T>): Promise<T> {
  const locks = [await DirectoryLock.acquire(`${config.dataDirectory}/member`)];
  let log: OfflineWal | null = null;
  try {
    locks.push(await DirectoryLock.acquire(config.walDirectory));
    log = new OfflineWal(config.walDirectory, platform);
    return await work(log);
  } finally {
    log?.close();
    for (const lock of locks) lock.release();
  }
}

function repairOf(config: Config, platform: Platform, log: OfflineWal): DatabaseRepair {
  const databasesAt = (directory: string): DatabaseDirectories =>
    new DatabaseDirectories(directory, directory, platform.log, storageMachine(config.isSynced, platform.disk));
  return new DatabaseRepair({
    memberDirectory: `${config.dataDirectory}/member`,
    wal: log,
    platform,
    databasesAt,
  });
}

function donorsAt(
  others: readonly (readonly string[])[],
  config: Config,
  platform: Platform,
  log: OfflineWal,
): Donor[] {
  const client = clientOf(config, platform);
  const versions = { serverVersion: VERSIONS.etcd, minClusterVersion: VERSIONS.minCluster };
  const local = { ...log.identity, ...versions, peerUrls: config.advertisePeerUrls };
  return others.map((peerUrls) => ({
    peerUrls,
    offer: (leastIndex) => client.databaseOffer(peerUrls, local, leastIndex),
    download: async (leastIndex, path) =>
      (await fetchDatabase(client.http, { urls: peerUrls, local, leastIndex, path })).index,
  }));
}
