/**
 * Detects that a member has started from an old copy of its disk. The witness always votes for the leader that its record
 * names, so such a member would be elected without the writes that it had committed alone.
 *
 * The first record that the process reads proves an old copy if it shows a term or an entry of this member that the
 * member lacks. A missing entry is proof at every start, but only with at most two voters besides the witness. A missing
 * term may be proof only once, because an election can raise the stored term. An engaged record holds no index, so a copy
 * from the term of the engagement is not detected.
 *
 * A running member becomes an old copy if it is left behind by a move to a new address, so a missing entry counts in later
 * records too.
 *
 * Invariants: a proof is never withdrawn, and a member has caught up only with terms that it has reached.
 */
import { assert } from "@quorate/platform";
import { type Message, MessageType } from "../message.ts";
import type { RawNode } from "../raw-node.ts";
import { type EntryId, NO_NODE, type Term } from "../types.ts";
import { isVoteRequest } from "./lost-disk-guard.ts";
import type { WitnessRecord } from "./record.ts";

type Node = Pick<RawNode, "id" | "lastEntryId" | "lead" | "term" | "voters">;

export class OldCopyCheck {
  readonly #raft: Node;
  /** The member's state before this process can have written the record. Null once a record has been checked. */
  #start: { readonly term: Term; readonly lastEntry: EntryId } | null;
  /** The last term that the record shows this member to have reached, if the member is an old copy; otherwise 0. */
  #lostTerm = 0;
  /** Like `#lostTerm`, if the member lacks a recorded entry. That is proof only if the member and the witness are a quorum. */
  #missingEntryTerm = 0;
  /** The last term in which this member had an entry of the current leader, and so all that earlier leaders committed. */
  #caughtUpTerm = 0;

  constructor(raft: Node) {
    this.#raft = raft;
    this.#start = { term: raft.term, lastEntry: raft.lastEntryId };
  }

  /** True from the proof until the member has caught up with a leader of the lost term or a later one. */
  get isOldCopy(): boolean {
    return this.#lostTerm > this.#caughtUpTerm;
  }

  /** Call on each tick and after each response of the storage. `record` is null unless a valid record is known. */
  update(record: WitnessRecord | null): void {
    const { id, lead, term, lastEntryId, voters } = this.#raft;
    if (lead !== NO_NODE && lastEntryId.term === term) this.#caughtUpTerm = term;
    assert(this.#caughtUpTerm <= term, "a member has caught up only with terms that it has reached");
    if (record !== null) this.#checkFirstRecord(record);
    // The voters include the witness. They are counted each time, because replaying the WAL may still remove some.
    if (voters.length <= 3) {
      this.#lostTerm ||= this.#missingEntryTerm;
      if (record?.leader === id && lacksRecordedEntry(record, lastEntryId))
        this.#lostTerm = Math.max(this.#lostTerm, record.leaderTerm);
    }
  }

  /**
   * True for an old copy, and for a starting member that may turn out to be one. A member that has a leader while it is
   * unchecked has just got a new witness. `isUnchecked` is true until the first read of the record has succeeded or failed.
   */
  isTermSuspect(isUnchecked: boolean): boolean {
    return this.isOldCopy || (isUnchecked && this.#raft.lead === NO_NODE);
  }

  /**
   * True if a peer's message must be dropped. Otherwise an old copy could form a quorum with a member that lacks the same
   * writes.
   */
  mustDrop(message: Message, isUnchecked: boolean): boolean {
    const isResponse = message.type === MessageType.PreVoteResp || message.type === MessageType.VoteResp;
    // With its real disk, the member would not follow the leader of an earlier term either.
    if (this.isOldCopy) return isResponse || isVoteRequest(message) || message.term < this.#lostTerm;
    if (!isUnchecked) return false;
    // Even a rejection could raise the stored term, and so hide an old copy at its next start.
    if (isResponse) return true;
    if (!isVoteRequest(message)) return this.isTermSuspect(isUnchecked);
    // Raft rejects a candidate with a shorter log, and that candidate has to learn of the rejection.
    const { term, index } = this.#raft.lastEntryId;
    return (message.logTerm - term || message.index - index) >= 0;
  }

  #checkFirstRecord(record: WitnessRecord): void {
    const { id } = this.#raft;
    const start = this.#start;
    if (start === null) return;
    assert(this.#lostTerm === 0 && this.#missingEntryTerm === 0, "only the first record proves an old copy");
    this.#start = null;
    // This is 0 for a member that the record does not name, which may merely lag behind.
    const ownTerm = Math.max(record.vote === id ? record.term : 0, record.leader === id ? record.leaderTerm : 0);
    // A member's term is durable before the member asks for a vote in that term.
    if (ownTerm > start.term) this.#lostTerm = ownTerm;
    if (lacksRecordedEntry(record, start.lastEntry)) this.#missingEntryTerm = ownTerm;
  }
}

/**
 * A leader has a durable entry of its term before it engages the witness. If the two are a quorum, no later leader
 * replaces that entry, or the entries up to a recorded index. The member with the recorded vote had them too.
 */
function lacksRecordedEntry({ leaderTerm, lastIndex }: WitnessRecord, lastEntry: EntryId): boolean {
  return lastEntry.term < leaderTerm || (lastEntry.term === leaderTerm && lastEntry.index < (lastIndex ?? 0));
}
