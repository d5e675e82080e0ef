/**
 * Decides whether `cluster rescue` (recovery from quorum loss) may proceed, and from which copy of the data it builds
 * the new cluster. A copy is a data directory or a snapshot. Also decides whether that copy may lack acknowledged
 * writes.
 *
 * Invariant: no copy that was read has a more up-to-date Raft log than the top-ranked copy.
 */
import { compareLogEnds, type SelfReport } from "@quorate/health";
import type { Loss } from "@quorate/member/salvage";
import type { Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CopyContents } from "./wal-replay.ts";

export interface Candidate extends Pick<CopyContents, "roster" | "memberIds" | "foundedAs" | "lastEntry" | "revision"> {
  /**
   * The modification time of this data directory or snapshot (Unix time, ms). If two candidates for recovery have
   * equally recent Raft logs, the newer files win.
   */
  readonly writtenMs: number;
}

/**
 * Ranks the data directories and snapshots from which a cluster could be recovered, best first. Uses Raft's election
 * rule: the later term of the last entry wins, then the longer log. Ranking by revision would mislead, because a
 * deposed leader may have many unacknowledged writes.
 *
 * The returned `foreign` is the first candidate that comes from a different cluster than `own`, or from before a
 * restore of that cluster. If there is one, the ranking is meaningless.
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
    // A snapshot has no cluster ID to compare, so look for another sign that it predates a restore with etcd's tools:
    // its last Raft entry is later than another candidate's, although its revision is lower.
    const isOutOfOrder = order.slice(rank).some((each) => each.revision > revision);
    return foundedAs !== own.foundedAs || !memberIds.some((id) => own.memberIds.includes(id)) || isOutOfOrder;
  });
  return { order, foreign };
}

/**
 * Returns why `cluster rescue` (recovery from quorum loss) must not use the data in `best`, judging by one member that
 * is still running; null if that member gives no reason. `report` is the member's status report, or null if it sent
 * none.
 */
export function objectionOf(
  report: Pick<SelfReport, "lastEntry" | "leader"> | null,
  best: Pick<Candidate, "lastEntry">,
): "unknownLog" | "hasLeader" | "newerLog" | null {
  if (report?.lastEntry === undefined) return "unknownLog";
  if (report.leader !== null) return "hasLeader";
  return compareLogEnds(report.lastEntry, best.lastEntry) > 0 ? "newerLog" : null;
}

/** The response that a disaster recovery command gets from the peer URL of one of the old cluster's members. */
export interface OldPeerAnswer {
  /** True if the machine reports that an earlier disaster recovery has already replaced the old cluster. */
  readonly isSuperseded: boolean;
  readonly hasLeader: boolean;
  /** The member list that the machine has returned; null if it returned none. */
  readonly members: readonly Pick<Member, "id">[] | null;
}

/**
 * Before it recovers a cluster from the data of member `memberId`, a recovery command queries the other old members'
 * peer URLs. Returns true if one such response shows that a cluster is already running without that member, so that the
 * recovery would cause a split brain.
 *
 * The running cluster either comes from an earlier disaster recovery, or has a leader and does not list the member, as
 * after --force-new-cluster. `memberId` is 0n if the local machine has no member.
 */
export function goesOnWithout(memberId: bigint, { isSuperseded, hasLeader, members }: OldPeerAnswer): boolean {
  return isSuperseded || (hasLeader && memberId !== 0n && members?.every(({ id }) => id !== memberId) === true);
}

/**
 * Returns the voters whose Raft logs the recovery has not inspected, if those voters form a quorum; otherwise null.
 * Such a quorum may have acknowledged writes that the recovered data lacks. With a witness, fewer voters suffice
 * (witness-loss.ts).
 */
export function unseenQuorum(members: readonly Member[], seenIds: readonly bigint[]): Member[] | null {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unseen = voters.filter(({ id }) => !seenIds.includes(id));
  return 2 * unseen.length > voters.length ? unseen : null;
}

type Salvaged = Pick<Candidate, "roster" | "lastEntry"> & { readonly loss: Loss | null };

/**
 * `copy` is one member's data, read from corrupt files. Returns another member's data that is a better source for
 * recovering the cluster: its Raft log is newer, or equally new with less data loss. Returns undefined if there is no
 * such data, or if `copy` has lost nothing. `salvaged` lists all data that was read from corrupt files, including
 * `copy`.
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
    // Look for a better source only among other members' data directories. A snapshot, an older copy of the corrupt
    // directory, or a lagging member's directory is useful only as a base for reconstructing the corrupt data.
    if (other.roster === null || other.roster.memberId === copy.roster?.memberId) return false;
    const order = compareLogEnds(other.lastEntry, copy.lastEntry);
    return order > 0 || (order === 0 && rank < leastLostFirst.indexOf(copy));
  });
}

/**
 * Compares two data directories that were read despite corruption, so that the one with less data loss sorts first.
 * Losses that may affect any key or user are compared first, and then the number of keys known to be affected.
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
