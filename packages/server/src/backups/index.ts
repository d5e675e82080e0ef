/** Backups as commands see them: open a place, list what it holds, and fetch one. */

import { parsePlace } from "../config/backup-names.ts";
import { Folder } from "./folder.ts";
import type { Place } from "./place.ts";

export { readSource } from "../config/backup-destination.ts";
export { type Backup, backupOf, byTime } from "../config/backup-names.ts";
export { readLedger, type StoredLedger } from "./ledger.ts";
export { listWithSeries } from "./markers.ts";
export { notedPlace } from "./note.ts";
export { isRecorded } from "./series.ts";
export type { Place };

/**
 * Opens a folder, or s3://BUCKET/PREFIX with the AWS_* variables of `environment`. `text` is taken literally: what people have typed
 * goes through `readSource` first. Nothing is read yet. Rejects with an Error for people
 * if `text` names no place, or a variable is missing.
 */
export async function openPlace(text: string, environment: NodeJS.ProcessEnv = process.env): Promise<Place> {
  const address = parsePlace(text);
  if (address.kind === "folder") return new Folder(address.text);
  const { openBucket } = await import("./bucket.ts");
  return openBucket(address, environment);
}
