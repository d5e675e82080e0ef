/**
 * Keeps a member's lost or reverted disk from deciding an election. Raft assumes that disks keep their contents. With a
 * witness, a single disk that does not can lose committed entries, in two ways:
 *
 * - The member that committed alone returns with an empty disk, and votes for the member that the witness rejects. So a
 *   candidate asks voters that have started before to vote only if they still have an entry of some leader.
 * - A member returns with an old copy of its disk, and gets the witness's vote although a member with a longer log is
 *   there. So after a start, a rejected candidate leaves the next elections to the others.
 *
 * Both rules only withhold votes, which is always safe.
 */
import { type Message, MessageType } from "../message.ts";
import { type Index, NO_NODE, type NodeId } from "../types.ts";

/** Entries of term 1 bootstrap a cluster, and a member with an empty disk creates them again by itself. */
const FIRST_LEADER_TERM = 2;
/** This leaves another member time for two campaigns. The unit is the election timeout. */
const DEFER_ELECTIONS = 4;

/** Puts the lowest last term with which the receiver may vote into `rejectHint`, which a request does not use otherwise. */
export function requireLog(request: Message): void {
  request.rejectHint = Math.min(FIRST_LEADER_TERM, request.logTerm) as Index;
}

export function isVoteRequest({ type }: Message): boolean {
  return type === MessageType.PreVote || type === MessageType.Vote;
}

/** True if a request for a vote shows that the receiver, whose last entry has `lastTerm`, has lost its log. */
export function showsLostLog(request: Message, lastTerm: number): boolean {
  return lastTerm < request.rejectHint;
}

/** Withholds the witness's vote for a limited time, if a member rejects this one before it has known any leader. */
export class VoteDeferral {
  #remainingTicks: number;
  #wasRejected = false;

  constructor(electionTicks: number) {
    this.#remainingTicks = DEFER_ELECTIONS * electionTicks;
  }

  get isActive(): boolean {
    return this.#wasRejected && this.#remainingTicks > 0;
  }

  received({ type, reject }: Message): void {
    this.#wasRejected ||= reject && (type === MessageType.PreVoteResp || type === MessageType.VoteResp);
  }

  tick(leader: NodeId): void {
    if (leader !== NO_NODE) this.#remainingTicks = 0;
    else if (this.isActive) this.#remainingTicks--;
  }
}
