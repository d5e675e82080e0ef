/**
 * The witness's record, and the rules by which members change it (decision 0017). A witness is a voter that consists
 * only of this record, on storage that all voters share. It stores no entries. Instead, the record bounds the entries
 * that a leader may have committed with the witness's acknowledgement.
 *
 *   released: a candidate needs the entries up to `lastIndex` ── engage ──▶ engaged: the leader may commit any number
 *                                                             ◀─ release ── of entries without another write
 *
 * Invariants: `sequence` grows with every write; `term` never decreases; `leaderTerm` is at most `term`.
 */
import { assert } from "@quorate/platform";
import { type EntryId, type Index, NO_NODE, type NodeId, type Term } from "../types.ts";

export interface WitnessIdentity {
  readonly clusterId: bigint;
  /** The witness's ID in the Raft configuration. An ID is used for one record only, and never again. */
  readonly witnessId: NodeId;
}

export interface WitnessRecord extends WitnessIdentity {
  /** The number of writes so far. It makes every version of the record unique, and shows a rollback. */
  readonly sequence: number;
  readonly term: Term;
  /** The candidate that has the witness's vote in `term`; 0 in a new record. */
  readonly vote: NodeId;
  /** The leader that last engaged or released the witness, and its term; both 0 in a new record. */
  readonly leader: NodeId;
  readonly leaderTerm: Term;
  /** The highest index that the witness acknowledged to `leader`. Null while the witness is engaged. */
  readonly lastIndex: Index | null;
}

export interface Candidate {
  readonly id: NodeId;
  /** The term that the candidate wants to lead. */
  readonly term: Term;
  readonly lastEntry: EntryId;
  /** True if the candidate has applied the removal of the member `id`. */
  readonly hasRemoved: (id: NodeId) => boolean;
}

/** Returns the record to store before a witness is added to the configuration. A lost record is never recreated. */
export function newWitnessRecord({ clusterId, witnessId }: WitnessIdentity): WitnessRecord {
  const term = 0 as Term;
  return {
    clusterId,
    witnessId,
    sequence: 0,
    term,
    vote: NO_NODE,
    leader: NO_NODE,
    leaderTerm: term,
    lastIndex: 0 as Index,
  };
}

/**
 * Returns why a stored record must not be used as the record of this witness, or null if it may. `sequenceMin` is the
 * highest sequence number that was known before the read began.
 */
export function witnessRecordProblem(
  record: WitnessRecord,
  { clusterId, witnessId }: WitnessIdentity,
  sequenceMin: number,
): "foreign" | "corrupt" | "rolled back" | null {
  if (record.clusterId !== clusterId || record.witnessId !== witnessId) return "foreign";
  if (!isWellFormed(record)) return "corrupt";
  return record.sequence < sequenceMin ? "rolled back" : null;
}

/** False for a record that no sequence of the writes below produces. */
export function isWellFormed({ sequence, term, leader, leaderTerm, lastIndex }: WitnessRecord): boolean {
  const areCounts = [sequence, term, leaderTerm, lastIndex ?? 0].every(
    (each) => Number.isSafeInteger(each) && each >= 0,
  );
  return areCounts && leaderTerm <= term && (leader === NO_NODE) === (leaderTerm === 0);
}

/** True if the candidate has every entry that may have been committed with the witness's acknowledgement. */
export function hasAcknowledgedEntries(record: WitnessRecord, { id, lastEntry, hasRemoved }: Candidate): boolean {
  // The witness acknowledges only entries that are durable on the leader.
  if (id === record.leader) return true;
  // The witness acknowledges only entries that precede the leader's removal.
  if (hasRemoved(record.leader)) return true;
  // An entry of a later term comes from a later leader, which had all committed entries.
  if (lastEntry.term !== record.leaderTerm) return lastEntry.term > record.leaderTerm;
  return record.lastIndex !== null && lastEntry.index >= record.lastIndex;
}

/** Returns the record with a vote for the candidate, or null if the witness rejects it. */
export function withVote(record: WitnessRecord, candidate: Candidate): WitnessRecord | null {
  if (candidate.term < record.term) return null;
  if (candidate.term === record.term && record.vote !== candidate.id) return null;
  if (!hasAcknowledgedEntries(record, candidate)) return null;
  return { ...record, sequence: record.sequence + 1, term: candidate.term, vote: candidate.id };
}

/** Returns the record with which the leader of `term` engages the witness (`lastIndex` is null) or releases it. */
export function withLeader(record: WitnessRecord, leader: NodeId, term: Term, lastIndex: Index | null): WitnessRecord {
  assert(term >= record.term, "a deposed leader does not write to the witness");
  return { ...record, sequence: record.sequence + 1, term, vote: leader, leader, leaderTerm: term, lastIndex };
}

/**
 * Returns the record with which a member that does not lead ends its own engagement, or null if it has none that
 * matters. The member's log has every entry that it committed, so the end of that log bounds them.
 */
export function withoutEngagementOf(record: WitnessRecord, id: NodeId, lastEntry: EntryId): WitnessRecord | null {
  if (record.leader !== id || record.lastIndex !== null || lastEntry.term > record.leaderTerm) return null;
  return { ...record, sequence: record.sequence + 1, lastIndex: lastEntry.index };
}
