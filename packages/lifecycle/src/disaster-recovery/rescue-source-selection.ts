/**
 * Decides whether a rescue (recovery from quorum loss) may proceed, which copy of the data it uses, and whether that
 * copy may lack acknowledged writes.
 *
 * Invariant: no copy that was read has a more up-to-date Raft log than the top-ranked copy.
 */
import { compareLogEnds, type SelfReport } from "@quorate/health";
import type { Loss } from "@quorate/member/salvage";
import type { Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CopyContents } from "./wal-replay.ts";

export interface Candidate extends Pick<CopyContents, "roster" | "memberIds" | "foundedAs" | "lastEntry" | "revision"> {
  /** The modification time of this copy's files (Unix time, ms), which breaks ties when copies are ranked. */
  readonly writtenMs: number;
}

/**
 * Ranks copies of a cluster's data, best first, by Raft's election rule: the later term of the last entry wins, then
 * the longer log. Ranking by revision would mislead, because a deposed leader may have many unacknowledged writes. The
 * returned `foreign` is the first copy that comes from a different cluster than `own`, or from before a restore of that
 * cluster. If such a copy exists, the ranking is meaningless.
 */
export function rankCopies<T extends Candidate>(
  copies: readonly T[],
  own: T,
): { readonly order: T[]; readonly foreign: T | undefined } {
  const order = copies.toSorted((a, b) => compareLogEnds(b.lastEntry, a.lastEntry) || b.writtenMs - a.writtenMs);
  assert(
    copies.every(({ lastEntry }) => compareLogEnds(lastEntry, order[0]!.lastEntry) <= 0),
    "the best copy has the most recent log",
  );
  const foreign = order.find(({ roster: memberList, memberIds, foundedAs, revision }, rank) => {
    if (memberList !== null && own.roster !== null) return memberList.clusterId !== own.roster.clusterId;
    // A snapshot has no cluster ID, so detect a snapshot from before a restore by etcd's tools by its position: it has
    // later Raft entries than the other copies, but older revisions.
    const isOutOfOrder = order.slice(rank).some((each) => each.revision > revision);
    return foundedAs !== own.foundedAs || !memberIds.some((id) => own.memberIds.includes(id)) || isOutOfOrder;
  });
  return { order, foreign };
}

/**
 * Returns why a running member rules out a rescue from the data copy `best`; null if the member does not rule it out.
 * `report` is the member's status report, or null if it sent none.
 */
export function objectionOf(
  report: Pick<SelfReport, "lastEntry" | "leader"> | null,
  best: Pick<Candidate, "lastEntry">,
): "unknownLog" | "hasLeader" | "newerLog" | null {
  if (report?.lastEntry === undefined) return "unknownLog";
  if (report.leader !== null) return "hasLeader";
  return compareLogEnds(report.lastEntry, best.lastEntry) > 0 ? "newerLog" : null;
}

/** The response of the machine at an old member's peer URL. */
export interface OldPeerAnswer {
  /** True if the machine reports that a rescue or restore has replaced the old cluster. */
  readonly isSuperseded: boolean;
  readonly hasLeader: boolean;
  /** The member list that the machine has returned; null if it returned none. */
  readonly members: readonly Pick<Member, "id">[] | null;
}

/**
 * Returns true if the responding machine's cluster continues without member `memberId`: after a rescue or restore, or
 * under the old cluster ID, as after --force-new-cluster. A second recovery would then cause a split brain. `memberId`
 * is 0n if this machine has no member.
 */
export function goesOnWithout(memberId: bigint, { isSuperseded, hasLeader, members }: OldPeerAnswer): boolean {
  return isSuperseded || (hasLeader && memberId !== 0n && members?.every(({ id }) => id !== memberId) === true);
}

/**
 * Returns the voters whose logs were not inspected, if they form a quorum and so may have acknowledged writes on their
 * own; otherwise null.
 */
export function unseenQuorum(members: readonly Member[], seenIds: readonly bigint[]): Member[] | null {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unseen = voters.filter(({ id }) => !seenIds.includes(id));
  return 2 * unseen.length > voters.length ? unseen : null;
}

type Salvaged = Pick<Candidate, "roster" | "lastEntry"> & { readonly loss: Loss | null };

/**
 * Returns a better rescue source than `copy`, which is one of the copies `salvaged` from corrupt files. A better source
 * is another member's copy that is newer, or equally new with less data loss. Returns undefined if there is no better
 * source, or if `copy` has lost nothing.
 */
export function preferredTo<Intact extends Pick<Candidate, "roster" | "lastEntry">, Salvage extends Salvaged>(
  copy: Salvage,
  intact: readonly Intact[],
  salvaged: readonly Salvage[],
): Intact | Salvage | undefined {
  assert(salvaged.includes(copy), "a salvage is compared within its own list");
  if (copy.loss === null) return undefined;
  const leastLostFirst = [...intact, ...salvaged.toSorted(compareLosses)];
  return leastLostFirst.find((other, rank) => {
    // Skip snapshots and earlier copies of the same member's directory. Like a lagging member's copy, they only serve
    // as backups that the salvage builds on.
    if (other.roster === null || other.roster.memberId === copy.roster?.memberId) return false;
    const order = compareLogEnds(other.lastEntry, copy.lastEntry);
    return order > 0 || (order === 0 && rank < leastLostFirst.indexOf(copy));
  });
}

/**
 * Orders salvaged data copies by how much they have lost, least first. Losses that may affect any key or user are
 * compared first, and then the number of keys known to be affected.
 */
function compareLosses(one: Salvaged, other: Salvaged): number {
  const [sizes, otherSizes] = [one, other].map(({ loss }) => [
    loss === null ? 0 : 1,
    loss?.revokedRoles ? 1 : 0,
    loss?.entries.length ?? 0,
    loss?.unnamed.reduce((sum, { first, last }) => sum + last - first + 1, 0) ?? 0,
    loss?.areRowsLost ? 1 : 0,
    loss === null ? 0 : loss.keys.size + loss.uncertainKeys.length + loss.expiredKeys.length,
  ]);
  return sizes!.map((size, at) => size - otherSizes![at]!).find((difference) => difference !== 0) ?? 0;
}
