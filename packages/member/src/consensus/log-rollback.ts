/**
 * Keeps a follower from committing entries that the leader never sent. That could happen after the follower's disk was
 * restored from an old copy.
 */

import { LogRollbackDetected, type MemoryLogStorage, type Message, MessageType, type RawNode } from "@quorate/raft";

/**
 * Checks the leader's messages for signs that this member has lost Raft log entries that it had acknowledged. Raft
 * trusts a heartbeat's commit index, because the leader never sends an index beyond what the member has acknowledged.
 * But a disk that was restored from an old copy might hold different entries up to that index.
 */
export class RollbackCheck {
  readonly #raft: RawNode;
  readonly #storage: MemoryLogStorage;
  /** The last commit index that was ignored. This member has acknowledged that index to the leader of `term`. */
  #ignored: { readonly term: number; readonly commit: number } | null = null;

  constructor(raft: RawNode, storage: MemoryLogStorage) {
    this.#raft = raft;
    this.#storage = storage;
  }

  /**
   * Call for each message before it is passed to Raft. May lower a heartbeat's commit index.
   * @throws LogRollbackDetected
   */
  check(message: Message): void {
    if (message.type === MessageType.Heartbeat) this.#checkHeartbeat(message);
    else if (message.type === MessageType.App) this.#checkAppend(message);
  }

  #checkHeartbeat(heartbeat: Message): void {
    const raft = this.#raft;
    const { term, commit } = heartbeat;
    if (commit <= raft.committed || commit > raft.lastIndex) return;
    // A member stores a leader's term before it acknowledges any entry to that leader.
    if (term > raft.term) throw new LogRollbackDetected();
    if (this.#storage.term(commit) === term) return;

    // The entry at the heartbeat's commit index is from an earlier term, so ignore that commit index. The leader's next
    // append commits the entry, after Raft has checked that the logs match.
    heartbeat.commit = raft.committed;
    if (term === raft.term) this.#ignored = { term, commit };
  }

  /** A leader never resends acknowledged entries, so if one differs, Raft would reject all of that leader's appends. */
  #checkAppend({ term, index, logTerm }: Message): void {
    const raft = this.#raft;
    if (term !== raft.term || index <= raft.committed) return;

    const wasAcknowledged = this.#ignored?.term === term && index <= this.#ignored.commit;
    if (wasAcknowledged && this.#storage.term(index) !== logTerm) throw new LogRollbackDetected();
  }
}
