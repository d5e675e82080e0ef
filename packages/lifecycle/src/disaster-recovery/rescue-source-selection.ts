/**
 * Decides whether a rescue may go ahead, with which copy of the data, and whether that copy may lack acknowledged writes.
 *
 * Invariant: no copy that was read has a more recent log than the first of the ranking.
 */
import { compareLogEnds, type SelfReport } from "@quorate/health";
import type { Loss } from "@quorate/member/salvage";
import type { Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CopyContents } from "./wal-replay.ts";

export interface Candidate extends Pick<CopyContents, "roster" | "memberIds" | "foundedAs" | "lastEntry" | "revision"> {
  /** The date of its files (Unix time, ms), which breaks a tie. */
  readonly writtenMs: number;
}

/**
 * The best first, by Raft's own rule: the later term of the last entry, then the longer log. The revision would mislead, because a
 * deposed leader's log may be long with writes that were never acknowledged. `foreign`: the first copy that is of another cluster than
 * `own`, or from before a restore of it; the order means nothing if there is one.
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
  const foreign = order.find(({ roster, memberIds, foundedAs, revision }, rank) => {
    if (roster !== null && own.roster !== null) return roster.clusterId !== own.roster.clusterId;
    // A snapshot names no cluster. One from before a restore by etcd's tools has later entries than the log, and older revisions.
    const isOutOfOrder = order.slice(rank).some((each) => each.revision > revision);
    return foundedAs !== own.foundedAs || !memberIds.some((id) => own.memberIds.includes(id)) || isOutOfOrder;
  });
  return { order, foreign };
}

/** Why a running member rules out a rescue with `best`; null if it does not. `report` is null if the member gives none. */
export function objectionOf(
  report: Pick<SelfReport, "lastEntry" | "leader"> | null,
  best: Pick<Candidate, "lastEntry">,
): "unknownLog" | "hasLeader" | "newerLog" | null {
  if (report?.lastEntry === undefined) return "unknownLog";
  if (report.leader !== null) return "hasLeader";
  return compareLogEnds(report.lastEntry, best.lastEntry) > 0 ? "newerLog" : null;
}

/** What the machine at an old member's peer URL answers. */
export interface OldPeerAnswer {
  /** It says that a rescue or a restore has replaced the old cluster. */
  readonly isSuperseded: boolean;
  readonly hasLeader: boolean;
  /** Its member list; null if it sends none. */
  readonly members: readonly Pick<Member, "id">[] | null;
}

/**
 * Whether that machine's cluster goes on without the member `memberId`: by a rescue or a restore, or with the old cluster id, as after
 * --force-new-cluster. A second recovery would then be a split brain. `memberId` is 0n if this machine has no member.
 */
export function goesOnWithout(memberId: bigint, { isSuperseded, hasLeader, members }: OldPeerAnswer): boolean {
  return isSuperseded || (hasLeader && memberId !== 0n && members?.every(({ id }) => id !== memberId) === true);
}

/** The voters whose logs are unknown, if they are a quorum, which may have acknowledged writes by itself; else null. */
export function unseenQuorum(members: readonly Member[], seenIds: readonly bigint[]): Member[] | null {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unseen = voters.filter(({ id }) => !seenIds.includes(id));
  return 2 * unseen.length > voters.length ? unseen : null;
}

type Salvaged = Pick<Candidate, "roster" | "lastEntry"> & { readonly loss: Loss | null };

/** The copy that is preferred to `copy`, one of `salvaged`: another member's that is newer, or as new with less lost. None if `copy` has lost nothing. */
export function preferredTo<Intact extends Pick<Candidate, "roster" | "lastEntry">, Salvage extends Salvaged>(
  copy: Salvage,
  intact: readonly Intact[],
  salvaged: readonly Salvage[],
): Intact | Salvage | undefined {
  assert(salvaged.includes(copy), "a salvage is compared within its own list");
  if (copy.loss === null) return undefined;
  const leastLostFirst = [...intact, ...salvaged.toSorted(compareLosses)];
  return leastLostFirst.find((other, rank) => {
    // An earlier copy of the same member's directory is a backup, on which the salvage builds. So is that of a member that lags.
    if (other.roster === null || other.roster.memberId === copy.roster?.memberId) return false;
    const order = compareLogEnds(other.lastEntry, copy.lastEntry);
    return order > 0 || (order === 0 && rank < leastLostFirst.indexOf(copy));
  });
}

/** Negative if `one` has lost less: first by what may concern any key or user, then by the keys that are named. */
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
