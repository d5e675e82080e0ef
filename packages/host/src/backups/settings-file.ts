/**
 * Stores a member's backup settings in its data directory, so that `cluster restore` can find them when no member is
 * running.
 */

import { writeFileSync } from "node:fs";
import { type BackupSettings, backupSettingsIn } from "@quorate/health";
import { nullOnError } from "@quorate/platform";
import { textOrEmpty } from "../system/best-effort.ts";
import { textIfPresent } from "../system/file-lookup.ts";
import { checkWritable } from "../system/write-fence.ts";

/** Writes the settings without an fsync, because every start rewrites them. Throws file system errors. */
export function saveSettings(dataDirectory: string, settings: BackupSettings): void {
  checkWritable(dataDirectory);
  writeFileSync(pathIn(dataDirectory), `${settings.to}\n`, { mode: 0o600 });
  writeFileSync(`${pathIn(dataDirectory)}.json`, `${JSON.stringify(settings)}\n`, { mode: 0o600 });
}

/**
 * Reads the saved settings. Returns undefined if {@link savedDestination} returns null. Earlier releases saved only the
 * destination.
 */
export function savedSettings(dataDirectory: string): BackupSettings | undefined {
  // An unreadable file must not stop a recovery, whose plan names it among the sources that were not seen.
  const to = nullOnError(() => savedDestination(dataDirectory));
  if (to === null) return undefined;
  const settings = nullOnError(() => backupSettingsIn(textOrEmpty(`${pathIn(dataDirectory)}.json`)));
  return settings?.to === to ? settings : { to };
}

/**
 * Reads the saved destination. Returns null if the member has never run with --backup-to. Throws file system errors.
 */
export function savedDestination(dataDirectory: string): string | null {
  return textIfPresent(pathIn(dataDirectory))?.replace(/\n$/, "") || null;
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/backup-to`;
}
