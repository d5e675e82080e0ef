/**
 * Salvages corrupt data directories, that is, recovers their readable data, for `quorate cluster rescue` (recovery from
 * quorum loss). Unreadable records are taken from other corrupt directories, intact copies and backups.
 */

import type { StoredBackup } from "@quorate/backups/catalog/archive";
import { caveatLines } from "@quorate/backups/catalog/explanations";
import { salvageSources } from "@quorate/backups/catalog/history-choice";
import {
  type Copy,
  type CorruptDirectory,
  isRunningIn,
  readCachedMemberList,
  type SalvagedCopy,
} from "@quorate/host/recovery/recovery-target";
import { foreignCopyError, preferredTo } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { isLostBytesError, lacksSpace } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import { printLine } from "../command/lines.ts";
import { fetched } from "./backup-lookup.ts";
import { optionalCatalog } from "./recovery-catalog.ts";
import { backupSearch, orSkip, type RecoveryContext, throwUnlessAboutCopy } from "./recovery-context.ts";
import { salvageLines } from "./salvage-report.ts";

/**
 * The maximum number of backups to try as a source for the records that a corrupt data directory has lost. One is not
 * enough, because a backup may also be corrupt, or come from another cluster with the same ID.
 */
const BACKUPS_TRIED_MAX = 3;
/**
 * The kinds of errors that mean that a data directory's files belong to another release or another member. These errors
 * are reported later, with advice, when the directory is opened.
 */
const ERROR_KINDS_REPORTED_ON_OPEN: readonly unknown[] = ["StorageVersion", "WalVersion", "DataDirectory"];

/**
 * Checks a data directory for corruption: the one at `path`, or by default this machine's. Resolves with null if the
 * directory's member is running, if no corruption is found, or if the problem can be diagnosed only by opening the
 * directory. Rejects with {@link CommandError} if the check fails for a reason unrelated to the data, such as
 * permissions.
 */
export async function corruptDirectoryAt(
  { recoveryTarget }: RecoveryContext,
  path?: string,
): Promise<CorruptDirectory | null> {
  const directory = path ?? recoveryTarget.config.dataDirectory;
  // The check for a running member needs the directory's lock, which cannot be taken on a read-only or full volume.
  const isRunning = await isRunningIn(directory).catch((error: Error) => {
    if (!lacksSpace(error)) throwUnlessAboutCopy(error);
    printLine(`${directory} is read as if its member were stopped, which cannot be checked: ${error.message}`);
    return false;
  });
  if (isRunning) return null;
  return recoveryTarget.findCorruption(path).catch((error: Error & { kind?: string }) => {
    throwUnlessAboutCopy(error);
    if (ERROR_KINDS_REPORTED_ON_OPEN.includes(error.kind)) return null;
    const text = `${directory} cannot be verified: ${error.message}`;
    if (!isLostBytesError(error)) {
      throw new CommandError(`${text}. It may have the newest data: correct that, and run this command again`, {
        cause: error,
      });
    }
    printLine(text);
    return null;
  });
}

/**
 * Salvages each corrupt data directory, that is, rebuilds a copy of the data from its readable parts, and prints a
 * report on it. `unreadPaths` are the paths that the user named and that could not be read as a complete copy.
 *
 * Rejects with {@link CommandError} if a snapshot in `intact` is from another cluster, or from before a restore. Also
 * rejects with any error that {@link throwUnlessAboutCopy} throws.
 */
export async function salvageAndReport(
  context: RecoveryContext,
  corrupt: readonly CorruptDirectory[],
  intact: readonly Copy[],
  unreadPaths: readonly string[],
): Promise<SalvagedCopy[]> {
  const target = context.recoveryTarget;
  const names = new Map(intact.map((copy) => [copy.snapshotPath, copy.path]));
  // The files of other members, by data directory, can supply the records that are unreadable in a corrupt one.
  const allDonors = new Map(corrupt.map(({ path, files }) => [path, files]));
  for (const path of corrupt.length === 0 ? [] : unreadPaths) {
    const files = await orSkip(`The database in ${path} cannot be read either`, () => target.filesWithoutWal(path));
    if (files !== null) allDonors.set(path, files);
  }
  const results = new Map<CorruptDirectory, SalvagedCopy>();
  /**
   * For each corrupt directory, how many snapshots were available as sources of missing data at the last attempt to
   * recover it.
   */
  const sourceCounts = new Map<CorruptDirectory, number>();
  // Each corrupt directory is salvaged (its readable data is recovered) at least once, with snapshots filling the gaps.
  // More snapshots can turn up along the way: directory B may be recovered completely, or a backup of B may be found.
  // If directory A still lacks data, A is then tried again with those snapshots.
  const isDue = (directory: CorruptDirectory): boolean =>
    !sourceCounts.has(directory) ||
    (results.get(directory)?.loss !== null && sourceCounts.get(directory)! < names.size);
  for (let directory = corrupt.find(isDue); directory !== undefined; directory = corrupt.find(isDue)) {
    const donors = new Map(allDonors);
    donors.delete(directory.path);
    const { path, salvage } = directory;
    const attempt = (...more: string[]): SalvagedCopy => salvage({ backupPaths: [...names.keys(), ...more], donors });
    let copy = await orSkip(`${path} is corrupt, and its salvage has failed`, async () => attempt());
    const unrelated = intact.find((each) => each.roster === null && copy?.rejectedBackups.includes(each.snapshotPath));
    if (unrelated !== undefined) throw foreignCopyError(unrelated.path, path);
    if (copy?.loss && !sourceCounts.has(directory)) copy = (await withBackup(context, path, attempt, names)) ?? copy;
    if (copy !== null) results.set(directory, copy);
    if (copy?.loss === null) names.set(copy.snapshotPath, `the salvage of ${copy.path}`);
    sourceCounts.set(directory, names.size);
  }

  const salvaged = [...results.values()];
  for (const copy of salvaged) printLine(salvageLines(copy, names, preferredTo(copy, [...intact, ...salvaged])?.path));
  return salvaged;
}

/**
 * Tries again to recover a corrupt directory, this time taking missing records from the newest usable backup in the
 * member's backup destination. Adds that backup to `names`. Resolves with null if there is no such backup.
 */
async function withBackup(
  context: RecoveryContext,
  directory: string,
  salvage: (backupPath: string) => SalvagedCopy,
  names: Map<string, string>,
): Promise<SalvagedCopy | null> {
  const backups = await backupsFor(context, directory);
  for (const { name, place } of backups.slice(0, BACKUPS_TRIED_MAX)) {
    const copy = await orSkip(`A backup in ${place} cannot be used`, async () => {
      const found = await fetched({ place, name }, backupSearch(context));
      const { snapshotPath } = await context.recoveryTarget.read(found.path);
      const salvaged = salvage(snapshotPath);
      if (salvaged.rejectedBackups.includes(snapshotPath)) throw new Error(`${name} is of another history`);
      names.set(snapshotPath, found.origin);
      return salvaged;
    });
    if (copy !== null) return copy;
  }
  return null;
}

/** Returns the backups that may help the member in `directory`, the best first. Prints which sources were not seen. */
async function backupsFor(context: RecoveryContext, directory: string): Promise<StoredBackup[]> {
  const catalog = await optionalCatalog(
    context,
    { old: readCachedMemberList(directory), running: [] },
    [],
    [directory],
  );
  for (const line of caveatLines(catalog.unseen.filter(({ kind }) => kind === "unreadable"))) printLine(line);

  return salvageSources(catalog);
}
