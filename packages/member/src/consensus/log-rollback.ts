/**
 * Keeps a follower from committing entries that the leader never sent. That could happen after the follower's disk was
 * restored from an old copy.
 */

import { LogRollbackDetected, type MemoryLogStorage, type Message, type RawNode } from "@quorate/raft";

/**
 * Checks a heartbeat for signs that this member has lost Raft log entries that it had acknowledged, as when its disk is
 * restored from an old copy. Raft trusts a heartbeat's commit index, because the leader never sends an index beyond
 * what the member has acknowledged. But the restored disk might hold different entries up to that index.
 *
 * Throws LogRollbackDetected if the heartbeat would commit entries in this member's log although the heartbeat's term
 * is newer than this member's term.
 */
export function checkLogRollback(raft: RawNode, storage: MemoryLogStorage, heartbeat: Message): void {
  const { term, commit } = heartbeat;
  if (commit <= raft.committed || commit > raft.lastIndex) return;
  if (term > raft.term) throw new LogRollbackDetected();
  // If the entry at the heartbeat's commit index is from an earlier term, ignore that commit index. The leader's next
  // append commits the entry, after Raft has checked that the logs match.
  if (storage.term(commit) !== term) heartbeat.commit = raft.committed;
}
