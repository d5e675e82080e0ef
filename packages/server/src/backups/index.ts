/** The backup API for CLI commands: open a destination, list its backups, and download one. */

import type { Backup } from "@quorate/backups/format/backup-names";
import { INCREMENT_PREFIX, type Increment, incrementOf } from "@quorate/backups/format/increment-names";
import { parseDestination } from "../config/backup-destination.ts";
import type { ServerSideEncryption } from "../config/backups.ts";
import type { BackupDestination } from "./destinations/destination.ts";
import { DirectoryDestination } from "./destinations/directory/directory-destination.ts";
import { listWithSeries } from "./owner-markers.ts";

export { type Backup, backupOf, byTime, isEncryptedName } from "@quorate/backups/format/backup-names";
export { readDestination, readSource } from "../config/backup-destination.ts";
export { isRecorded } from "./backup-ownership.ts";
export { readLedger } from "./ledger.ts";
export { listWithSeries } from "./owner-markers.ts";
export { savedDestination } from "./settings-file.ts";
export type { BackupDestination };

/**
 * Opens a directory, or s3://BUCKET/PREFIX with the AWS_* variables in `environment`. Nothing is read yet. `text` is
 * used literally, so user input must go through `readSource` first. Rejects with a user-facing Error if `text` is not a
 * valid destination or a required variable is missing. Uploads to a bucket request `serverSideEncryption`.
 */
export async function openDestination(
  text: string,
  environment: NodeJS.ProcessEnv = process.env,
  serverSideEncryption: ServerSideEncryption | null = null,
): Promise<BackupDestination> {
  const address = parseDestination(text);
  if (address.kind === "folder") return new DirectoryDestination(address.text);
  const { openBucket } = await import("./destinations/s3/s3-destination.ts");
  return openBucket({ ...address, serverSideEncryption }, environment);
}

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
