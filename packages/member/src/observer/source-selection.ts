/** What an observer concludes from how the members stand: who leads, and whose entries it follows. */
import type { MemberStanding } from "@quorate/api/messages";
import { NO_NODE, type NodeId } from "@quorate/raft";

export interface Leader {
  /** {@link NO_NODE}: none is known. */
  readonly id: NodeId;
  readonly term: number;
}

/** The leader that members name in the highest term, unless the observer has heard of a later term than that. */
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
  /** The end of the observer's log. */
  readonly lastIndex: number;
  /** Some member had applied so much an election timeout ago, or two. */
  readonly dueIndex: number;
  /** The member that it follows; null: none. */
  readonly source: MemberStanding | null;
  /** The source's next standing waits behind its entries, so the last one does not show that it lags. */
  readonly isSourceBusy: boolean;
}

/**
 * The member to follow; null if there is none. The present source stays unless another is better, and these count, in this order:
 *
 *  1. it keeps up with the others, and follows the leader or leads;
 *  2. it still has the entries that the observer needs next, so that no database has to be sent;
 *  3. it does not lead: each observer costs its source a write in each turn, for which no client of the leader should wait.
 *
 * Among equals the ids decide, which spreads observers evenly.
 */
export function sourceAmong(statuses: readonly MemberStanding[], criteria: SourceCriteria): MemberStanding | null {
  const { observerId, source } = criteria;
  const ranks = statuses.map((each) => rankOf(each, criteria));
  const highest = Math.max(...ranks);
  const best = statuses.filter((_each, i) => ranks[i] === highest);
  if (source !== null && best.includes(source)) return source;
  // The lowest bit is set in ids that are made by chance.
  return best.length === 0 ? null : best[Number((observerId >> 1n) % BigInt(best.length))]!;
}

function rankOf(member: MemberStanding, { leader, lastIndex, dueIndex, source, isSourceBusy }: SourceCriteria): number {
  const keepsUp = member.appliedIndex >= dueIndex || member.isQueued || (member === source && isSourceBusy);
  const isLed = member.leader === leader.id;
  const hasEntries = member.firstIndex <= lastIndex + 1;
  return (keepsUp ? 8 : 0) + (isLed ? 4 : 0) + (hasEntries ? 2 : 0) + (member.id === leader.id ? 0 : 1);
}
