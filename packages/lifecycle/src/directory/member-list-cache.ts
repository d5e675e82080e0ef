/**
 * The cached member list in `member/roster.json`: a member's IDs and its cluster's members, for when the WAL or the
 * database is unreadable.
 */
import { decodeMember, encodeMember, idText, type Member, type Witness } from "@quorate/membership";
import { lineageOf } from "../disaster-recovery/lineage.ts";

const ID_TEXT = /^[0-9a-f]{1,16}$/;

export interface CachedMemberList {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** All members, including this member unless it was removed. */
  readonly members: readonly Member[];
  /**
   * The hexadecimal IDs of the clusters that this cluster has replaced through disaster recovery, most recent first.
   */
  readonly replaces: readonly string[];
  /** Absent if the cluster has no witness. */
  readonly witness?: CachedWitness;
}

export interface CachedWitness extends Pick<Witness, "id" | "location"> {
  /**
   * The fingerprint of the data directory in which the member ran, by which a recovery recognizes a copy
   * (witness-fencing.ts). Present only in the file.
   */
  readonly usedFrom?: string;
}

type ListedState = { readonly id: bigint; readonly state: Parameters<typeof lineageOf>[0] };

export function cachedMemberListOf({ id: memberId, state }: ListedState): CachedMemberList {
  const { clusterId, witness } = state.membership;
  const list = { clusterId, memberId, members: state.membership.members(), replaces: lineageOf(state)?.replaces ?? [] };
  return witness === null ? list : { ...list, witness: { id: witness.id, location: witness.location } };
}

export function encodeCachedMemberList({ clusterId, memberId, members, replaces, witness }: CachedMemberList): string {
  const ids = { clusterId: idText(clusterId), memberId: idText(memberId) };
  const stored = witness && { ...witness, id: idText(witness.id) };
  return `${JSON.stringify({ ...ids, members: members.map(encodeMember), replaces, witness: stored })}\n`;
}

/** Parses the contents of `member/roster.json`; null if they are malformed. */
export function decodeCachedMemberList(text: string): CachedMemberList | null {
  try {
    const { clusterId, memberId, members, replaces, witness } = JSON.parse(text) as {
      readonly clusterId: string;
      readonly memberId: string;
      readonly members: readonly string[];
      readonly replaces: readonly string[];
      readonly witness?: Omit<CachedWitness, "id"> & { readonly id: string };
    };
    if (![clusterId, memberId, ...replaces].every((id) => typeof id === "string" && ID_TEXT.test(id))) return null;
    const ids = { clusterId: BigInt(`0x${clusterId}`), memberId: BigInt(`0x${memberId}`) };
    const list = { ...ids, members: members.map(decodeMember), replaces: [...replaces] };
    if (witness === undefined) return list;
    if (!ID_TEXT.test(witness.id) || typeof witness.location !== "string") return null;
    return { ...list, witness: { ...witness, id: BigInt(`0x${witness.id}`) } };
  } catch {
    return null;
  }
}
