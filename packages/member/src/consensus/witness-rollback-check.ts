/**
 * Keeps a member whose disk was restored from an old copy from using the witness. The witness always votes for the
 * leader that its record names, so such a member would be elected without the writes that it had committed alone.
 *
 * The record proves an old copy if it holds a vote or an index of this member that the member's WAL lacks. An
 * engaged record holds no index, so a copy from the term of the engagement is not detected.
 */
import {
  isVoteRequest,
  type Message,
  MessageType,
  NO_NODE,
  type NodeId,
  type WitnessRecord,
  type WitnessStorage,
} from "@quorate/raft";
import type { Consensus } from "./consensus.ts";

/** A member's state before this process first reads the record, and therefore before it can have written it. */
interface Start {
  readonly id: NodeId;
  readonly term: number;
  readonly lastEntry: Consensus["lastEntry"];
  /** True if the member and the witness are a quorum, so that no later leader replaces the entries that both have. */
  readonly commitsAlone: boolean;
}

/**
 * Returns `storage` with reads that fail while the record proves that the member began from an old copy. The check ends
 * with the first record that passes, or when the member has an entry of a leader that the members have elected.
 */
export function withRollbackCheck(
  storage: WitnessStorage,
  member: Pick<Start, "id" | "commitsAlone">,
  consensus: Pick<Consensus, "lastEntry" | "leader" | "term">,
): WitnessStorage {
  const start: Start = { ...member, term: consensus.term, lastEntry: consensus.lastEntry };
  let isTrusted = false;
  return {
    compareAndSwap: (expected, next, done) => storage.compareAndSwap(expected, next, done),
    read: (done) =>
      storage.read((result) => {
        isTrusted ||= consensus.leader !== NO_NODE && consensus.lastEntry.term === consensus.term;
        if (result === null || typeof result === "string" || result instanceof Error) return done(result);
        isTrusted ||= !provesOldCopy(result, start);
        done(isTrusted ? result : "old data");
      }),
  };
}

/**
 * True if the message must be dropped, because this member would give or get a vote although it is an old copy, or has
 * not tried to read the record yet. It could otherwise form a quorum with a member that lacks the same writes.
 */
export function isBarredVote(message: Message, consensus: Pick<Consensus, "lastEntry" | "witnessStatus">): boolean {
  const isResponse = message.type === MessageType.PreVoteResp || message.type === MessageType.VoteResp;
  if (!isResponse && !isVoteRequest(message)) return false;
  const problem = consensus.witnessStatus?.problem;
  // Even a rejection could raise the stored term, and the record would then prove nothing after a restart.
  if (problem !== "unchecked") return problem === "old data";
  if (isResponse) return !message.reject;
  // Raft rejects a candidate with a shorter log, and that candidate has to learn of the rejection.
  const { term, index } = consensus.lastEntry;
  return (message.logTerm - term || message.index - index) >= 0;
}

function provesOldCopy(record: WitnessRecord, { id, term, lastEntry, commitsAlone }: Start): boolean {
  // A member's term is durable before the member asks for a vote in that term.
  if (record.vote === id && record.term > term) return true;
  if (record.leader !== id) return false;
  if (record.leaderTerm > term) return true;
  return commitsAlone && lastEntry.term === record.leaderTerm && lastEntry.index < (record.lastIndex ?? 0);
}
