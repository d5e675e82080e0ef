/**
 * Validates that a Raft message is internally consistent before the node processes it. Correct peers send only valid
 * messages, but a malformed one could corrupt this node's log, or violate an invariant and crash the process.
 */
import { confChangeOf } from "./codec.ts";
import { MalformedMessage } from "./errors.ts";
import { type Message, MessageType, type Snapshot } from "./message.ts";
import { type ConfState, EntryType } from "./types.ts";

/** Throws MalformedMessage if the message's parts contradict each other. */
export function checkMessage(m: Message): void {
  switch (m.type) {
    case MessageType.App: {
      if (m.term === 0) throw new MalformedMessage("a message that belongs to a term has none");
      let term: number = m.logTerm;
      for (let i = 0; i < m.entries.length; i++) {
        const entry = m.entries[i]!;
        if (entry.index !== m.index + 1 + i) throw new MalformedMessage("the entries of a MsgApp are not contiguous");
        if (entry.term < term) throw new MalformedMessage("the terms of a MsgApp decrease");
        term = entry.term;
      }
      if (term > m.term) throw new MalformedMessage("a MsgApp has entries of a later term than its own");
      return;
    }
    case MessageType.Prop:
      if (m.entries.length === 0) throw new MalformedMessage("a MsgProp has no entries");
      for (let i = 0; i < m.entries.length; i++) {
        if (m.entries[i]!.type !== EntryType.Normal) confChangeOf(m.entries[i]!);
      }
      return;
    case MessageType.ReadIndex:
      if (m.entries.length !== 1) throw new MalformedMessage("a MsgReadIndex has not exactly one entry");
      return;
    case MessageType.AppResp:
    case MessageType.Vote:
    case MessageType.VoteResp:
    case MessageType.Heartbeat:
    case MessageType.HeartbeatResp:
    case MessageType.TimeoutNow:
    case MessageType.ReadIndexResp:
    case MessageType.PreVote:
    case MessageType.PreVoteResp:
      // Reject a message whose type requires a term but whose term is 0. It would bypass the check that ignores
      // messages from earlier terms.
      if (m.term === 0) throw new MalformedMessage("a message that belongs to a term has none");
      return;
    case MessageType.Snap:
      if (m.term === 0) throw new MalformedMessage("a message that belongs to a term has none");
      if (m.snapshot !== null && m.snapshot.metadata.index !== 0) checkSnapshot(m.snapshot, m.term);
      return;
  }
}

function checkSnapshot({ metadata }: Snapshot, term: number): void {
  if (metadata.term === 0 || metadata.term > term) {
    throw new MalformedMessage("a snapshot ends in no term, or in a later one than its message");
  }
  // Validate the snapshot's configuration up front: by the time the configuration is installed, the snapshot has
  // already replaced the Raft log.
  if (!isConfiguration(metadata.confState)) throw new MalformedMessage("a snapshot's configuration contradicts itself");
}

/**
 * True if a sequence of legal changes can produce this membership configuration, that is, if it satisfies the
 * invariants in tracker.ts. An empty configuration is legal, because a node has one until it joins a group.
 */
function isConfiguration({ voters, learners, votersOutgoing, learnersNext, autoLeave }: ConfState): boolean {
  const all = [...voters, ...learners, ...votersOutgoing, ...learnersNext];
  if (voters.length === 0) return all.length === 0 && !autoLeave;
  if (all.includes(0n)) return false;
  for (const each of [voters, learners, votersOutgoing, learnersNext])
    if (new Set(each).size < each.length) return false;
  if (votersOutgoing.length === 0 && (learnersNext.length > 0 || autoLeave)) return false;
  return (
    learners.every((id) => !voters.includes(id) && !votersOutgoing.includes(id)) &&
    learnersNext.every((id) => votersOutgoing.includes(id) && !voters.includes(id))
  );
}
