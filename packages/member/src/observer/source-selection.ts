/**
 * Decides, for an observer, who the leader is and which member to replicate from. The input is the status that each
 * member sends periodically.
 */
import type { MemberStanding } from "@quorate/api/messages";
import { NO_NODE, type NodeId } from "@quorate/raft";

export interface Leader {
  /** The leader's ID, or {@link NO_NODE} if no leader is known. */
  readonly id: NodeId;
  readonly term: number;
}

/**
 * Returns the leader that members report for the highest term. The result's ID is {@link NO_NODE} if no member reports
 * a leader for `knownTerm` or later. `knownTerm` is the latest term that the observer knows of.
 */
export function leaderAmong(statuses: readonly MemberStanding[], knownTerm: number): Leader {
  let found: Leader = { id: NO_NODE, term: knownTerm };
  for (const { leader, term } of statuses) {
    if (leader !== NO_NODE && term >= found.term) found = { id: leader, term };
  }
  return found;
}

export interface SourceCriteria {
  readonly observerId: bigint;
  readonly leader: Leader;
  /** The last index of the observer's Raft log. */
  readonly lastIndex: number;
  /**
   * The Raft index that a member must have applied to count as up to date. It is the highest index that any member had
   * applied between one and two election timeouts ago.
   */
  readonly dueIndex: number;
  /** The member that the observer currently replicates from; null if there is none. */
  readonly source: MemberStanding | null;
  /**
   * True if the member that the observer replicates from is busy sending entries, which delay its status frames. Its
   * last status is then stale, and is no evidence that the member lags.
   */
  readonly isSourceBusy: boolean;
}

/**
 * Returns the member to replicate from; null if there is none. The current source is kept unless another member ranks
 * higher by these criteria, in this order:
 *
 * 1. it is not lagging, and it is the leader or follows the leader;
 * 2. it still has the entries that the observer needs next, so that no database transfer is necessary;
 * 3. it is not the leader: each observer costs its source one socket write per event-loop turn, which should not delay
 *    the leader's clients.
 *
 * Ties are broken by the observer's ID, which spreads observers evenly.
 */
export function sourceAmong(statuses: readonly MemberStanding[], criteria: SourceCriteria): MemberStanding | null {
  const { observerId, source } = criteria;
  const ranks = statuses.map((each) => rankOf(each, criteria));
  const highest = Math.max(...ranks);
  const best = statuses.filter((_each, i) => ranks[i] === highest);
  if (source !== null && best.includes(source)) return source;
  // Pick one of the equally good members by the observer's ID. Drop the ID's lowest bit first, because it is always set
  // in randomly generated IDs.
  return best.length === 0 ? null : best[Number((observerId >> 1n) % BigInt(best.length))]!;
}

function rankOf(member: MemberStanding, { leader, lastIndex, dueIndex, source, isSourceBusy }: SourceCriteria): number {
  const keepsUp = member.appliedIndex >= dueIndex || member.isQueued || (member === source && isSourceBusy);
  const isLed = member.leader === leader.id;
  const hasEntries = member.firstIndex <= lastIndex + 1;
  return (keepsUp ? 8 : 0) + (isLed ? 4 : 0) + (hasEntries ? 2 : 0) + (member.id === leader.id ? 0 : 1);
}
