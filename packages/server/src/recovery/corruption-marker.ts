/**
 * Persists across restarts that a member's database is corrupt, in a marker file (lifecycle/src/directory/markers.ts).
 */

import type { Config } from "@quorate/host/config/config";
import { rescueCommandFor } from "@quorate/host/data-directory/salvage-advice";
import { NodeDisk } from "@quorate/host/system/disk";
import { recallCorruption, writeMarker } from "@quorate/lifecycle";
import type { Member } from "@quorate/member";
import type { Log } from "@quorate/platform";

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
