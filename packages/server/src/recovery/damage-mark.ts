/** A member remembers across restarts that its database is damaged (lifecycle/src/directory/layout.ts has the marker). */
import { existsSync, readFileSync } from "node:fs";
import { markerPath } from "@quorate/lifecycle";
import type { Member } from "@quorate/member";
import type { Log } from "@quorate/world";
import type { Config } from "../config/config.ts";
import { writeMarker } from "./directories.ts";
import { rescueCommandFor } from "./salvage-advice.ts";

export function noteDamage(text: string, config: Config, log: Log): void {
  writeMarker(config.dataDirectory, "corrupt", text, log);
  advise(config, log);
}

/** Tells the member of damage that an earlier run has found, and that it might not come upon again for long. */
export function recallDamage(member: Member, config: Config, log: Log): void {
  const path = markerPath(config.dataDirectory, "corrupt");
  if (!existsSync(path)) return;
  const text = readFileSync(path, "utf8");
  member.state.damage.recall(text);
  member.state.recheckDamage();
  log.warn(`${text}; it serves the rest until it is repaired`);
  advise(config, log);
}

function advise(config: Config, log: Log): void {
  log.warn(
    "if no other member has a whole database, overwrite or delete the corrupt keys and compact, or stop this member and salvage its directory",
    { command: rescueCommandFor(config) },
  );
}
