/** Reads the copies of the data that a recovery can reach: data directories, backups, and running observers. */
import { basename, dirname, join, resolve } from "node:path";
import { backupOf } from "@quorate/backups/format/backup-names";
import type { FileAddress } from "@quorate/backups/reading/backup-files";
import { type CallingObserver, compareLogEnds, type SeenObserver, type SelfReport, shortened } from "@quorate/health";
import { kindOf } from "@quorate/host/backups";
import type { CachedMemberList, Copy, CorruptDirectory } from "@quorate/host/recovery/recovery-target";
import { exists } from "@quorate/host/system/file-lookup";
import { BEFORE_STOP_WARNING } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { CommandError } from "../command/errors.ts";
import { FlagValues } from "../command/flags.ts";
import { printLine } from "../command/lines.ts";
import { resolveConnection } from "../connection/connection-options.ts";
import { Endpoint, parseAddress } from "../connection/endpoint-client.ts";
import { saveSnapshot } from "../session/snapshot-download.ts";
import { reportAt } from "../status/status-via-observer.ts";
import { findBackup } from "./backup-lookup.ts";
import { corruptDirectoryAt, salvageAndReport } from "./corruption-salvage.ts";
import { clientAt } from "./merge-lost-writes.ts";
import { backupSearch, type RecoveryContext, throwUnlessAboutCopy } from "./recovery-context.ts";

/** The number of observers that are tried, most advanced first. Each may cost a timeout. */
const OBSERVERS_TRIED_MAX = 3;
const SOURCE_TIMEOUT_MS = 10_000;

/**
 * Reads the data directories on this machine and the `named` copies, and salvages the corrupt ones. `named` is null in a
 * restore, which only needs one intact directory to tell which revisions clients have seen. Rejects with
 * {@link CommandError}, also if a rescue finds no copy.
 */
export async function readCopies(context: RecoveryContext, named: readonly string[] | null): Promise<Copy[]> {
  const { recoveryTarget: target, local, isRunning } = context;
  const { dataDirectory, walDirectory } = target.config;
  const here = [...(local?.members.values() ?? [])].map((each) => each.dataDirectory);
  const paths = new Set([...here.filter((path) => exists(named ? path : join(path, "member"))), ...(named ?? [])]);
  const others = [...paths].filter((path) => resolve(path) !== resolve(dataDirectory));
  const halfSwapped = named === null ? undefined : others.find((path) => target.isSwapUnfinished(path));
  if (halfSwapped !== undefined) {
    throw new CommandError(
      `start the member of ${halfSwapped} first: it was interrupted while it replaced its files, and its next start finishes that`,
    );
  }
  const intact: Copy[] = [];
  const corrupt: CorruptDirectory[] = [];
  const unreadPaths: string[] = [];
  for (const path of [...(target.hasMember ? [undefined] : []), ...others]) {
    if (named === null && (isRunning || intact.length > 0)) break;
    if (path !== undefined && !exists(path) && !isBackupName(path)) throw new CommandError(`there is no ${path}`);
    if (path !== undefined && !exists(path)) {
      intact.push(await readBackup(context, path));
      continue;
    }
    const directory = named && (await corruptDirectoryAt(context, path));
    try {
      if (directory === null) intact.push(await target.read(path));
      else corrupt.push(directory);
    } catch (cause) {
      throwUnlessAboutCopy(cause);
      if (path === undefined && !exists(walDirectory)) {
        throw new CommandError(
          `${dataDirectory} has no WAL: if its member was started with --wal-dir, give that. If the WAL is permanently lost, create the empty directory ${walDirectory}, and run this command again`,
          { cause },
        );
      }
      printLine(`${path ?? dataDirectory} is left out, because it cannot be read: ${(cause as Error).message}`);
      if (path !== undefined) unreadPaths.push(path);
      else if (isRunning) {
        printLine(`${BEFORE_STOP_WARNING}.`);
        printLine("To salvage it, stop its member and run this command again.");
      }
    }
  }
  const copies = [...intact, ...(await salvageAndReport(context, corrupt, intact, unreadPaths))];
  if (named === null || copies.length > 0) return copies;
  const quarantined = target.quarantines.map((path) => `  ${path}`);
  throw new CommandError([
    `there is no data to recover from: name copies of members' data directories or snapshots${target.hasMember ? "" : ", or give --data-dir"}` +
      (quarantined.length === 0 ? "" : ". These are in quarantine here, the newest first:"),
    ...quarantined,
  ]);
}

function isBackupName(text: string): boolean {
  return !kindOf(text).isOnFileSystem || backupOf(text) !== null;
}

/** Reads a backup that the operator has named. Rejects with a user-facing Error. */
export async function readBackup(context: RecoveryContext, given: string): Promise<Copy> {
  const { recoveryTarget } = context;
  const search = backupSearch(context);
  const { path, origin, timeMs } = await findBackup(given, search);
  const copy = await recoveryTarget.read(path).catch((error: Error) => {
    const reason = error.message.startsWith(`${path} is `) ? `it${error.message.slice(path.length)}` : error.message;
    throw new CommandError(`cannot read ${origin}: ${reason.replaceAll(path, origin)}`, { cause: error });
  });
  // A backup written by an older Quorate release does not record the cluster's backup settings, so guess the
  // destination. If the file name contains a time, this was a scheduled backup, and its directory is most likely the
  // destination.
  const backups = copy.backups ?? (timeMs === null ? undefined : { to: scheduledBackupAt(origin)!.place });
  return { ...copy, backups, path: origin, writtenMs: timeMs ?? copy.writtenMs };
}

/** Returns where a copy was read from, if that is a scheduled backup, which may have been gzipped since. */
export function scheduledBackupAt(origin: string): FileAddress | null {
  const name = basename(origin, ".gz");
  if (backupOf(name) === null) return null;

  const directory = dirname(origin);
  return { place: kindOf(origin).isOnFileSystem ? resolve(directory) : directory, name };
}

/**
 * Downloads the database of the most advanced observer that responds at its client port, unless `best` is as good.
 * `unread` are the observers that may still have more.
 */
export async function readObserver(
  { recoveryTarget: target, values }: RecoveryContext,
  observers: readonly (CallingObserver & Partial<Pick<SeenObserver, "line">>)[],
  old: CachedMemberList,
  best: Copy,
): Promise<{ readonly copy: Copy | null; readonly unread: readonly CallingObserver[] }> {
  // A member also lists observers that it has disconnected, such as revoked ones.
  const connected = observers.filter(({ line = "open" }) => line === "open");
  const candidates = new Map(connected.sort((a, b) => b.appliedIndex - a.appliedIndex).map((each) => [each.id, each]));
  let unread = observers;
  for (const { id, name, clientUrls } of [...candidates.values()].slice(0, OBSERVERS_TRIED_MAX)) {
    for (const url of clientUrls) {
      try {
        const options = values.with(FlagValues.of({ "data-dir": target.config.dataDirectory, endpoints: url }));
        const { credentials } = await resolveConnection(options, { ignoresUser: true });
        const address = parseAddress(url, false);
        const endpoint = new Endpoint(address, credentials, SOURCE_TIMEOUT_MS);
        const report = await reportAt<SelfReport>(endpoint, false).finally(() => endpoint.close());
        if (report.id !== id) throw new Error("another server responds there");
        const others = unread.filter((each) => each.id !== id);
        // --force-new-cluster and etcd's restore keep the cluster ID, but begin another history.
        const histories = [report.upstream?.historyId, target.historyIdOf(best)];
        if (histories.every(Boolean) && histories[0] !== histories[1]) {
          unread = others;
          throw new Error("its data is from before a recovery");
        }
        if (compareLogEnds(report.lastEntry!, best.lastEntry) < (best.loss ? 0 : 1)) return { copy: null, unread };
        printLine(`Fetching the data of the observer at ${endpoint.text} ...`);
        const [path, cluster] = [target.freePath(), clientAt(address, credentials)];
        await saveSnapshot(cluster, path, Number.POSITIVE_INFINITY).finally(() => cluster.close());
        const owner = { clusterId: old.clusterId, memberId: BigInt(`0x${id}`) };
        return { copy: target.readObserver(endpoint.text, path, owner), unread: others };
      } catch (error) {
        throwUnlessAboutCopy(error);
        const observer = `The observer ${JSON.stringify(shortened(name))} at ${url}`;
        printLine(`${observer} is left out: ${(error as Error).message}`);
      }
    }
  }
  return { copy: null, unread };
}
