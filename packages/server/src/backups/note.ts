/** A member notes in its data directory where it backs up to, so that `cluster restore` finds a backup by name when no member runs. */
import { readFileSync, writeFileSync } from "node:fs";

/** Not synced: every start writes it anew. Throws the system's error. */
export function notePlace(dataDirectory: string, place: string): void {
  writeFileSync(pathIn(dataDirectory), `${place}\n`, { mode: 0o600 });
}

/** Null if the member has never run with --backup-to, or the note cannot be read. */
export function notedPlace(dataDirectory: string): string | null {
  try {
    return readFileSync(pathIn(dataDirectory), "utf8").replace(/\n$/, "") || null;
  } catch {
    return null;
  }
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/backup-to`;
}
