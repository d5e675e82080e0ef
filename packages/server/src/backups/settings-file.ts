/** A member notes its backup settings in its data directory, so that `cluster restore` knows them when no member runs. */
import { readFileSync, writeFileSync } from "node:fs";
import { type BackupSettings, backupSettingsIn } from "@quorate/health";

/** Not synced: every start writes it anew. Throws the system's error. */
export function saveSettings(dataDirectory: string, settings: BackupSettings): void {
  writeFileSync(pathIn(dataDirectory), `${settings.to}\n`, { mode: 0o600 });
  writeFileSync(`${pathIn(dataDirectory)}.json`, `${JSON.stringify(settings)}\n`, { mode: 0o600 });
}

/** Undefined where {@link savedDestination} is null. An earlier release has noted only the destination. */
export function savedSettings(dataDirectory: string): BackupSettings | undefined {
  const to = savedDestination(dataDirectory);
  if (to === null) return undefined;
  try {
    const settings = backupSettingsIn(readFileSync(`${pathIn(dataDirectory)}.json`, "utf8"));
    return settings?.to === to ? settings : { to };
  } catch {
    return { to };
  }
}

/** Null if the member has never run with --backup-to, or the note cannot be read. */
export function savedDestination(dataDirectory: string): string | null {
  try {
    return readFileSync(pathIn(dataDirectory), "utf8").replace(/\n$/, "") || null;
  } catch {
    return null;
  }
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/backup-to`;
}
