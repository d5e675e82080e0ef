/** Protects a follower whose disk was restored from an old copy from committing entries that the leader never sent. */

import { LogRollbackDetected, type MemoryLogStorage, type Message, type RawNode } from "@quorate/raft";

/**
 * Detects a rolled-back log. A heartbeat's commit index never exceeds what this member has acknowledged to that
 * leader, so Raft accepts it unchecked. But a disk restored from an old copy may hold different entries up to that
 * index. Throws LogRollbackDetected if this member does not even know the leader's term.
 */
export function checkLogRollback(raft: RawNode, storage: MemoryLogStorage, heartbeat: Message): void {
  const { term, commit } = heartbeat;
  if (commit <= raft.committed || commit > raft.lastIndex) return;
  if (term > raft.term) throw new LogRollbackDetected();
  // Leave entries of earlier terms to be committed by the next append, which Raft checks against the log.
  if (storage.term(commit) !== term) heartbeat.commit = raft.committed;
}
