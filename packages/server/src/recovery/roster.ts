/**
 * `member/roster.json` has a member's ids and its list of members. It is a cache, which the running member keeps up to date (watch.ts).
 * The member reads it when its log or database is damaged, and commands read it while the member has those open.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import type { MemberView } from "@quorate/member";
import { decodeMember, encodeMember, idText, type Member } from "@quorate/membership";
import { lineageOf } from "./lineage.ts";

const ID_TEXT = /^[0-9a-f]{1,16}$/;

export interface Roster {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** This one included, unless it was removed. */
  readonly members: readonly Member[];
  /** The ids of the clusters whose place this one has taken, hexadecimal, the latest first. */
  readonly replaces: readonly string[];
}

export function rosterOf({
  id,
  state,
}: {
  readonly id: bigint;
  readonly state: Pick<MemberView["state"], "backend" | "membership">;
}): Roster {
  const { membership } = state;
  const replaces = lineageOf(state)?.replaces ?? [];
  return { clusterId: membership.clusterId, memberId: id, members: membership.members(), replaces };
}

export function encodeRoster({ clusterId, memberId, members, replaces }: Roster): string {
  const ids = { clusterId: idText(clusterId), memberId: idText(memberId) };
  return `${JSON.stringify({ ...ids, members: members.map(encodeMember), replaces })}\n`;
}

/** Not synced: every start writes it anew. Throws the system's error. */
export function writeRoster(dataDirectory: string, encoded: string): void {
  const path = pathIn(dataDirectory);
  writeFileSync(`${path}.new`, encoded, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Null if there is none that can be read. */
export function readRoster(dataDirectory: string): Roster | null {
  try {
    const { clusterId, memberId, members, replaces } = JSON.parse(readFileSync(pathIn(dataDirectory), "utf8")) as {
      readonly clusterId: string;
      readonly memberId: string;
      readonly members: readonly string[];
      readonly replaces: readonly string[];
    };
    if (![clusterId, memberId, ...replaces].every((id) => typeof id === "string" && ID_TEXT.test(id))) return null;
    const ids = { clusterId: BigInt(`0x${clusterId}`), memberId: BigInt(`0x${memberId}`) };
    return { ...ids, members: members.map(decodeMember), replaces: [...replaces] };
  } catch {
    return null;
  }
}

function pathIn(dataDirectory: string): string {
  return `${dataDirectory}/member/roster.json`;
}
