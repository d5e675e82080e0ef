/**
 * Repairs a corrupt database by downloading one from another member (member/src/startup/database-repair.ts), using real
 * locks and sockets.
 */

import type { Config } from "@quorate/host/config/config";
import { DatabaseDirectories } from "@quorate/host/data-directory/database-directories";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { withLocks } from "@quorate/host/data-directory/staging-and-quarantine";
import { fetchDatabase } from "@quorate/host/peers/database-fetcher";
import { clientOf } from "@quorate/host/recovery/peer-port-client";
import { storageMachine } from "@quorate/host/storage/storage-threads";
import { stagedIn } from "@quorate/lifecycle";
import { encodeClaim } from "@quorate/lifecycle/identity/identity-header";
import { readIdentity } from "@quorate/lifecycle/identity/member-identity";
import { donorsOf, waitsForDonors } from "@quorate/lifecycle/repair/donors";
import { DatabaseRepair, type Donor, OfflineWal, type Platform } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";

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
    return await withRepair(config, platform, async (repair, wal) => {
      const client = clientOf(config, platform);
      const versions = { serverVersion: VERSIONS.etcd, minClusterVersion: VERSIONS.minCluster };
      const peerUrls = config.advertisePeerUrls;
      const { history, nonce } = readIdentity(config.dataDirectory, wal.identity, platform);
      // A donor looks only at the history, and refuses to send the database of another.
      const claim = encodeClaim({
        process: "0",
        number: 0,
        historyId: history?.id ?? "",
        nonce,
        peerUrl: peerUrls[0]!,
      });
      const local = { ...wal.identity, ...versions, peerUrls, claim: () => claim };
      const donorAt = (urls: readonly string[]): Donor => ({
        peerUrls: urls,
        offer: (leastIndex) => client.databaseOffer(urls, local, leastIndex),
        download: async (leastIndex, path) =>
          (await fetchDatabase(client.http, { urls, local, leastIndex, path })).index,
      });
      const hasSecret = Boolean(config.builtInCa?.autoBootstrap);
      const waitsForPeers = waitsForDonors({ canRun, forcesNewCluster: config.forceNewCluster, hasSecret });
      const isCanceled = (): boolean => stagedIn(config.dataDirectory, platform.disk) !== null;
      const isFetched = await repair.fetch(others.map(donorAt), { canRun, waitsForPeers, isCanceled });
      return isFetched ? repair.finish() : isCanceled();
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
  await withRepair(config, platform, (repair) => repair.finish());
}

function withRepair<Result>(
  config: Config,
  platform: Platform,
  work: (repair: DatabaseRepair, wal: OfflineWal) => Promise<Result>,
): Promise<Result> {
  const memberDirectory = `${config.dataDirectory}/member`;
  const databasesAt = (directory: string): DatabaseDirectories =>
    new DatabaseDirectories(directory, directory, platform.log, storageMachine(config.isSynced, platform.disk));
  return withLocks([memberDirectory, config.walDirectory], () => {
    const wal = new OfflineWal(config.walDirectory, platform);
    return work(new DatabaseRepair({ memberDirectory, wal, platform, databasesAt }), wal).finally(() => wal.close());
  });
}
