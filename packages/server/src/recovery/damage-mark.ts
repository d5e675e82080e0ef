/** A member remembers across restarts that its database is damaged (directories.ts has the file). */
import { existsSync, readFileSync } from "node:fs";
import type { Member } from "@quorate/member";
import type { Log } from "@quorate/world";
import type { Config } from "../config/config.ts";
import { markPath, writeMark } from "./directories.ts";

/** A start may have to read what a running member does not: the keys of leases, or all records after a compaction. */
const COPY_ADVICE =
  "if no other member has a whole database, copy the keys out now, before any restart: this member may not start again";

export function noteDamage(text: string, { dataDirectory }: Config, log: Log): void {
  writeMark(dataDirectory, "damaged", text, log);
  log.warn(COPY_ADVICE);
}

/** Tells the member of damage that an earlier run has found, and that it might not come upon again for long. */
export function recallDamage(member: Member, { dataDirectory }: Config, log: Log): void {
  const path = markPath(dataDirectory, "damaged");
  if (!existsSync(path)) return;
  const text = readFileSync(path, "utf8");
  member.state.damage.recall(text);
  log.warn(`${text}; it serves the rest until another member can give it a whole one, or a backup is restored`);
  log.warn(COPY_ADVICE);
}
