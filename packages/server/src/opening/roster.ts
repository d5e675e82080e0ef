/**
 * `member/roster.json` has a member's ids and its list of members. It is a cache, which the running member keeps up to date (watch.ts).
 * The member reads it when its log or database is damaged, and commands read it while the member has those open.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { decodeRoster, type Roster } from "@quorate/lifecycle/directory/roster";

/** Not synced: every start writes it anew. Throws the system's error. */
export function writeRoster(dataDirectory: string, encoded: string): void {
  const path = pathIn(dataDirectory);
  writeFileSync(`${path}.new`, encoded, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Null if there is none that can be read. */
export function readRoster(dataDirectory: string): Roster | null {
  try {
    return decodeRoster(readFileSync(pathIn(dataDirectory), "utf8"));
  } catch {
    return null;
  }
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/member/roster.json`;
}
