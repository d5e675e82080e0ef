/**
 * `member/roster.json` caches the member's ID, the cluster ID and the member list. The running member keeps the file up
 * to date (recovery-monitor.ts). The member reads the file when its WAL or database is corrupt. CLI commands read the
 * file while the running member has the WAL and database open.
 */
import {
  type CachedMemberList,
  decodeCachedMemberList,
  encodeCachedMemberList,
} from "@quorate/lifecycle/directory/member-list-cache";
import { nullOnError } from "@quorate/platform";
import { textIfPresent } from "../system/file-lookup.ts";
import { writePrivateFile } from "../system/private-file.ts";

/**
 * Writes the cached member list, unless it is unchanged. The write is durable, because a member whose WAL is corrupt
 * after a power failure needs the list to rejoin. Throws file system errors.
 */
export function writeCachedMemberList(dataDirectory: string, encoded: string): void {
  const kept = readCachedMemberList(dataDirectory);
  if (kept === null || encodeCachedMemberList(kept) !== encoded) writePrivateFile(pathIn(dataDirectory), encoded);
}

/**
 * Reads the cached member list. Returns null if it is missing, corrupt or unreadable: a recovery must work on a failing
 * disk, and a command beside another user's member.
 */
export function readCachedMemberList(dataDirectory: string): CachedMemberList | null {
  return nullOnError(() => readCachedMemberListOrThrow(dataDirectory));
}

/** Like {@link readCachedMemberList}, but throws the system's error. For a safety check that null would skip. */
export function readCachedMemberListOrThrow(dataDirectory: string): CachedMemberList | null {
  const text = textIfPresent(pathIn(dataDirectory));
  return text === null ? null : decodeCachedMemberList(text);
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/member/roster.json`;
}
