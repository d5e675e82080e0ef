/** The part of `quorate cluster rescue` that salvages corrupt data directories, with the help of each other, of intact copies and of backups. */
import { preferredTo } from "@quorate/lifecycle/disaster-recovery/rescue-copy";
import { isLostBytesError, lacksSpace } from "@quorate/platform";
import { byTime, openDestination, savedDestination } from "@quorate/server/backups";
import {
  type Copy,
  type CorruptDirectory,
  isRunningIn,
  readCachedMemberList,
  type SalvagedCopy,
} from "@quorate/server/recovery";
import { CommandFailure, printLine } from "../confirmation-prompt.ts";
import { findBackup } from "./backup-lookup.ts";
import { type RecoveryContext, throwUnlessAboutCopy } from "./recovery-context.ts";
import { salvageLines } from "./salvage-report.ts";

/** A backup may be corrupt too, or of another cluster with the same id. */
const BACKUPS_TRIED_MAX = 3;
/** Files of another release or of another member. The attempt to open them says what is wrong, and what to do. */
const ERROR_KINDS_REPORTED_ON_OPEN: readonly unknown[] = ["StorageVersion", "WalVersion", "DataDirectory"];

/**
 * Verifies the directory at `path`, or else the one here. Null if its member runs, if nothing is found, or if only the attempt to open it
 * can tell more. Rejects with {@link CommandFailure} if it cannot be verified for a reason that says nothing about its data, such as permissions.
 */
export async function corruptDirectoryAt({ site }: RecoveryContext, path?: string): Promise<CorruptDirectory | null> {
  const directory = path ?? site.config.dataDirectory;
  // A copy on a read-only or full volume cannot be locked.
  const isRunning = await isRunningIn(directory).catch((error: Error) => {
    if (!lacksSpace(error)) throwUnlessAboutCopy(error);
    printLine(`${directory} is read as if its member were stopped, which cannot be checked: ${error.message}`);
    return false;
  });
  if (isRunning) return null;
  return site.findCorruption(path).catch((error: Error & { kind?: string }) => {
    throwUnlessAboutCopy(error);
    if (ERROR_KINDS_REPORTED_ON_OPEN.includes(error.kind)) return null;
    const text = `${directory} cannot be verified: ${error.message}`;
    if (!isLostBytesError(error)) {
      throw new CommandFailure(`${text}. It may have the newest data: correct that, and run this command again`, {
        cause: error,
      });
    }
    printLine(text);
    return null;
  });
}

/**
 * Salvages the directories, and says how it went. `unreadPaths` are the copies that were named and could not be read.
 * `leftOut` are those of `salvaged` that have lost something, while another member's copy is as new and has lost less. Rejects with
 * {@link CommandFailure} if a snapshot among `intact` is of another history, and as {@link throwUnlessAboutCopy} does.
 */
export async function salvageAndReport(
  context: RecoveryContext,
  corrupt: readonly CorruptDirectory[],
  intact: readonly Copy[],
  unreadPaths: readonly string[],
): Promise<{ salvaged: SalvagedCopy[]; leftOut: SalvagedCopy[] }> {
  const names = new Map(intact.map((copy) => [copy.snapshotPath, copy.path]));
  const allDonors = await donorsAmong(context, corrupt, unreadPaths);
  const results = new Map<CorruptDirectory, SalvagedCopy>();
  /** How many snapshots each salvage has had. */
  const sourceCounts = new Map<CorruptDirectory, number>();
  // A complete salvage, or a backup that one directory knows of, may have what an earlier salvage has lacked.
  const isDue = (directory: CorruptDirectory): boolean =>
    !sourceCounts.has(directory) ||
    (results.get(directory)?.loss !== null && sourceCounts.get(directory)! < names.size);
  for (let directory = corrupt.find(isDue); directory !== undefined; directory = corrupt.find(isDue)) {
    const donors = new Map(allDonors);
    donors.delete(directory.path);
    const { salvage } = directory;
    const attempt: Attempt = { path: directory.path, salvage: (backupPaths) => salvage({ backupPaths, donors }) };
    let copy = salvageOrWarn(attempt, names, intact);
    if (copy?.loss && !sourceCounts.has(directory)) copy = (await salvageWithBackup(context, attempt, names)) ?? copy;
    if (copy !== null) results.set(directory, copy);
    if (copy?.loss === null) names.set(copy.snapshotPath, `the salvage of ${copy.path}`);
    sourceCounts.set(directory, names.size);
  }

  const salvaged = [...results.values()];
  const leftOut: SalvagedCopy[] = [];
  for (const copy of salvaged) {
    const better = preferredTo(copy, intact, salvaged);
    if (better !== undefined) leftOut.push(copy);
    printLine(salvageLines(copy, names, better?.path).join("\n"));
  }
  return { salvaged, leftOut };
}

/** The files from which salvages may take records, by their directories. */
async function donorsAmong(
  { site }: RecoveryContext,
  corrupt: readonly CorruptDirectory[],
  unreadPaths: readonly string[],
): Promise<Map<string, CorruptDirectory["files"]>> {
  const donors = new Map(corrupt.map(({ path, files }) => [path, files]));
  for (const path of corrupt.length === 0 ? [] : unreadPaths) {
    const files = await site.filesWithoutWal(path).catch((error: Error) => {
      throwUnlessAboutCopy(error);
      printLine(`The database in ${path} cannot be read either: ${error.message}`);
      return null;
    });
    if (files !== null) donors.set(path, files);
  }
  return donors;
}

/** A corrupt directory whose salvage has the other directories as donors. */
interface Attempt {
  readonly path: string;
  readonly salvage: (backupPaths: readonly string[]) => SalvagedCopy;
}

/** Null, and a line that says why, if the salvage fails. `names` has the paths of the snapshots to use. */
function salvageOrWarn(
  { path, salvage }: Attempt,
  names: ReadonlyMap<string, string>,
  intact: readonly Copy[],
): SalvagedCopy | null {
  let copy: SalvagedCopy;
  try {
    copy = salvage([...names.keys()]);
  } catch (error) {
    throwUnlessAboutCopy(error);
    printLine(`${path} is corrupt, and its salvage has failed: ${(error as Error).message}`);
    return null;
  }
  const { rejectedBackups } = copy;
  const unrelated = intact.find(
    ({ roster: cachedMembers, snapshotPath }) => cachedMembers === null && rejectedBackups.includes(snapshotPath),
  );
  if (unrelated === undefined) return copy;
  throw new CommandFailure(
    `${unrelated.path} is of another cluster than ${path}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
  );
}

/** With the newest backup that fits, from where the member has made its backups. Adds that to `names`. Null if there is none. */
async function salvageWithBackup(
  { site }: RecoveryContext,
  { path: directory, salvage }: Attempt,
  names: Map<string, string>,
): Promise<SalvagedCopy | null> {
  const from = savedDestination(directory) ?? (process.env.ETCD_BACKUP_TO || null);
  if (from === null) return null;
  const clusterId = readCachedMemberList(directory)?.clusterId.toString(16);
  const warn = (error: Error): null => {
    throwUnlessAboutCopy(error);
    printLine(`A backup in ${from} cannot be used: ${error.message}`);
    return null;
  };
  const all = await openDestination(from, process.env)
    .then((destination) => destination.list())
    .catch(warn);
  const own = (all ?? []).filter((backup) => clusterId === undefined || backup.clusterId === clusterId);
  for (const { name } of own.sort(byTime).slice(-BACKUPS_TRIED_MAX).reverse()) {
    const search = { from, dataDirectories: [], environment: process.env, downloadPath: () => site.freePath() };
    const copy = await findBackup(name, search)
      .then(async (found) => {
        const { snapshotPath } = await site.read(found.path);
        const salvaged = salvage([...names.keys(), snapshotPath]);
        if (salvaged.rejectedBackups.includes(snapshotPath)) throw new Error(`${name} is of another history`);
        names.set(snapshotPath, found.origin);
        return salvaged;
      })
      .catch(warn);
    if (copy !== null) return copy;
  }
  return null;
}
