/** Mutants that inject known bugs into consensus and linearizable reads. */
import { type Edit, HARD_SECONDS, type KnownBug } from "./mutant.ts";

const CORE = "raft/src/raft.ts";
const LOG = "raft/src/log.ts";
const PROGRESS = "raft/src/progress.ts";
const CONSENSUS = "member/src/consensus/consensus.ts";
const WAL_WRITER = "member/src/consensus/wal-writer.ts";
const READ_INDEX_BATCHER = "member/src/consensus/read-index-batcher.ts";
const OPEN_MEMBER = "member/src/startup/open-member.ts";
const MEMBER = "member/src/member.ts";

const NO_PRE_VOTE: Edit = { file: CORE, find: "this.#preVote = config.preVote;", put: "this.#preVote = false;" };
const NO_LEADER_STICKINESS: Edit = { file: CORE, find: "if (!isTransfer && isLeaderAlive) {", put: "if (false) {" };

const ELECTIONS: readonly KnownBug[] = [
  {
    id: "RA-02",
    fault: "A member forgets its vote when it restarts.",
    losesData: true,
    edits: [{ file: CORE, find: "this.vote = state.vote;", put: "" }],
  },
  {
    id: "RA-02b",
    fault: "A vote is sent before it is durable.",
    losesData: true,
    edits: [
      {
        file: CORE,
        find: 'assert(m.term !== 0, "a vote carries the term it is for");',
        put: "if (m.type === MessageType.VoteResp && m.to !== this.id) break;",
      },
    ],
  },
  {
    id: "RA-02c",
    fault: "A vote in an already persisted term is not written before it is sent.",
    losesData: true,
    edits: [{ file: WAL_WRITER, find: " || vote !== this.#hardState.vote;", put: ";" }],
  },
  {
    id: "RA-02d",
    fault: "A member that has joined but has no entries yet forgets its term and vote when it restarts.",
    losesData: true,
    edits: [{ file: OPEN_MEMBER, find: "logStorage.restore(replay, flushedIndex, 0);", put: "" }],
  },
  {
    id: "RA-02e",
    fault: "A candidate requests votes, and counts its own, before its new term is durable.",
    losesData: true,
    edits: [
      { file: CONSENSUS, find: "voteRequests.push(message);", put: "this.#outbox.send(message);" },
      {
        file: CORE,
        find: "own.term = term;",
        put: "own.term = term; if (type === MessageType.Vote) this.tracker.recordVote(id, true);",
      },
    ],
  },
  {
    id: "vote-without-comparing-logs",
    fault: "A member votes for a candidate whose log is less up to date than its own.",
    losesData: true,
    edits: [{ file: CORE, find: " && isComplete;", put: ";" }],
  },
  {
    id: "RA-09",
    fault: "A partitioned member increments its term without a pre-vote, and deposes the leader when it reconnects.",
    losesData: false,
    edits: [NO_PRE_VOTE],
  },
  {
    id: "RA-09b",
    fault: "Members in contact with their leader grant pre-votes and votes to a member that has lost contact.",
    losesData: false,
    edits: [NO_LEADER_STICKINESS],
  },
  {
    id: "RA-10",
    fault: "A pre-vote with a stale term gets no response, so its sender never learns the newer term.",
    losesData: false,
    edits: [
      {
        file: CORE,
        find: "if (m.type === MessageType.PreVote || isFromUnknownNode) {",
        put: "if (isFromUnknownNode) {",
      },
    ],
  },
  {
    id: "RA-11",
    fault:
      "A member that can send but not receive starts one election after another, and the other members adopt each new term.",
    losesData: false,
    edits: [NO_PRE_VOTE, NO_LEADER_STICKINESS],
  },
  {
    id: "RA-12",
    fault: "A leader never checks whether it still has a quorum.",
    losesData: false,
    edits: [{ file: CORE, find: "this.#checkQuorum = config.checkQuorum;", put: "this.#checkQuorum = false;" }],
  },
  {
    id: "RA-22",
    fault: "A leader tells the transferee to campaign before the transferee has caught up.",
    losesData: false,
    edits: [{ file: CORE, find: "if (to.match === this.raftLog.lastIndex()) {", put: "if (true) {" }],
  },
  {
    id: "RA-22b",
    fault: "A leadership transfer that does not complete is never aborted, and the leader accepts no writes.",
    losesData: false,
    edits: [{ file: CORE, find: "if (this.role === Role.Leader) this.leadTransferee = NO_NODE;", put: "" }],
  },
  {
    id: "RA-23",
    fault: "All members use the same election timeout, and no candidate yields to another.",
    losesData: false,
    edits: [
      { file: CORE, find: " + this.#random.below(this.#electionTicks);", put: ";" },
      { file: CORE, find: "this.#giveWay = config.giveWay;", put: "this.#giveWay = false;" },
    ],
  },
  {
    id: "X-09",
    fault: "A leader with an unresponsive disk keeps sending heartbeats, so no other member is elected.",
    losesData: false,
    edits: [{ file: WAL_WRITER, find: "return isStalled;", put: "return false;" }],
  },
];

const REPLICATION: readonly KnownBug[] = [
  {
    id: "RA-01",
    fault: "A leader commits an entry of an earlier term by counting replicas (figure 8 of the Raft paper).",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: LOG, find: " || !this.matches(id)) return false;", put: ") return false;" },
      // Reads still wait for an entry of the leader's term. Otherwise they would expose the bug long before an entry is
      // lost.
      {
        file: CORE,
        find: "if (this.#earlyReads.length > 0) {",
        put: "if (this.#earlyReads.length > 0 && this.raftLog.term(index) === this.term) {",
      },
    ],
  },
  {
    id: "RA-03",
    fault: "A follower acknowledges entries before they are durable.",
    losesData: true,
    edits: [
      {
        file: CORE,
        find: "case MessageType.AppResp:\n        m.term = this.term;",
        put: "case MessageType.AppResp:\n        m.term = this.term;\n        if (m.to !== this.id) break;",
      },
    ],
  },
  {
    id: "RA-03b",
    fault:
      "The completion of a write from an earlier term is credited to the entries that a newer leader wrote at the same indexes.",
    losesData: true,
    edits: [
      {
        file: CORE,
        find: "      if (m.index !== 0) {\n",
        put: "      if (m.index !== 0) {\n        this.raftLog.stableTo({ term: m.logTerm, index: m.index });\n",
      },
      { file: LOG, find: "if (held !== id.term) {", put: "if (false) {" },
    ],
  },
  {
    id: "joined-writes",
    fault: "Two WAL writes are merged without dropping the entries that the second overwrites.",
    losesData: false,
    edits: [
      {
        file: WAL_WRITER,
        find: "while (joined.length > 0 && joined[joined.length - 1]!.index >= entries[0]!.index) joined.pop();",
        put: "",
      },
    ],
  },
  {
    id: "mark-with-old-hard-state",
    fault:
      "A snapshot marker that is queued after a later WAL write records the term, vote and commit index from before that write.",
    losesData: true,
    found: "242",
    edits: [{ file: WAL_WRITER, find: "if (waiting !== null && hardState !== null) {", put: "if (false) {" }],
  },
  {
    id: "RA-13",
    fault:
      "The term of an index outside the Raft log reads as 0, so an empty append after a compacted entry appears to match.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: LOG, find: "index > this.lastIndex()) return undefined;", put: "index > this.lastIndex()) return 0;" },
    ],
  },
  {
    id: "RA-14",
    outside:
      "The transport checks sender and receiver at its sockets, and the simulated network never misdelivers. server/src/peers/transport.test.ts covers it.",
  },
  {
    id: "RA-15",
    fault: "A delayed rejection makes a probing leader resend from before the follower's match index.",
    losesData: false,
    edits: [{ file: PROGRESS, find: "hint + 1), this.match + 1) as Index;", put: "hint + 1), 1) as Index;" }],
  },
  {
    id: "RA-17",
    fault: "A follower's count of in-flight bytes survives a reset, until nothing more is sent to the follower.",
    losesData: false,
    edits: [{ file: PROGRESS, find: "    this.#bytes = 0;\n", put: "" }],
  },
  {
    id: "RA-24",
    outside:
      "Raft tolerates reordered appends, and no oracle measures their cost. member/src/consensus/append-order.test.ts covers it.",
  },
  {
    id: "RA-20",
    outside:
      "Only a faulty peer sends a malformed message, and all simulated peers are correct. raft/src/raw-node.test.ts, raft/src/codec.test.ts and member/src/proposals/forwarded-proposals.test.ts cover it.",
  },
  {
    id: "no-flush-after-long-flush",
    fault: "Changes applied during a long flush are not flushed until the next entry arrives.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: "member/src/state-machine/write-behind.ts",
        find: "else if (backend.appliedIndex > backend.flushedIndex || backend.unflushedCount > 0) this.#flushLater();",
        put: "",
      },
    ],
  },
  {
    id: "stop-during-installation",
    fault: "A graceful shutdown closes the state that a snapshot is replacing.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: MEMBER,
        find: "    this.walWriter.whenIdle(() => {",
        put: "    if (!this.#isHalted) return this.state.close(done);\n    this.walWriter.whenIdle(() => {",
      },
    ],
  },
];

const PROPOSALS: readonly KnownBug[] = [
  {
    id: "RA-16",
    fault: "The count of uncommitted bytes only grows, until every proposal is rejected.",
    losesData: false,
    edits: [
      {
        file: CORE,
        find: "this.#uncommittedBytes = Math.max(0, this.#uncommittedBytes - payloadSizeBytes(entries));",
        put: "",
      },
      { file: CORE, find: "    this.#uncommittedBytes = 0;\n", put: "" },
    ],
  },
  {
    id: "RA-18",
    fault: "A leader accepts an unlimited amount of entries that it cannot commit.",
    losesData: false,
    edits: [{ file: CORE, find: "this.#uncommittedBytes + bytes > this.#maxUncommittedBytes", put: "false" }],
  },
  {
    id: "RA-19",
    fault: "A proposal that is lost on its way to the leader never times out, and its client waits forever.",
    losesData: false,
    edits: [{ file: "member/src/periodic-tasks.ts", find: "member.proposals.expire(nowMs);", put: ";" }],
  },
  {
    id: "RA-21",
    fault: "A forwarded proposal carries no term, so a later leader accepts it after it has been proposed again.",
    losesData: true,
    edits: [{ file: CORE, find: "copy.term = this.term;", put: "" }],
  },
  {
    id: "MB-01",
    fault: "A new leader accepts a membership change before it has applied those of earlier leaders.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: CORE, find: "this.#pendingConfIndex = this.raftLog.lastIndex();", put: "" }],
  },
  {
    id: "MB-02",
    fault: "A leader accepts a second membership change before it has applied the first.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: CORE, find: "this.#pendingConfIndex = index;", put: "" }],
  },
];

const READS: readonly KnownBug[] = [
  {
    id: "RA-04",
    fault: "A new leader serves reads before it has committed an entry of its own term.",
    losesData: false,
    edits: [
      { file: CORE, find: "if (this.raftLog.term(this.raftLog.committed) !== this.term) {", put: "if (false) {" },
    ],
  },
  {
    id: "RA-05",
    fault: "A delayed response to an old heartbeat confirms a read that arrived after that heartbeat.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: "raft/src/read-only.ts",
        find: "if (number > (this.#acked.get(from) ?? 0)) this.#acked.set(from, number);",
        put: "this.#acked.set(from, this.#newest());",
      },
    ],
  },
  {
    id: "RA-05b",
    fault: "A member uses one ID for all ReadIndex rounds, so a delayed response to one round confirms the next.",
    losesData: false,
    edits: [
      {
        file: READ_INDEX_BATCHER,
        find: "  #round: Round | null = null;",
        put: "  #round: Round | null = null;\n  #id;",
      },
      { file: READ_INDEX_BATCHER, find: "ids.next()", put: "(this.#id ??= ids.next())" },
    ],
  },
  {
    id: "RA-06",
    fault: "Reads survive a leader change, and are later confirmed with the previous leader's read index.",
    losesData: false,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: CORE, find: "this.#reads.reset();\n    this.#earlyReads = [];", put: "" },
      { file: CONSENSUS, find: 'this.#reads.failRound("LeaderChanged");', put: "" },
    ],
  },
  {
    id: "RA-07",
    fault: "A ReadIndex round without a response is neither retried nor failed, and blocks all later reads.",
    losesData: false,
    edits: [
      {
        file: READ_INDEX_BATCHER,
        find: "if (nowMs - round.startedMs >= requestTimeoutMs) {",
        put: "if (round.index === null) return;\n    if (nowMs - round.startedMs >= requestTimeoutMs) {",
      },
    ],
  },
  {
    id: "RA-08",
    fault: "A leader trusts its clock, and serves reads without confirmation by a quorum.",
    losesData: false,
    edits: [{ file: OPEN_MEMBER, find: 'readOnly: "safe",', put: 'readOnly: "lease",' }],
  },
];

const EARLIER_TERMS: readonly KnownBug[] = [
  {
    id: "stranger-not-told-term",
    fault: "A lagging member ignores an unknown candidate, whose term then stays below the member's forever.",
    losesData: false,
    found: "2733",
    edits: [
      {
        file: "raft/src/raft.ts",
        find: "m.type === MessageType.PreVote || isFromUnknownNode",
        put: "m.type === MessageType.PreVote",
      },
    ],
  },
  {
    id: "snapshot-for-stale-answer",
    fault: "A leader mistakes a response from its earlier term for an empty log, and sends only a snapshot.",
    losesData: false,
    found: "3947",
    edits: [{ file: "raft/src/replication.ts", find: "if (index === 0) return false;", put: "" }],
  },
];

export const RAFT: readonly KnownBug[] = [...ELECTIONS, ...REPLICATION, ...PROPOSALS, ...READS, ...EARLIER_TERMS];
