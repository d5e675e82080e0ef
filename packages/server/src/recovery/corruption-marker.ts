/**
 * Persists across restarts that a member's database is corrupt, in a marker file (lifecycle/src/directory/markers.ts).
 */
import { recallCorruption, writeMarker } from "@quorate/lifecycle";
import type { Member } from "@quorate/member";
import type { Log } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import { rescueCommandFor } from "../data-directory/salvage-advice.ts";
import { NodeDisk } from "../system/disk.ts";

export function recordCorruption(text: string, config: Config, log: Log): void {
  writeMarker(config.dataDirectory, "corrupt", text, { disk: new NodeDisk(), log });
  advise(config, log);
}

/** Logs the corruption that an earlier run recorded, and marks the member's database as corrupt again. */
export function restoreCorruptionState(member: Member, config: Config, log: Log): void {
  const text = recallCorruption(member, config.dataDirectory, new NodeDisk());
  if (text === null) return;
  log.warn(`${text}; it serves the rest until it is repaired`);
  advise(config, log);
}

function advise(config: Config, log: Log): void {
  log.warn(
    "if no other member has an intact database, overwrite or delete the corrupt keys and compact, or stop this member and salvage its directory",
    { command: rescueCommandFor(config) },
  );
}
