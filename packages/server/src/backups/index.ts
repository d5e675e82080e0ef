/** Backups as commands see them: open a place, list what it holds, and fetch one. */

import { parseDestination } from "../config/backup-names.ts";
import type { BackupDestination } from "./destination.ts";
import { DirectoryDestination } from "./directory-destination.ts";

export { readSource } from "../config/backup-destination.ts";
export { type Backup, backupOf, byTime } from "../config/backup-names.ts";
export { isRecorded } from "./backup-ownership.ts";
export { readLedger, type StoredLedger } from "./ledger.ts";
export { listWithSeries } from "./owner-markers.ts";
export { savedDestination } from "./settings-file.ts";
export type { BackupDestination };

/**
 * Opens a folder, or s3://BUCKET/PREFIX with the AWS_* variables of `environment`. `text` is taken literally: what people have typed
 * goes through `readSource` first. Nothing is read yet. Rejects with an Error for people
 * if `text` names no place, or a variable is missing.
 */
export async function openDestination(
  text: string,
  environment: NodeJS.ProcessEnv = process.env,
): Promise<BackupDestination> {
  const address = parseDestination(text);
  if (address.kind === "folder") return new DirectoryDestination(address.text);
  const { openBucket } = await import("./s3-destination.ts");
  return openBucket(address, environment);
}
