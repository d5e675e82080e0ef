/**
 * Decides what follows when a member meets a member of another history (history.ts): which of the two must stop, and
 * which writes would be lost with it. identity-monitor.ts asks this for every identity request and every response.
 *
 *   the other cluster                               the loser
 *   was replaced by this one                        the other
 *   has lost its members to this one                the other ({@link rivalAmong})
 *   replaced this one, and is at another address    this one, once clients have written there, unless that is a copy
 *   is a rival                                      the one that yields (history.ts)
 *
 * Trust is one-way. A peer whose certificate is revoked or expired may be the loser, so that no change of certificates
 * keeps it from hearing of a recovery. It is never the winner, because its disk may have been stolen.
 */
import { compareLogEnds, type UnmergedWrites } from "@quorate/health";
import { assert } from "@quorate/platform";
import type { Lineage } from "../disaster-recovery/lineage.ts";
import {
  hasRescuedMore,
  unmergedOfRival,
  unmergedOfSecondBootstrap,
  withCaller,
} from "../disaster-recovery/unmerged-writes.ts";
import { areRivals, isSecondBootstrap, useAgainst, yieldsTo } from "./history.ts";
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

export interface Encounter {
  readonly own: Profile;
  readonly other: Profile;
  /** The recovery that created the own cluster; null if there was none. */
  readonly lineage: Lineage | null;
  /** The peer URL under which the other member's writes are recorded. */
  readonly peerUrl: string;
  /** False if the other member's certificate is revoked or expired. */
  readonly isTrusted: boolean;
  /** True if the other cluster {@link leavesOut} this member, and is not known to be a mere copy. */
  readonly isLeftOut: boolean;
}

export interface Comparison {
  /** False if neither history descends from the other's data, or both members have the same history. */
  readonly isRelated: boolean;
  /** Whose members must stop; null if nobody's, at least for now. */
  readonly loser: "own" | "other" | null;
  /** The writes that only the other member holds. They must be stored before that member hears that it has lost. */
  readonly unmerged: UnmergedWrites | null;
}

export function compareHistories(encounter: Encounter): Comparison {
  const comparison = judge(encounter);
  const { isRelated, loser, unmerged } = comparison;
  assert(loser === null || isRelated, "only a related history loses");
  assert(loser !== "own" || encounter.isTrusted, "a rejected certificate stops no member");
  assert(
    loser !== "own" || !encounter.own.replaces.includes(encounter.other.clusterId),
    "a replaced cluster never wins",
  );
  assert(unmerged === null || loser === "other", "only the loser's writes are recorded");
  return comparison;
}

function judge({ own, other, lineage, peerUrl, isTrusted, isLeftOut }: Encounter): Comparison {
  const holder = { ...other.position, clusterId: other.clusterId, memberId: other.memberId, peerUrl };
  const won = (unmerged: UnmergedWrites | null = null): Comparison => ({ isRelated: true, loser: "other", unmerged });
  const lostIf = (isLost: boolean): Comparison => ({
    isRelated: true,
    loser: isLost && isTrusted ? "own" : null,
    unmerged: null,
  });
  if (lineage?.replaces.includes(other.clusterId)) return won(withCaller([], lineage, holder)[0]);
  if (other.isStranded && other.clusterId !== own.clusterId) return won(unmergedOfRival(own, other, holder));
  // A read-only test restore must not stop a working cluster. A real recovery keeps polling, and so reports its writes.
  if (other.replaces.includes(own.clusterId)) return lostIf(isLeftOut && other.use === "used");
  if (!areRivals(own, other)) return { isRelated: false, loser: null, unmerged: null };
  if (!yieldsTo(other, own)) return lostIf(yieldsTo(own, other));
  assert(!yieldsTo(own, other), "two histories never both yield");
  if (isSecondBootstrap(other, own)) return won(unmergedOfSecondBootstrap(holder, other.claim.nonce!));
  const mayHoldWrites = useAgainst(other, own) === "used" || hasRecoveredMore(other, own);
  return won(mayHoldWrites ? unmergedOfRival(own, other, holder) : null);
}

/**
 * True if `other` was recovered from the data of `own`'s cluster without that member, and would win. It may have moved
 * since, so that the member's Raft requests never reach it.
 */
export function leavesOut(other: Profile, own: Profile): boolean {
  if (other.history?.formerUrls.includes(own.claim.peerUrl) !== true) return false;
  const isForced = other.history.fork !== undefined && other.clusterId === own.clusterId;
  return isForced ? areRivals(own, other) && yieldsTo(own, other) : other.replaces.includes(own.clusterId);
}

/**
 * Checks whether this member's peers have left it behind, and switched to a second cluster that was recovered from the
 * same data. Returns a peer URL of that second cluster, or null. `outcomes` are the responses from the peers' URLs.
 *
 * For example, a failed cluster is recovered twice, as X and Y. The members of X yield and switch to Y, but member A is
 * new or down at that time: A is stranded. A does not yet know how X began, or whether clients have written to X, and X
 * has no leader left to ask. So A can only notice that the processes at its peers' addresses belong to Y.
 *
 * A voter requires that both clusters replaced the same old cluster. A learner skips that test, because with an empty
 * WAL it does not yet know which clusters its own has replaced. A learner also has no vote to lose.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "unsupported")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // Ignore a cluster that disaster recovery created to replace this member's cluster. Such a cluster fences the old
  // members itself, and may take them in as its own members.
  const isRival = ({ clusterId, hasLeader, replaces }: Profile): boolean =>
    hasLeader &&
    !replaces.includes(own.clusterId) &&
    !own.replaces.includes(clusterId) &&
    replaces.some((id) => isLearner || own.replaces.includes(id));
  return profiles.find(isRival)?.claim.peerUrl ?? null;
}

/**
 * True if the cluster of `rival`, to which no client has written, may have started with acknowledged writes that `own`
 * lacks.
 */
function hasRecoveredMore(rival: Profile, own: Profile): boolean {
  if (rival.clusterId !== own.clusterId) return hasRescuedMore(rival, own);
  const [theirs, ours] = [rival.history?.fork, own.history?.fork];
  // If `rival` left our cluster with --force-new-cluster, our cluster has every entry that it had committed before.
  if (theirs?.formerId === own.history?.id) return false;
  return theirs !== undefined && ours !== undefined && compareLogEnds(theirs.upTo, ours.upTo) > 0;
}
