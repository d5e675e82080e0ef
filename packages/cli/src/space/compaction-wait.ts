/** Waits for one voter to finish a compaction, and recognizes a voter that cannot, because it is cut off from its peers. */
import { corruptionIn } from "@quorate/health";
import type { VoterStatus } from "./member-usage.ts";

/**
 * A voter is cut off if it has no leader in this many polls in a row, each after a quorum has confirmed a read. No read is
 * confirmed during an election, so the count does not depend on the election timeout.
 */
export const CUT_OFF_POLLS = 50;

export interface PolledVoter {
  /** Waits for the poll interval, and returns the voter's status; null if it is unreachable. */
  nextStatus(): Promise<VoterStatus | null>;
  /** Resolves when the cluster has answered a linearizable read. Rejects with StoreError if none comes in time. */
  confirmQuorum(): Promise<void>;
  isPastDeadline(): boolean;
}

export interface WaitResult {
  /** The voter's last status; null if it has become unreachable. */
  readonly state: VoterStatus | null;
  readonly isCutOff: boolean;
}

/**
 * Polls a voter whose status was `first` until it is cut off or unreachable, or until it has a leader and either the
 * compaction at `revision` has finished or the deadline has passed. Rejects with StoreError if the quorum is lost.
 */
export async function untilCompacted(voter: PolledVoter, first: VoterStatus, revision: number): Promise<WaitResult> {
  let state: VoterStatus | null = first;
  let leaderlessPolls = 0;
  while (state?.usage) {
    const hasLeader = state.status.leader !== 0n;
    // A member with a corrupt database does not compact, and reports the corruption in its status errors.
    const isCorrupt = state.status.errors.some((text) => corruptionIn(text) !== undefined);
    // Without a leader, the polls go on beyond the deadline, so that a short timeout still recognizes a cut-off voter.
    if (hasLeader && (hasCompacted(state, revision) || isCorrupt || voter.isPastDeadline())) break;

    leaderlessPolls = hasLeader ? 0 : leaderlessPolls + 1;
    if (leaderlessPolls > CUT_OFF_POLLS) return { state, isCutOff: true };
    if (!hasLeader) await voter.confirmQuorum();

    state = await voter.nextStatus();
  }
  return { state, isCutOff: false };
}

/** True if a voter reports that it has finished the compaction at `revision`. Until then, its usage is outdated. */
export function hasCompacted(state: VoterStatus | null, revision: number): boolean {
  if (!state?.usage) return false;
  return state.usage.compactRevision >= revision && !state.usage.isCompacting;
}
