/** A member's ids and its list of members, as `member/roster.json` caches them for when the WAL or the database cannot be read. */
import type { MemberView } from "@quorate/member";
import { decodeMember, encodeMember, idText, type Member } from "@quorate/membership";
import { lineageOf } from "../disaster-recovery/lineage.ts";

const ID_TEXT = /^[0-9a-f]{1,16}$/;

export interface CachedMemberList {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** This one included, unless it was removed. */
  readonly members: readonly Member[];
  /** The ids of the clusters whose place this one has taken, hexadecimal, the latest first. */
  readonly replaces: readonly string[];
}

export function cachedMemberListOf({
  id,
  state,
}: {
  readonly id: bigint;
  readonly state: Pick<MemberView["state"], "backend" | "membership">;
}): CachedMemberList {
  const { membership } = state;
  const replaces = lineageOf(state)?.replaces ?? [];
  return { clusterId: membership.clusterId, memberId: id, members: membership.members(), replaces };
}

export function encodeCachedMemberList({ clusterId, memberId, members, replaces }: CachedMemberList): string {
  const ids = { clusterId: idText(clusterId), memberId: idText(memberId) };
  return `${JSON.stringify({ ...ids, members: members.map(encodeMember), replaces })}\n`;
}

/** Null if the text is no roster. */
export function decodeCachedMemberList(text: string): CachedMemberList | null {
  try {
    const { clusterId, memberId, members, replaces } = JSON.parse(text) as {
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
