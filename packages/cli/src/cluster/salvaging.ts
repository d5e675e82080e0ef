/** The part of `quorate cluster rescue` that salvages corrupt data directories, with the help of intact copies and of backups. */
import { byTime, notedPlace, openPlace } from "@quorate/server/backups";
import { type Copy, isRunningIn, readRoster, type SalvagedCopy } from "@quorate/server/recovery";
import { findBackup } from "./backup-source.ts";
import { Refusal, say } from "./consent.ts";
import type { Here } from "./recovery-here.ts";
import { salvageLines } from "./salvage-report.ts";

/** A backup may be corrupt too, or of another cluster with the same id. */
const BACKUPS_TRIED_MAX = 3;

/**
 * Salvages the directory at `path`, or else the one here, and says how it went. Resolves with null if it is not a corrupt directory of
 * Quorate, or cannot be salvaged. Rejects with {@link Refusal} if one of the snapshots among `intact` is of another history.
 */
export async function salvageOrTell(
  here: Here,
  path: string | undefined,
  intact: readonly Copy[],
): Promise<SalvagedCopy | null> {
  const { site } = here;
  const directory = path ?? site.config.dataDirectory;
  if (await isRunningIn(directory)) {
    say(`If ${directory} is corrupt, stop its member and run this command again to salvage it.`);
    return null;
  }
  const names = new Map(intact.map((copy) => [copy.snapshotPath, copy.path]));
  let copy = await site.salvage(path, [...names.keys()]).catch((error: Error) => {
    if (error instanceof TypeError) throw error;
    say(`${directory} cannot be salvaged: ${error.message}`);
    return null;
  });
  if (copy === null) return null;
  const { rejectedBackups } = copy;
  const stranger = intact.find(({ roster, snapshotPath }) => roster === null && rejectedBackups.includes(snapshotPath));
  if (stranger !== undefined) {
    throw new Refusal(
      `${stranger.path} is of another cluster than ${directory}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
    );
  }
  if (copy.loss !== null) copy = (await salvageWithBackup(here, path, names)) ?? copy;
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
  path: string | undefined,
  names: Map<string, string>,
): Promise<SalvagedCopy | null> {
  const directory = path ?? site.config.dataDirectory;
  const from = notedPlace(directory) ?? (process.env.ETCD_BACKUP_TO || null);
  if (from === null) return null;
  const clusterId = readRoster(directory)?.clusterId.toString(16);
  const tell = (error: Error): null => {
    if (error instanceof TypeError) throw error;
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
        const salvaged = await site.salvage(path, [...names.keys(), snapshotPath]);
        if (salvaged?.rejectedBackups.includes(snapshotPath) !== false)
          throw new Error(`${name} is of another history`);
        names.set(snapshotPath, found.origin);
        return salvaged;
      })
      .catch(tell);
    if (copy !== null) return copy;
  }
  return null;
}
