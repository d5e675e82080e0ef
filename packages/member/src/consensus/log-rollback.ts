/** Protects a follower whose disk was restored from an old copy from committing entries that the leader never sent. */

import { LogRollbackDetected, type MemoryLogStorage, type Message, type RawNode } from "@quorate/raft";

/**
 * Detects that this member has lost Raft log entries that it had acknowledged, as when its disk is restored from an old
 * copy. Raft trusts a heartbeat's commit index, because the leader never sends an index beyond what the member has
 * acknowledged. But the restored disk may hold different entries up to that index. Throws LogRollbackDetected if this
 * member does not even know the leader's term.
 */
export function checkLogRollback(raft: RawNode, storage: MemoryLogStorage, heartbeat: Message): void {
  const { term, commit } = heartbeat;
  if (commit <= raft.committed || commit > raft.lastIndex) return;
  if (term > raft.term) throw new LogRollbackDetected();
  // If the entry at the heartbeat's commit index is from an earlier term, ignore that commit index. The leader's next
  // append commits the entry, after Raft has checked that the logs match.
  if (storage.term(commit) !== term) heartbeat.commit = raft.committed;
}
