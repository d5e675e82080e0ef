/**
 * `member/roster.json` has a member's ids and its list of members. It is a cache, which the running member keeps up to date (recovery-monitor.ts).
 * The member reads it when its log or database is damaged, and commands read it while the member has those open.
 */
import { readFileSync } from "node:fs";
import { decodeRoster, encodeRoster, type Roster } from "@quorate/lifecycle/directory/roster";
import { writePrivateFile } from "../system/private-file.ts";

/**
 * Durably, because a member whose WAL is corrupt after a power failure rejoins by it. A start that finds the same roster writes nothing.
 * Throws the system's error.
 */
export function writeCachedMemberList(dataDirectory: string, encoded: string): void {
  const kept = readCachedMemberList(dataDirectory);
  if (kept === null || encodeRoster(kept) !== encoded) writePrivateFile(pathIn(dataDirectory), encoded);
}

/** Null if there is none that can be read. */
export function readCachedMemberList(dataDirectory: string): Roster | null {
  try {
    return decodeRoster(readFileSync(pathIn(dataDirectory), "utf8"));
  } catch {
    return null;
  }
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/member/roster.json`;
}
