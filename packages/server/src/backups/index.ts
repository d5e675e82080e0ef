/** The backup API for CLI commands: open a destination, list its backups, and download one. */

import type { Backup } from "@quorate/backups/format/backup-names";
import { INCREMENT_PREFIX, type Increment, incrementOf } from "@quorate/backups/format/increment-names";
import type { BackupDestination } from "./destinations/destination.ts";
import { listWithSeries } from "./owner-markers.ts";

export { type Backup, backupOf, byTime, isEncryptedName } from "@quorate/backups/format/backup-names";
export { readDestination, readSource } from "../config/backup-destination.ts";
export { isSharedByAll } from "../config/destination-kinds.ts";
export { isRecorded } from "./backup-ownership.ts";
export { openDestination, openForReading } from "./destinations/open-destination.ts";
export { readLedger } from "./ledger.ts";
export { listWithSeries } from "./owner-markers.ts";
export { savedDestination } from "./settings-file.ts";
export { listSource, type SourceListing } from "./source-listing.ts";
export { type ParsedSource, parseSource } from "./source-parser.ts";
export type { BackupDestination };

/** The full backups, oldest first, and the increments in a destination. */
export interface Archive {
  readonly destination: BackupDestination;
  readonly backups: readonly Backup[];
  readonly increments: readonly Increment[];
}

/** Lists a destination. Rejects with its error. */
export async function listArchive(destination: BackupDestination): Promise<Archive> {
  const backups = await listWithSeries(destination);
  const increments = (await destination.names(INCREMENT_PREFIX)).flatMap((name) => incrementOf(name) ?? []);
  // A copy of a destination may lack the markers. A wrong guess does no harm, because a backup's trailer decides.
  const guessed = (backup: Backup): Backup => {
    const { clusterId, revision, timeMs, series } = backup;
    if (series !== "" || backup.link !== undefined) return backup;
    const follows = (each: Increment): boolean =>
      each.clusterId === clusterId &&
      each.afterRevision <= revision &&
      each.revision >= revision &&
      each.timeMs >= timeMs;
    const [next] = increments.filter(follows).sort((a, b) => a.timeMs - b.timeMs);
    return next === undefined ? backup : { ...backup, link: { chain: next.chain, sequence: next.sequence } };
  };
  return { destination, backups: backups.map(guessed), increments };
}
