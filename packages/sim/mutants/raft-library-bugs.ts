/**
 * Mutants that inject bugs reported in other Raft libraries in 2026. Those libraries have different designs, so each
 * comment describes the original bug and its equivalent in Quorate.
 */
import { HARD_SECONDS, type KnownBug } from "./mutant.ts";

const CORE = "raft/src/raft.ts";
const LOG = "raft/src/log.ts";

export const RAFT_LIBRARY_BUGS: readonly KnownBug[] = [
  // In the original, a second thread handles heartbeats and raises the term while the main loop still acts as leader.
  // In the mutant, the heartbeat raises the term as usual, but the member appends its own proposals like a leader until
  // the event-loop turn ends.
  {
    id: "hashicorp/raft#695",
    fault:
      "A leader that a heartbeat deposes during an event-loop turn appends that turn's proposals in the new leader's term.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: CORE, find: "  electionsSeen = 0;", put: "  electionsSeen = 0;\n  isDeposedInTurn = false;" },
      {
        file: CORE,
        find: "const isFromLeader = ",
        put: "this.isDeposedInTurn = this.role === Role.Leader && m.type === MessageType.Heartbeat;\n    const isFromLeader = ",
      },
      {
        file: CORE,
        find: "if (this.#disableProposalForwarding) {",
        put: "if (this.isDeposedInTurn && m.from === this.id) return this.#appendOwn(m.entries);\n        if (this.#disableProposalForwarding) {",
      },
      {
        file: "raft/src/raw-node.ts",
        find: "raft.raftLog.acceptUnstable();",
        put: "raft.raftLog.acceptUnstable();\n    raft.isDeposedInTurn = false;",
      },
    ],
  },
  // In the original, the task that waits for the transferee to catch up is never woken if the leader steps down, and so
  // never clears its flag. Transfers that end in any other way are harmless, both in the original and in the mutant.
  {
    id: "hashicorp/raft#696",
    fault:
      "A leader that steps down while the transferee catches up keeps the transfer pending, and accepts no writes when it is reelected.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: CORE,
        find: "  #electionElapsed = 0;\n  #heartbeatElapsed",
        put: "  #isTransferStuck = false;\n  #electionElapsed = 0;\n  #heartbeatElapsed",
      },
      {
        file: CORE,
        find: 'assert(term >= this.term, "the term never decreases");',
        put: `assert(term >= this.term, "the term never decreases");
    const successor = this.tracker.progress(this.leadTransferee);
    if (successor !== undefined && successor.match < this.raftLog.lastIndex()) this.#isTransferStuck = true;`,
      },
      {
        file: CORE,
        find: "if (this.leadTransferee !== NO_NODE) {",
        put: "if (this.leadTransferee !== NO_NODE || this.#isTransferStuck) {",
      },
    ],
  },
  // In the original, the old entries at and after the snapshot's index remain, and the leader's next append is checked
  // against them. A snapshot is restored only over a conflicting log, so the mutant only has to remember that log's
  // last index until the next restart.
  {
    id: "hashicorp/raft#697",
    fault:
      "A follower keeps its conflicting log when it installs a snapshot, and rejects all entries after the snapshot.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: LOG, find: "  #applyingBytes = 0;", put: "  #applyingBytes = 0;\n  #staleUpTo = -1;" },
      {
        file: LOG,
        find: "this.#unstable.restore(snapshot);",
        put: "this.#staleUpTo = Math.max(this.#staleUpTo, this.lastIndex());\n    this.#unstable.restore(snapshot);",
      },
      {
        file: LOG,
        find: "if (!this.matches(previous)) return undefined;",
        put: "if (!this.matches(previous) || previous.index <= this.#staleUpTo) return undefined;",
      },
    ],
  },
  // The members with the longest log stay in an earlier term, and the members in the latest term have a shorter log.
  // Each group rejects the other's pre-votes.
  {
    id: "databendlabs/openraft#1796",
    fault: "A member does not adopt the higher term in a pre-vote rejection, and retries forever.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: CORE,
        find: "(m.type === MessageType.PreVoteResp && !m.reject);",
        put: "m.type === MessageType.PreVoteResp;",
      },
    ],
  },
  // One of five voters is partitioned, and the leader reaches only one follower. That follower rejects vote requests,
  // and the remaining two voters need its vote.
  {
    id: "databendlabs/openraft#2080",
    fault:
      "A leader without a quorum keeps sending heartbeats, and the followers that receive them vote for no other member.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: CORE, find: "if (this.#checkQuorum) this.#checkQuorumActive();", put: "" }],
  },
  // In the original, a configuration takes effect when it is appended; in Quorate, when it is applied. The mutant
  // reproduces the harmful part: the member with the longest log may not campaign, and it denies its vote to the other
  // members, whose logs lack the removal and who need that vote.
  {
    id: "databendlabs/openraft#2091",
    fault: "A member whose own removal is in its log, but not committed, does not campaign.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: CORE,
        find: "if (!this.#isPromotable()) {",
        put: `const isLeaving = this.raftLog
      .entriesFrom(this.raftLog.committed + 1, Number.POSITIVE_INFINITY)
      .filter(({ type }) => type !== EntryType.Normal)
      .flatMap((entry) => asV2(confChangeOf(entry)).changes)
      .some(({ type, nodeId }) => type === ConfChangeType.RemoveNode && nodeId === this.id);
    if (!this.#isPromotable() || isLeaving) {`,
      },
    ],
  },
];
