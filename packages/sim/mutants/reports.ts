/**
 * Puts in faults that were reported of other Raft libraries in 2026. Those libraries are built differently, so each comment says what
 * happened there and what stands for it here.
 */
import { HARD_SECONDS, type KnownFault } from "./mutant.ts";

const CORE = "raft/src/raft.ts";
const LOG = "raft/src/log.ts";

export const REPORTS: readonly KnownFault[] = [
  // There a second thread handles heartbeats, and raises the term while the loop still works as the leader. Here the term rises with
  // the heartbeat as ever, but the member appends its own proposals as a leader would until that turn has ended.
  {
    id: "hashicorp/raft#695",
    fault:
      "A leader that a heartbeat deposes in the middle of a turn writes that turn's proposals under the new leader's term.",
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
  // There the task that waits for the successor to catch up is never woken if the leader steps down, and so never clears its flag.
  // Transfers that end in any other way do no harm, there and here.
  {
    id: "hashicorp/raft#696",
    fault:
      "A leader that steps down while its successor catches up keeps the transfer, and takes no writes when it leads again.",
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
  // There the old entries at and behind the snapshot's index stay, and the leader's next message is compared with them. A snapshot is
  // restored only over a log that conflicts with it, so here it is enough to remember how far that log reached, until the next start.
  {
    id: "hashicorp/raft#697",
    fault: "A follower keeps its conflicting log under a snapshot, and refuses all entries that follow the snapshot.",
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
  // The members with the longest log stay in an earlier term, and those in the latest term have a shorter log. Each side refuses the other.
  {
    id: "databendlabs/openraft#1796",
    fault: "A member does not take the higher term from the refusal of its pre-vote, and asks in vain for ever.",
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
  // One of five voters is cut off, and the leader reaches only one other. That one stays loyal, and the remaining two need its vote.
  {
    id: "databendlabs/openraft#2080",
    fault:
      "A leader without a quorum goes on sending heartbeats, and the followers that hear them refuse to vote for another.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: CORE, find: "if (this.#checkQuorum) this.#checkQuorumActive();", put: "" }],
  },
  // There a configuration is in force once it is in the log, here once it is applied. The patch takes over the part that does the harm:
  // the member with the longest log may not stand, and the others, whose logs lack the removal, need its vote and do not get it.
  {
    id: "databendlabs/openraft#2091",
    fault: "A member whose own removal is in its log, but not committed, does not stand for election.",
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
      { file: CORE, find: "  type ConfChangeV2,\n", put: "  ConfChangeType,\n  type ConfChangeV2,\n" },
    ],
  },
];
