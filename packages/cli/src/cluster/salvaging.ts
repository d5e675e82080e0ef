/** The part of `quorate cluster rescue` that salvages corrupt data directories, with the help of intact copies and of backups. */
import { byTime, notedPlace, openPlace } from "@quorate/server/backups";
import { type Copy, isRunningIn, readRoster, type SalvagedCopy } from "@quorate/server/recovery";
import { isNoSpace, throwIfBroken } from "@quorate/world";
import { findBackup } from "./backup-source.ts";
import { Refusal, say } from "./consent.ts";
import type { Here } from "./recovery-here.ts";
import { salvageLines } from "./salvage-report.ts";

/** A backup may be corrupt too, or of another cluster with the same id. */
const BACKUPS_TRIED_MAX = 3;

export interface CorruptDirectory {
  readonly path: string;
  readonly salvage: (backupPaths: readonly string[]) => SalvagedCopy;
}

/**
 * Verifies the directory at `path`, or else the one here. Null if its member runs, or if nothing is found. Files that cannot be verified,
 * such as those of another release, are left to the attempt to open them, which says what is wrong.
 */
export async function corruptDirectoryAt({ site }: Here, path?: string): Promise<CorruptDirectory | null> {
  const directory = path ?? site.config.dataDirectory;
  if (await isRunningIn(directory).catch(() => false)) return null;
  const salvage = await site.findCorruption(path).catch((error: Error) => {
    throwIfBug(error);
    return null;
  });
  return salvage && { path: directory, salvage };
}

/**
 * Salvages the directory, and says how it went. Null if that fails. Rejects with {@link Refusal} if a snapshot among `intact` is of
 * another history, or if space is lacking: the other copies may be older, and the rescue would lose the writes since.
 */
export async function salvageAndTell(
  here: Here,
  corrupt: CorruptDirectory,
  intact: readonly Copy[],
): Promise<SalvagedCopy | null> {
  const { path: directory } = corrupt;
  const names = new Map(intact.map((copy) => [copy.snapshotPath, copy.path]));
  let copy: SalvagedCopy;
  try {
    copy = corrupt.salvage([...names.keys()]);
  } catch (error) {
    throwIfBug(error);
    if (isNoSpace(error)) {
      throw new Refusal(
        `${directory} is corrupt, and its salvage needs free space for up to five copies of the database: make room, and run this command again (${(error as Error).message})`,
      );
    }
    say(`${directory} is left out, because it is corrupt and its salvage has failed: ${(error as Error).message}`);
    return null;
  }
  const { rejectedBackups } = copy;
  const stranger = intact.find(({ roster, snapshotPath }) => roster === null && rejectedBackups.includes(snapshotPath));
  if (stranger !== undefined) {
    throw new Refusal(
      `${stranger.path} is of another cluster than ${directory}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
    );
  }
  if (copy.loss !== null) copy = (await salvageWithBackup(here, corrupt, names)) ?? copy;
  say(salvageLines(copy, names).join("\n"));
  if (copy.loss !== null && copy.usedBackups.length === 0) {
    say(
      "A snapshot, a backup or a copy of another member's data directory may have what is lost: name it behind this command.",
    );
  }
  return copy;
}

/** With the newest backup that fits, from where the member has made its backups. Adds that to `names`. Null if there is none. */
async function salvageWithBackup(
  { site }: Here,
  { path: directory, salvage }: CorruptDirectory,
  names: Map<string, string>,
): Promise<SalvagedCopy | null> {
  const from = notedPlace(directory) ?? (process.env.ETCD_BACKUP_TO || null);
  if (from === null) return null;
  const clusterId = readRoster(directory)?.clusterId.toString(16);
  const tell = (error: Error): null => {
    throwIfBug(error);
    say(`A backup in ${from} cannot be used: ${error.message}`);
    return null;
  };
  const all = await openPlace(from, process.env)
    .then((place) => place.list())
    .catch(tell);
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
      .catch(tell);
    if (copy !== null) return copy;
  }
  return null;
}

function throwIfBug(error: unknown): void {
  throwIfBroken(error);
  if (error instanceof TypeError) throw error;
}
