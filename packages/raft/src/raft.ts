/**
 * The Raft state machine: one node's term, role and log, changed only by `tick` and `step`. Its messages and log lines
 * match etcd-io/raft v3.7. RawNode is the only caller and collects the output.
 *
 *                    timeout                    wins the pre-vote
 *     FOLLOWER ───────────────▶ PRE-CANDIDATE ───────────────▶ CANDIDATE ───────▶ LEADER
 *        ▲    (without pre-vote straight to CANDIDATE)             │    quorum of    │
 *        └─────────────────────────────────────────────────────────┴──── votes ──────┘
 *                 a message of a higher term, a leader of this term, no active quorum, an election lost
 *
 * There are two output queues. `messages` may be sent immediately. `messagesAfterAppend` may be sent only after all
 * currently unstable state is durable. It holds votes and acknowledgements, including those that a node sends to
 * itself. If a vote or acknowledgement were counted and then lost in a crash, a term could have two leaders or a
 * committed entry could be lost.
 *
 * Invariants: the term never decreases; a node votes once per term; at most one leader per term; a leader never
 * replaces entries in its own log; only entries of the leader's term are committed by counting replicas.
 *
 * Departures from etcd-io/raft v3.7, none of which changes the format of a message:
 * - a sole voter also postpones reads until an entry of its term is committed;
 * - postponed reads are dropped when the role or term changes;
 * - an outdated vote request from a node outside the configuration is rejected instead of ignored;
 * - a configuration change that was dropped does not count as pending;
 * - a configuration change is not applied over a snapshot that is waiting to be persisted;
 * - a malformed message (check-message.ts), or an acknowledgement beyond the log, throws an error and changes nothing;
 * - by an option in config.ts: pre-candidates break ties (`giveWay`), a forwarded proposal is valid in one term only
 *   (`forwardInTerm`), a repeated probe is small (`maxSizePerRepeatedProbeBytes`), and an observer accepts snapshots
 *   that do not list it (`isObserver`);
 * - when the caller asks: a vote ignores the length of the log (`trusted`), and a leader drops its own removal
 *   (`removalBlockedTerm`).
 *
 * A witness is an ordinary voter here; witness/proxy.ts responds on its behalf.
 */
import { assert, type Log, NO_BYTES, type Random } from "@quorate/platform";
import { checkMessage } from "./check-message.ts";
import { confChangeOf } from "./codec.ts";
import { Changer, type Configuration, restoreConfiguration } from "./conf-changer.ts";
import { checkRaftConfig, type RaftConfig } from "./config.ts";
import { type DropReason, FollowerAhead } from "./errors.ts";
import { entriesSizeBytes, payloadSizeBytes, RaftLog } from "./log.ts";
import { describeConfChange, hex } from "./log-format.ts";
import { Message, MessageType, messageTypeName, type Snapshot } from "./message.ts";
import type { Progress } from "./progress.ts";
import { type ReadOnlyOption, ReadOnlyQueue } from "./read-only.ts";
import { Replication } from "./replication.ts";
import type { VoteResult } from "./tracker.ts";
import { Tracker } from "./tracker.ts";
import {
  asV2,
  type ConfChange,
  ConfChangeType,
  type ConfChangeV2,
  type ConfState,
  Entry,
  EntryType,
  type HardState,
  type Index,
  NO_NODE,
  type NodeId,
  type Term,
} from "./types.ts";

/** The Raft roles, with the same numbers as etcd's raft.StateType. */
export const Role = { Follower: 0, Candidate: 1, Leader: 2, PreCandidate: 3 } as const;
export type Role = (typeof Role)[keyof typeof Role];

const ROLE_NAMES = {
  [Role.Follower]: "StateFollower",
  [Role.Candidate]: "StateCandidate",
  [Role.Leader]: "StateLeader",
  [Role.PreCandidate]: "StatePreCandidate",
} as const;

export function roleName(role: Role): string {
  return ROLE_NAMES[role];
}

/** The result of a ReadIndex request: the read may be served once all entries up to `index` are applied. */
export interface ReadState {
  readonly index: Index;
  readonly requestContext: Uint8Array;
}

type Campaign = "pre-election" | "election" | "transfer";

/**
 * The context of the vote requests in a leadership transfer. Nodes grant such a request even if they have a live
 * leader, because that leader requested the election.
 */
const CAMPAIGN_TRANSFER = "CampaignTransfer";
const CAMPAIGN_TRANSFER_BYTES: Uint8Array = new TextEncoder().encode(CAMPAIGN_TRANSFER);

export class Raft {
  readonly id: NodeId;
  term: Term = 0 as Term;
  vote: NodeId = NO_NODE;
  lead: NodeId = NO_NODE;
  role: Role = Role.Follower;
  leadTransferee: NodeId = NO_NODE;
  readonly raftLog: RaftLog;
  readonly tracker: Tracker;
  /** Outgoing messages that may be sent immediately. */
  messages: Message[] = [];
  /**
   * Messages that must wait until all currently unstable state is durable. They are then sent, or passed to `step` if
   * they are addressed to this node.
   */
  messagesAfterAppend: Message[] = [];
  readStates: ReadState[] = [];
  /**
   * Counts signs of a possible leader change. Incremented when this node enters a term, or grants a vote or pre-vote.
   */
  electionsSeen = 0;
  /**
   * A candidate that gets this node's vote even if the candidate's log is shorter, or 0 for none. Used when this node's
   * removal leaves that candidate as the only voter; see {@link RawNode.trustLogOf}.
   */
  trusted: NodeId = NO_NODE;
  /** The term in which this leader drops its own removal, or 0 for none; see {@link RawNode.blockOwnRemoval}. */
  removalBlockedTerm: Term = 0 as Term;

  readonly #electionTicks: number;
  readonly #heartbeatTicks: number;
  readonly #maxApplyingBytes: number;
  readonly #maxUncommittedBytes: number;
  readonly #checkQuorum: boolean;
  readonly #preVote: boolean;
  readonly #giveWay: boolean;
  readonly #readOnlyOption: ReadOnlyOption;
  readonly #disableProposalForwarding: boolean;
  readonly #forwardInTerm: boolean;
  readonly #isObserver: boolean;
  readonly #disableConfChangeValidation: boolean;
  readonly #stepDownOnRemoval: boolean;
  readonly #random: Random;
  readonly #log: Log;

  #electionElapsed = 0;
  #heartbeatElapsed = 0;
  #randomizedElectionTicks = 0;
  /** A leader accepts no configuration change before it has applied everything up to this index. */
  #pendingConfIndex: Index = 0 as Index;
  /** Data bytes that this leader appended and has not applied yet; bounded by maxUncommittedSizeBytes. */
  #uncommittedBytes = 0;
  readonly #replication: Replication;
  readonly #reads: ReadOnlyQueue = new ReadOnlyQueue();
  /** MsgReadIndex requests that wait until the first entry of this leader's term is committed. */
  #earlyReads: Message[] = [];

  constructor(config: RaftConfig) {
    checkRaftConfig(config);
    this.id = config.id;
    this.#electionTicks = config.electionTicks;
    this.#heartbeatTicks = config.heartbeatTicks;
    this.#maxApplyingBytes =
      config.maxCommittedSizePerReadyBytes === 0 ? config.maxSizePerMessageBytes : config.maxCommittedSizePerReadyBytes;
    this.#maxUncommittedBytes =
      config.maxUncommittedSizeBytes === 0 ? Number.POSITIVE_INFINITY : config.maxUncommittedSizeBytes;
    this.#checkQuorum = config.checkQuorum;
    this.#preVote = config.preVote;
    this.#giveWay = config.giveWay;
    this.#readOnlyOption = config.readOnly;
    this.#disableProposalForwarding = config.disableProposalForwarding;
    this.#forwardInTerm = config.forwardInTerm;
    this.#isObserver = config.isObserver ?? false;
    this.#disableConfChangeValidation = config.disableConfChangeValidation;
    this.#stepDownOnRemoval = config.stepDownOnRemoval;
    this.#random = config.random;
    this.#log = config.log;
    this.raftLog = new RaftLog(config.storage, config.log, this.#maxApplyingBytes);
    this.tracker = new Tracker(config.maxInflightMessages, config.maxInflightBytes);
    this.#replication = new Replication({
      id: this.id,
      raftLog: this.raftLog,
      tracker: this.tracker,
      maxSizePerMessageBytes: config.maxSizePerMessageBytes,
      maxSizePerRepeatedProbeBytes: config.maxSizePerRepeatedProbeBytes ?? config.maxSizePerMessageBytes,
      log: config.log,
      send: (message) => this.#send(message),
    });

    const { hardState, confState } = config.storage.initialState();
    this.#switchTo(this.#restored(confState));
    this.#load(hardState);
    if (config.applied > 0) this.raftLog.appliedTo(config.applied, 0);
    this.#becomeFollower(this.term, NO_NODE);

    const peers = this.tracker.voterIds().map(hex).join(",");
    const last = this.raftLog.lastEntryId();
    this.#log.info(
      `newRaft ${hex(this.id)} [peers: [${peers}], term: ${this.term}, commit: ${this.raftLog.committed}, ` +
        `applied: ${this.raftLog.applied}, lastindex: ${last.index}, lastterm: ${last.term}]`,
    );
  }

  /** The data bytes that were proposed to this leader and are not yet applied. Limited by `maxUncommittedSizeBytes`. */
  get uncommittedSizeBytes(): number {
    return this.#uncommittedBytes;
  }

  hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.raftLog.committed };
  }

  tick(): void {
    if (this.role === Role.Leader) this.#tickLeader();
    else this.#tickOther();
  }

  #tickOther(): void {
    this.#electionElapsed++;
    if (this.#isPromotable() && this.#electionElapsed >= this.#randomizedElectionTicks) {
      this.#electionElapsed = 0;
      this.#hup(this.#preVote ? "pre-election" : "election");
    }
  }

  #tickLeader(): void {
    this.#heartbeatElapsed++;
    this.#electionElapsed++;
    if (this.#electionElapsed >= this.#electionTicks) {
      this.#electionElapsed = 0;
      if (this.#checkQuorum) this.#checkQuorumActive();
      // Abort a leadership transfer that did not complete within an election timeout, and accept proposals again.
      if (this.role === Role.Leader) this.leadTransferee = NO_NODE;
    }
    if (this.role !== Role.Leader) return;
    if (this.#heartbeatElapsed >= this.#heartbeatTicks) {
      this.#heartbeatElapsed = 0;
      this.#replication.sendHeartbeats(this.#reads.heartbeatContext());
    }
  }

  /** For scripted tests: replaces the randomly drawn election timeout until the next change of role draws a new one. */
  setRandomizedElectionTicks(ticks: number): void {
    this.#randomizedElectionTicks = ticks;
  }

  #becomeFollower(term: Term, lead: NodeId): void {
    this.#reset(term);
    this.lead = lead;
    this.role = Role.Follower;
    this.#log.info(`${hex(this.id)} became follower at term ${this.term}`);
  }

  /**
   * Switches to the pre-candidate role. The term, vote and timers are unchanged, so a lost pre-vote has no effect on
   * the group.
   */
  #becomePreCandidate(): void {
    assert(this.role !== Role.Leader, "a leader does not become pre-candidate");
    this.tracker.clearVotes();
    this.lead = NO_NODE;
    this.role = Role.PreCandidate;
    this.#log.info(`${hex(this.id)} became pre-candidate at term ${this.term}`);
  }

  #becomeCandidate(): void {
    assert(this.role !== Role.Leader, "a leader does not become candidate");
    this.#reset((this.term + 1) as Term);
    this.vote = this.id;
    this.role = Role.Candidate;
    this.#log.info(`${hex(this.id)} became candidate at term ${this.term}`);
  }

  #becomeLeader(): void {
    assert(this.role === Role.Candidate, "only a candidate becomes leader");
    this.#reset(this.term);
    this.lead = this.id;
    this.role = Role.Leader;
    const own = this.tracker.progress(this.id);
    assert(own !== undefined, "a leader is in its own configuration when elected");
    own.becomeReplicate();
    // The leader counts as active in its own quorum check. The check clears `recentActive` only for the other members.
    own.recentActive = true;
    // The unapplied tail of the log may hold a configuration change. Rather than search for one, the leader accepts no
    // new change until it has applied the whole tail.
    this.#pendingConfIndex = this.raftLog.lastIndex();
    // Append an empty entry, because entries of earlier terms are committed only by committing an entry of the current
    // term.
    const dropped = this.#appendOwn([new Entry(EntryType.Normal, 0 as Term, 0 as Index, NO_BYTES)]);
    assert(dropped === null, "an empty entry is never too much");
    this.#log.info(`${hex(this.id)} became leader at term ${this.term}`);
  }

  /** Clears the state of the previous role. Every role change calls this, except the change to pre-candidate. */
  #reset(term: Term): void {
    assert(term >= this.term, "the term never decreases");
    if (this.term !== term) {
      this.term = term;
      this.vote = NO_NODE;
      this.electionsSeen++;
    }
    this.lead = NO_NODE;
    this.#electionElapsed = 0;
    this.#heartbeatElapsed = 0;
    this.#randomizedElectionTicks = this.#electionTicks + this.#random.below(this.#electionTicks);
    this.leadTransferee = NO_NODE;
    this.tracker.clearVotes();
    const last = this.raftLog.lastIndex();
    for (const member of this.tracker.members) {
      member.reset(member.id === this.id ? last : (0 as Index), (last + 1) as Index);
    }
    this.#pendingConfIndex = 0 as Index;
    this.#uncommittedBytes = 0;
    // Drop pending reads: a read index from an earlier leadership may precede entries that another leader has since
    // committed.
    this.#reads.reset();
    this.#earlyReads = [];
  }

  #load(state: HardState): void {
    if (state.term === 0 && state.vote === NO_NODE && state.commit === 0) return;
    assert(
      state.commit >= this.raftLog.committed && state.commit <= this.raftLog.lastIndex(),
      "the stored commit index lies within the stored log",
    );
    this.raftLog.commitTo(state.commit);
    this.term = state.term;
    this.vote = state.vote;
  }

  /** True if this node may campaign: it is a voter, and no received snapshot is waiting to be persisted. */
  #isPromotable(): boolean {
    const own = this.tracker.progress(this.id);
    return own !== undefined && !own.isLearner && !this.raftLog.hasUnstableSnapshot();
  }

  /** Starts an election, unless this node is already the leader or is not eligible to campaign. */
  campaign(): void {
    this.#hup(this.#preVote ? "pre-election" : "election");
  }

  #hup(kind: Campaign): void {
    if (this.role === Role.Leader) {
      this.#debug("ignoring MsgHup because already leader");
      return;
    }
    if (!this.#isPromotable()) {
      this.#log.warn(`${hex(this.id)} is unpromotable and can not campaign`);
      return;
    }
    // Do not campaign while a committed configuration change is unapplied. The change may remove this node, or add
    // voters whose votes it would need.
    if (this.#hasUnappliedConfChange()) {
      this.#log.warn(
        `${hex(this.id)} cannot campaign at term ${this.term} since there are still pending configuration changes to apply`,
      );
      return;
    }
    this.#log.info(`${hex(this.id)} is starting a new election at term ${this.term}`);
    this.#campaign(kind);
  }

  #hasUnappliedConfChange(): boolean {
    const end = (this.raftLog.committed + 1) as Index;
    // Start no earlier than the log's first index, which can be ahead of `applied`. The caller reports entries as
    // applied only after a whole batch, but may compact the log in the middle of the batch.
    let at = Math.max(this.raftLog.applied + 1, this.raftLog.firstIndex()) as Index;
    // Read in pages, because the unapplied tail may be long.
    while (at < end) {
      const page = this.raftLog.slice(at, end, this.#maxApplyingBytes);
      assert(page !== undefined && page.length > 0, "committed entries that are not applied are not compacted");
      for (let i = 0; i < page.length; i++) {
        if (page[i]!.type !== EntryType.Normal) return true;
      }
      at = (at + page.length) as Index;
    }
    return false;
  }

  #campaign(kind: Campaign): void {
    let type: MessageType;
    let term: Term;
    if (kind === "pre-election") {
      this.#becomePreCandidate();
      type = MessageType.PreVote;
      // The request carries the next term; this node increments its own term only when the real election starts.
      term = (this.term + 1) as Term;
    } else {
      this.#becomeCandidate();
      type = MessageType.Vote;
      term = this.term;
    }
    const last = this.raftLog.lastEntryId();
    for (const id of this.tracker.voterIds()) {
      if (id === this.id) {
        // This node's own vote counts, like any other, only once it is durable.
        const own = new Message(responseTo(type), id, NO_NODE);
        own.term = term;
        this.#send(own);
        continue;
      }
      this.#log.info(
        `${hex(this.id)} [logterm: ${last.term}, index: ${last.index}] sent ${messageTypeName(type)} request to ` +
          `${hex(id)} at term ${this.term}`,
      );
      const request = new Message(type, id, NO_NODE);
      request.term = term;
      request.index = last.index;
      request.logTerm = last.term;
      if (kind === "transfer") request.context = CAMPAIGN_TRANSFER_BYTES;
      this.#send(request);
    }
  }

  /**
   * Handles MsgVote and MsgPreVote in any role. Learners vote too, because a learner may have been promoted without
   * knowing it yet.
   */
  #handleVoteRequest(m: Message): void {
    const canVote =
      // A vote is allowed if this node has already voted for the same candidate,
      this.vote === m.from ||
      // or if this node has not voted in this term and knows of no leader in this term,
      (this.vote === NO_NODE && this.lead === NO_NODE) ||
      // or if the request is a pre-vote for a later term, in which this node has not voted.
      (m.type === MessageType.PreVote && m.term > this.term);
    const isComplete = m.from === this.trusted || this.raftLog.isUpToDate({ term: m.logTerm, index: m.index });
    const granted = canVote && isComplete;
    this.#logVote(m, granted ? "cast" : "rejected", "");
    const response = new Message(responseTo(m.type), m.from, NO_NODE);
    if (granted) {
      this.electionsSeen++;
      // Respond with the request's term, not this node's: a pre-vote is for a future term.
      response.term = m.term;
      if (m.type === MessageType.Vote) {
        this.#electionElapsed = 0;
        this.vote = m.from;
      }
    } else {
      response.term = this.term;
      response.reject = true;
    }
    this.#send(response);
    // Break ties between pre-candidates: withdraw after granting a pre-vote to a node with a smaller ID. That node's
    // log is at least as up to date as this node's, so it can win every vote that this node could.
    const givesWay = this.#giveWay && granted && this.role === Role.PreCandidate && m.from < this.id;
    if (givesWay && m.type === MessageType.PreVote) this.#becomeFollower(this.term, NO_NODE);
  }

  #logVote(m: Message, verdict: "cast" | "rejected" | "ignored", because: string): void {
    const last = this.raftLog.lastEntryId();
    this.#log.info(
      `${hex(this.id)} [logterm: ${last.term}, index: ${last.index}, vote: ${hex(this.vote)}] ${verdict} ` +
        `${messageTypeName(m.type)} ${verdict === "cast" ? "for" : "from"} ${hex(m.from)} ` +
        `[logterm: ${m.logTerm}, index: ${m.index}] at term ${this.term}${because}`,
    );
  }

  #handleVoteResponse(m: Message): void {
    const name = messageTypeName(m.type);
    this.#log.info(
      `${hex(this.id)} received ${name}${m.reject ? " rejection" : ""} from ${hex(m.from)} at term ${this.term}`,
    );
    this.tracker.recordVote(m.from, !m.reject);
    const { granted, rejected, result } = this.tracker.tally();
    this.#log.info(`${hex(this.id)} has received ${granted} ${name} votes and ${rejected} vote rejections`);
    this.#concludeElection(result);
  }

  #concludeElection(result: VoteResult): void {
    switch (result) {
      case "won":
        if (this.role === Role.PreCandidate) {
          this.#campaign("election");
        } else {
          this.#becomeLeader();
          this.#replication.sendToAll();
        }
        return;
      case "lost":
        // Keep the current term: pre-vote responses carry the term of an election that did not happen.
        this.#becomeFollower(this.term, NO_NODE);
        return;
      case "pending":
        return;
    }
  }

  #checkQuorumActive(): void {
    if (!this.tracker.isQuorumActive()) {
      this.#log.warn(`${hex(this.id)} stepped down to follower since quorum is not active`);
      this.#becomeFollower(this.term, NO_NODE);
    }
    for (const member of this.tracker.members) {
      if (member.id !== this.id) member.recentActive = false;
    }
  }

  /**
   * Processes one message from a peer or a local thread. Returns the reason if a proposal was dropped, otherwise null.
   * Throws MalformedMessage, with no state change, for a message that no correct peer sends.
   */
  step(m: Message): DropReason | null {
    checkMessage(m);
    if (m.term > this.term) {
      if (!this.#enterHigherTerm(m)) return null;
    } else if (m.term < this.term && m.term !== 0) {
      this.#handleLowerTerm(m);
      return null;
    }

    switch (m.type) {
      case MessageType.Hup:
        this.campaign();
        return null;
      case MessageType.StorageAppendResp:
        if (m.index !== 0) this.raftLog.stableTo({ term: m.logTerm, index: m.index });
        if (m.snapshot !== null) this.#appliedSnapshot(m.snapshot);
        return null;
      case MessageType.StorageApplyResp:
        this.#applied(m.entries);
        return null;
      case MessageType.Vote:
      case MessageType.PreVote:
        this.#handleVoteRequest(m);
        return null;
      default:
        switch (this.role) {
          case Role.Follower:
            return this.#stepFollower(m);
          case Role.Leader:
            return this.#stepLeader(m);
          case Role.Candidate:
          case Role.PreCandidate:
            return this.#stepCandidate(m);
        }
    }
  }

  /**
   * Handles a message with a higher term: this node adopts that term, unless the message is a pre-vote or a granted
   * pre-vote. Returns false if the message must be ignored.
   */
  #enterHigherTerm(m: Message): boolean {
    if (m.type === MessageType.Vote || m.type === MessageType.PreVote) {
      const isTransfer = isCampaignTransfer(m.context);
      const isLeaderAlive = this.#checkQuorum && this.lead !== NO_NODE && this.#electionElapsed < this.#electionTicks;
      if (!isTransfer && isLeaderAlive) {
        // Ignore the vote request. The candidate may merely be partitioned from the live leader, and must not depose
        // that leader.
        const remaining = this.#electionTicks - this.#electionElapsed;
        this.#logVote(m, "ignored", `: lease is not expired (remaining ticks: ${remaining})`);
        return false;
      }
    }
    // Do not adopt the term of a pre-vote request or of a granted pre-vote, because that election may never start. A
    // rejected pre-vote is different: it carries the sender's real term.
    const isHypothetical = m.type === MessageType.PreVote || (m.type === MessageType.PreVoteResp && !m.reject);
    if (isHypothetical) return true;
    this.#log.info(
      `${hex(this.id)} [term: ${this.term}] received a ${messageTypeName(m.type)} message with higher term from ` +
        `${hex(m.from)} [term: ${m.term}]`,
    );
    const isFromLeader = m.type === MessageType.App || m.type === MessageType.Heartbeat || m.type === MessageType.Snap;
    this.#becomeFollower(m.term, isFromLeader ? m.from : NO_NODE);
    return true;
  }

  #handleLowerTerm(m: Message): void {
    if ((this.#checkQuorum || this.#preVote) && (m.type === MessageType.Heartbeat || m.type === MessageType.App)) {
      // The sender is a leader of an earlier term. Respond, so that it learns this node's higher term and steps down.
      // Otherwise this node would stay isolated: with pre-vote or checkQuorum, the other nodes deny it their votes
      // while that leader is alive. The response has no index, since nothing was appended.
      this.#send(new Message(MessageType.AppResp, m.from, NO_NODE));
      return;
    }
    // Also respond to an outdated vote request from a candidate that is missing from this node's configuration. Such a
    // candidate joined while this node was lagging. It gets no vote requests from this node, so it has no other way to
    // learn this node's term.
    const isFromUnknownNode = m.type === MessageType.Vote && this.tracker.progress(m.from) === undefined;
    if (m.type === MessageType.PreVote || isFromUnknownNode) {
      // The rejection carries this node's term to the candidate. Without it, a group in which only some nodes use
      // pre-vote might never elect a leader.
      this.#logVote(m, "rejected", "");
      const response = new Message(isFromUnknownNode ? MessageType.VoteResp : MessageType.PreVoteResp, m.from, NO_NODE);
      response.term = this.term;
      response.reject = true;
      this.#send(response);
      return;
    }
    if (m.type === MessageType.StorageAppendResp) {
      // This response confirms a disk write from an earlier term. Do not mark its entries as durable, because other
      // entries may since have replaced them at the same indexes. A written snapshot cannot be replaced that way, so
      // its confirmation still counts.
      if (m.index !== 0) {
        this.#log.info(
          `${hex(this.id)} [term: ${this.term}] ignored entry appends from a ${messageTypeName(m.type)} message with ` +
            `lower term [term: ${m.term}]`,
        );
      }
      if (m.snapshot !== null) this.#appliedSnapshot(m.snapshot);
      return;
    }
    this.#log.info(
      `${hex(this.id)} [term: ${this.term}] ignored a ${messageTypeName(m.type)} message with lower term from ` +
        `${hex(m.from)} [term: ${m.term}]`,
    );
  }

  #stepFollower(m: Message): DropReason | null {
    switch (m.type) {
      case MessageType.Prop:
        if (this.lead === NO_NODE) {
          this.#log.info(`${hex(this.id)} no leader at term ${this.term}; dropping proposal`);
          return "no leader is known";
        }
        if (this.#disableProposalForwarding) {
          this.#log.info(
            `${hex(this.id)} not forwarding to leader ${hex(this.lead)} at term ${this.term}; dropping proposal`,
          );
          return "forwarding is disabled";
        }
        // Drop a proposal that is tagged with a term, instead of forwarding it. The sender meant it only for this node
        // as the leader of that term, but this node is a follower.
        if (m.term !== 0) return "meant for another leader";
        this.#forward(m);
        return null;
      case MessageType.App:
        this.#electionElapsed = 0;
        this.lead = m.from;
        this.#handleAppend(m);
        return null;
      case MessageType.Heartbeat:
        this.#electionElapsed = 0;
        this.lead = m.from;
        this.#handleHeartbeat(m);
        return null;
      case MessageType.Snap:
        this.#electionElapsed = 0;
        this.lead = m.from;
        this.#handleSnapshot(m);
        return null;
      case MessageType.TransferLeader:
        if (this.lead === NO_NODE) {
          this.#log.info(`${hex(this.id)} no leader at term ${this.term}; dropping leader transfer msg`);
          return null;
        }
        this.#forward(m);
        return null;
      case MessageType.ForgetLeader:
        if (this.#readOnlyOption === "lease") {
          // Lease-based reads rely on followers denying votes to other nodes. A follower that forgot the leader would
          // grant them.
          this.#log.error("ignoring MsgForgetLeader due to ReadOnlyLeaseBased");
          return null;
        }
        if (this.lead !== NO_NODE) {
          this.#log.info(`${hex(this.id)} forgetting leader ${hex(this.lead)} at term ${this.term}`);
          this.lead = NO_NODE;
        }
        return null;
      case MessageType.TimeoutNow:
        this.#log.info(
          `${hex(this.id)} [term ${this.term}] received MsgTimeoutNow from ${hex(m.from)} and starts an election to get leadership.`,
        );
        // A leadership transfer skips the pre-vote, because the leader itself requested the election.
        this.#hup("transfer");
        return null;
      case MessageType.ReadIndex:
        if (this.lead === NO_NODE) {
          this.#log.info(`${hex(this.id)} no leader at term ${this.term}; dropping index reading msg`);
          return null;
        }
        this.#forward(m);
        return null;
      case MessageType.ReadIndexResp: {
        const request = m.entries[0];
        if (request === undefined || m.entries.length !== 1) {
          this.#log.error(
            `${hex(this.id)} invalid format of MsgReadIndexResp from ${hex(m.from)}, entries count: ${m.entries.length}`,
          );
          return null;
        }
        this.readStates.push({ index: m.index, requestContext: request.data });
        return null;
      }
      default:
        return null;
    }
  }

  /** Forwards a copy of the message to the leader. The original belongs to its creator and must not be modified. */
  #forward(m: Message): void {
    const copy = new Message(m.type, this.lead, m.from);
    copy.entries = m.entries;
    copy.context = m.context;
    if (this.#forwardInTerm && m.type === MessageType.Prop && m.from === this.id && isNormal(m.entries)) {
      copy.term = this.term;
    }
    this.#send(copy);
  }

  #handleAppend(m: Message): void {
    const response = new Message(MessageType.AppResp, m.from, NO_NODE);
    if (m.index < this.raftLog.committed) {
      // All entries up to this node's commit index already match the leader's log, so acknowledge that index.
      response.index = this.raftLog.committed;
      this.#send(response);
      return;
    }
    const last = this.raftLog.maybeAppend({ term: m.logTerm, index: m.index }, m.entries, m.commit);
    if (last !== undefined) {
      response.index = last;
      this.#send(response);
      return;
    }
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(
        `${hex(this.id)} [logterm: ${this.raftLog.term(m.index) ?? 0}, index: ${m.index}] rejected MsgApp ` +
          `[logterm: ${m.logTerm}, index: ${m.index}] from ${hex(m.from)}`,
      );
    }
    // Compute a rejection hint, which lets the leader skip probing this node's entries above the hint. Those entries
    // have later terms than the leader's entry at m.index, so they cannot match the leader's log.
    const highest = Math.min(m.index, this.raftLog.lastIndex()) as Index;
    const hint = this.raftLog.findConflictByTerm(highest, m.logTerm);
    response.index = m.index;
    response.reject = true;
    response.rejectHint = hint.index;
    response.logTerm = hint.term;
    this.#send(response);
  }

  #handleHeartbeat(m: Message): void {
    this.raftLog.commitTo(m.commit);
    const response = new Message(MessageType.HeartbeatResp, m.from, NO_NODE);
    // Echo the context unchanged: leaders of other versions use different formats for it.
    response.context = m.context;
    this.#send(response);
  }

  #handleSnapshot(m: Message): void {
    const response = new Message(MessageType.AppResp, m.from, NO_NODE);
    const snapshot = m.snapshot;
    const index = snapshot === null ? 0 : snapshot.metadata.index;
    const term = snapshot === null ? 0 : snapshot.metadata.term;
    const isRestored = snapshot !== null && this.#restore(snapshot);
    this.#log.info(
      `${hex(this.id)} [commit: ${this.raftLog.committed}] ${isRestored ? "restored" : "ignored"} snapshot ` +
        `[index: ${index}, term: ${term}]`,
    );
    response.index = isRestored ? this.raftLog.lastIndex() : this.raftLog.committed;
    this.#send(response);
  }

  /**
   * Replaces the Raft log and the configuration with those of a snapshot. Returns false if the snapshot would not
   * advance this node.
   */
  #restore(snapshot: Snapshot): boolean {
    const { index, term, confState } = snapshot.metadata;
    if (index <= this.raftLog.committed) return false;
    if (this.role !== Role.Follower) {
      // Cannot happen, since a MsgSnap makes its receiver a follower first; but a leader must never replace its own log.
      this.#log.warn(`${hex(this.id)} attempted to restore snapshot as leader; should never happen`);
      this.#becomeFollower((this.term + 1) as Term, NO_NODE);
      return false;
    }
    // `learnersNext` need not be checked, because all its nodes are also in `votersOutgoing`.
    const isMember =
      confState.voters.includes(this.id) ||
      confState.learners.includes(this.id) ||
      confState.votersOutgoing.includes(this.id);
    if (!isMember && !this.#isObserver) {
      this.#log.warn(
        `${hex(this.id)} attempted to restore snapshot but it is not in the ConfState ` +
          `voters:[${confState.voters.map(hex).join(" ")}]; should never happen`,
      );
      return false;
    }
    if (this.raftLog.matches({ term, index })) {
      const last = this.raftLog.lastEntryId();
      this.#log.info(
        `${hex(this.id)} [commit: ${this.raftLog.committed}, lastindex: ${last.index}, lastterm: ${last.term}] ` +
          `fast-forwarded commit to snapshot [index: ${index}, term: ${term}]`,
      );
      this.raftLog.commitTo(index);
      return false;
    }
    this.raftLog.restore(snapshot);
    this.#switchTo(this.#restored(confState));
    const last = this.raftLog.lastEntryId();
    this.#log.info(
      `${hex(this.id)} [commit: ${this.raftLog.committed}, lastindex: ${last.index}, lastterm: ${last.term}] ` +
        `restored snapshot [index: ${index}, term: ${term}]`,
    );
    return true;
  }

  #stepCandidate(m: Message): DropReason | null {
    switch (m.type) {
      case MessageType.Prop:
        this.#log.info(`${hex(this.id)} no leader at term ${this.term}; dropping proposal`);
        return "no leader is known";
      case MessageType.App:
        this.#becomeFollower(m.term, m.from);
        this.#handleAppend(m);
        return null;
      case MessageType.Heartbeat:
        this.#becomeFollower(m.term, m.from);
        this.#handleHeartbeat(m);
        return null;
      case MessageType.Snap:
        this.#becomeFollower(m.term, m.from);
        this.#handleSnapshot(m);
        return null;
      case MessageType.VoteResp:
        if (this.role === Role.Candidate) this.#handleVoteResponse(m);
        return null;
      case MessageType.PreVoteResp:
        if (this.role === Role.PreCandidate) this.#handleVoteResponse(m);
        return null;
      case MessageType.TimeoutNow:
        if (this.#log.isEnabled("debug")) {
          const role = this.role === Role.Candidate ? "StateCandidate" : "StatePreCandidate";
          this.#log.debug(
            `${hex(this.id)} [term ${this.term} state ${role}] ignored MsgTimeoutNow from ${hex(m.from)}`,
          );
        }
        return null;
      default:
        return null;
    }
  }

  #stepLeader(m: Message): DropReason | null {
    switch (m.type) {
      case MessageType.Beat:
        this.#replication.sendHeartbeats(this.#reads.heartbeatContext());
        return null;
      case MessageType.CheckQuorum:
        this.#checkQuorumActive();
        return null;
      case MessageType.Prop:
        return this.#handleProposal(m.entries);
      case MessageType.ReadIndex:
        this.#handleReadIndex(m);
        return null;
      case MessageType.ForgetLeader:
        return null;
    }

    const from = this.tracker.progress(m.from);
    if (from === undefined) {
      if (this.#log.isEnabled("debug")) this.#log.debug(`${hex(this.id)} no progress available for ${hex(m.from)}`);
      return null;
    }
    switch (m.type) {
      case MessageType.AppResp:
        this.#handleAppendResponse(m, from);
        return null;
      case MessageType.HeartbeatResp:
        this.#handleHeartbeatResponse(m, from);
        return null;
      case MessageType.SnapStatus:
        this.#replication.snapshotReported(from, m.reject);
        return null;
      case MessageType.Unreachable:
        this.#replication.unreachable(from);
        return null;
      case MessageType.TransferLeader:
        this.#handleTransfer(from);
        return null;
      default:
        return null;
    }
  }

  /** Appends proposed entries and replicates them to the followers. Takes ownership of the entries. */
  #handleProposal(proposed: readonly Entry[]): DropReason | null {
    assert(proposed.length > 0, "a proposal has entries");
    // A removed leader keeps leading until the other members learn of the removal, but accepts no proposals.
    if (this.tracker.progress(this.id) === undefined) return "this leader was removed";
    if (this.leadTransferee !== NO_NODE) {
      if (this.#log.isEnabled("debug")) {
        this.#log.debug(
          `${hex(this.id)} [term ${this.term}] transfer leadership to ${hex(this.leadTransferee)} is in progress; dropping proposal`,
        );
      }
      return "leadership is being transferred";
    }
    if (this.removalBlockedTerm === this.term && proposed.some((entry) => this.isOwnRemoval(entry))) {
      return "this leader must stay";
    }
    const pendingConfIndex = this.#pendingConfIndex;
    let entries = proposed;
    for (let i = 0; i < proposed.length; i++) {
      if (proposed[i]!.type === EntryType.Normal) continue;
      if (this.#acceptConfChange(proposed[i]!, (this.raftLog.lastIndex() + 1 + i) as Index)) continue;
      // Replace a rejected change with an empty entry, so that the other entries of the batch keep their indexes.
      const copy = entries.slice();
      copy[i] = new Entry(EntryType.Normal, 0 as Term, 0 as Index, NO_BYTES);
      entries = copy;
    }
    const dropped = this.#appendOwn(entries);
    if (dropped !== null) {
      // Unlike in etcd-io/raft, a dropped configuration change is not pending. It would block changes until the next entry.
      this.#pendingConfIndex = pendingConfIndex;
      return dropped;
    }
    this.#replication.sendToAll();
    return null;
  }

  /** True if this leader would replace a proposed configuration change with an empty entry, because one may be unapplied. */
  get hasPendingConfChange(): boolean {
    return this.#pendingConfIndex > this.raftLog.applied && !this.#disableConfChangeValidation;
  }

  isOwnRemoval(entry: Entry): boolean {
    if (entry.type === EntryType.Normal) return false;
    const { changes } = asV2(confChangeOf(entry));
    return changes.some(({ type, nodeId }) => type === ConfChangeType.RemoveNode && nodeId === this.id);
  }

  /** Whether a configuration change may enter the log at `index`. */
  #acceptConfChange(entry: Entry, index: Index): boolean {
    const change = asV2(confChangeOf(entry));
    const wantsLeave = change.changes.length === 0;
    const isJoint = this.tracker.isJoint();
    let rejection = "";
    if (this.#pendingConfIndex > this.raftLog.applied) {
      rejection = `possible unapplied conf change at index ${this.#pendingConfIndex} (applied to ${this.raftLog.applied})`;
    } else if (isJoint && !wantsLeave) {
      rejection = "must transition out of joint config first";
    } else if (!isJoint && wantsLeave) {
      rejection = "not in joint state; refusing empty conf change";
    }
    if (rejection !== "" && !this.#disableConfChangeValidation) {
      this.#log.info(
        `${hex(this.id)} ignoring conf change ${describeConfChange(change)} at config ` +
          `${this.tracker.describeConfig()}: ${rejection}`,
      );
      return false;
    }
    this.#pendingConfIndex = index;
    return true;
  }

  /**
   * Assigns term and index to the entries and appends them, without sending them. Returns the reason if they were
   * dropped, otherwise null.
   */
  #appendOwn(entries: readonly Entry[]): DropReason | null {
    const bytes = payloadSizeBytes(entries);
    // Enforce the limit on uncommitted bytes. If there are no uncommitted bytes, one proposal of any size is accepted.
    // Empty entries are always accepted.
    if (this.#uncommittedBytes > 0 && bytes > 0 && this.#uncommittedBytes + bytes > this.#maxUncommittedBytes) {
      this.#log.warn(
        `${hex(this.id)} appending new entries to log would exceed uncommitted entry size limit; dropping proposal`,
      );
      return "too many uncommitted bytes";
    }
    this.#uncommittedBytes += bytes;

    let index = this.raftLog.lastIndex();
    let stamped = entries;
    for (let i = 0; i < entries.length; i++) {
      index = (index + 1) as Index;
      const entry = entries[i]!;
      if (entry.index === 0) {
        entry.term = this.term;
        entry.index = index;
        continue;
      }
      // This entry object is already in a log, which happens if a message is delivered twice within one process. Copy
      // the entry, because an entry in a log must not be modified.
      if (stamped === entries) stamped = entries.slice();
      (stamped as Entry[])[i] = new Entry(entry.type, this.term, index, entry.data);
    }
    this.raftLog.append(stamped, 0);
    // The leader acknowledges to itself, like any follower, once the entries are durable.
    const own = new Message(MessageType.AppResp, this.id, NO_NODE);
    own.index = index;
    this.#send(own);
    return null;
  }

  #handleAppendResponse(m: Message, from: Progress): void {
    if (!m.reject && m.index > this.raftLog.lastIndex()) {
      throw new FollowerAhead();
    }
    from.recentActive = true;
    if (m.reject) {
      this.#replication.rejected(from, m);
      return;
    }
    if (!this.#replication.acknowledged(from, m.index)) return;

    const isSelf = m.from === this.id;
    if (this.#maybeCommit()) this.#replication.sendToAll();
    else if (!isSelf && from.canBumpCommit(this.raftLog.committed)) this.#replication.sendNext(from, true);
    if (isSelf) return;
    // The acknowledgement freed space in the in-flight window. Fill the space with entries, but send no empty messages.
    while (this.#replication.sendNext(from, false)) {}
    if (m.from === this.leadTransferee && from.match === this.raftLog.lastIndex()) {
      this.#log.info(`${hex(this.id)} sent MsgTimeoutNow to ${hex(m.from)} after received MsgAppResp`);
      this.#send(new Message(MessageType.TimeoutNow, m.from, NO_NODE));
    }
  }

  #handleHeartbeatResponse(m: Message, from: Progress): void {
    this.#replication.heartbeatAcknowledged(from);
    if (this.#readOnlyOption !== "safe" || m.context.length === 0) return;
    for (const read of this.#reads.acknowledge(m.from, m.context, this.tracker.config)) {
      this.#respondToRead(read.request, read.index);
    }
  }

  #handleTransfer(to: Progress): void {
    const id = hex(this.id);
    if (to.isLearner) {
      this.#debug("is learner. Ignored transferring leadership");
      return;
    }
    const previous = this.leadTransferee;
    if (previous !== NO_NODE) {
      if (previous === to.id) {
        this.#log.info(
          `${id} [term ${this.term}] transfer leadership to ${hex(to.id)} is in progress, ignores request to same node ${hex(to.id)}`,
        );
        return;
      }
      this.leadTransferee = NO_NODE;
      this.#log.info(`${id} [term ${this.term}] abort previous transferring leadership to ${hex(previous)}`);
    }
    if (to.id === this.id) {
      this.#debug("is already leader. Ignored transferring leadership to self");
      return;
    }
    this.#log.info(`${id} [term ${this.term}] starts to transfer leadership to ${hex(to.id)}`);
    // Restart the timer: the transfer is aborted after one election timeout.
    this.#electionElapsed = 0;
    this.leadTransferee = to.id;
    if (to.match === this.raftLog.lastIndex()) {
      this.#send(new Message(MessageType.TimeoutNow, to.id, NO_NODE));
      this.#log.info(
        `${id} sends MsgTimeoutNow to ${hex(to.id)} immediately as ${hex(to.id)} already has up-to-date log`,
      );
    } else {
      this.#replication.sendNext(to, true);
    }
  }

  #handleReadIndex(m: Message): void {
    // Postpone the read until an entry of this term is committed. Before that, the leader does not know the latest
    // commit index, and could return a read index that precedes an acknowledged write. Even a single-node group must
    // wait: after a crash, its stored commit index may lag behind the writes that it acknowledged.
    if (this.raftLog.term(this.raftLog.committed) !== this.term) {
      this.#earlyReads.push(m);
      return;
    }
    this.#serveRead(m);
  }

  #serveRead(m: Message): void {
    if (this.tracker.isOnlyVoter(this.id) || this.#readOnlyOption === "lease") {
      this.#respondToRead(m, this.raftLog.committed);
      return;
    }
    this.#reads.add(this.raftLog.committed, m, this.id);
    this.#replication.sendHeartbeats(this.#reads.heartbeatContext());
  }

  #respondToRead(request: Message, index: Index): void {
    if (request.from === NO_NODE || request.from === this.id) {
      this.readStates.push({ index, requestContext: request.entries[0]!.data });
      return;
    }
    const response = new Message(MessageType.ReadIndexResp, request.from, NO_NODE);
    response.index = index;
    response.entries = request.entries;
    this.#send(response);
  }

  /**
   * Commits the entries that a quorum has stored, then serves the reads that were waiting for the commit. Returns false
   * if nothing was committed.
   */
  #maybeCommit(): boolean {
    const index = this.tracker.committedIndex();
    if (!this.raftLog.maybeCommit({ term: this.term, index })) return false;
    if (this.#earlyReads.length > 0) {
      const reads = this.#earlyReads;
      this.#earlyReads = [];
      for (const read of reads) this.#serveRead(read);
    }
    return true;
  }

  #send(m: Message): void {
    if (m.from === NO_NODE) m.from = this.id;
    switch (m.type) {
      case MessageType.VoteResp:
      case MessageType.PreVoteResp:
        assert(m.term !== 0, "a vote carries the term it is for");
        this.messagesAfterAppend.push(m);
        return;
      case MessageType.AppResp:
        m.term = this.term;
        this.messagesAfterAppend.push(m);
        return;
      case MessageType.Vote:
      case MessageType.PreVote:
        assert(m.term !== 0, "a vote request carries the term it is for");
        break;
      case MessageType.Prop:
      case MessageType.ReadIndex:
        // Proposals and ReadIndex requests are sent without a term, so that any node that is the leader on arrival
        // accepts them. A proposal that is meant for one specific leader keeps the term that it already has.
        break;
      default:
        m.term = this.term;
    }
    assert(m.to !== this.id, "only what waits for durability is sent to oneself");
    this.messages.push(m);
  }

  #debug(text: string): void {
    if (this.#log.isEnabled("debug")) this.#log.debug(`${hex(this.id)} ${text}`);
  }

  #applied(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    this.#appliedTo(entries[entries.length - 1]!.index, entriesSizeBytes(entries));
    // Clamp at 0, because the count of uncommitted bytes is reset at each role change, but entries that were counted
    // before the change are still applied afterwards.
    this.#uncommittedBytes = Math.max(0, this.#uncommittedBytes - payloadSizeBytes(entries));
  }

  #appliedSnapshot(snapshot: Snapshot): void {
    this.raftLog.stableSnapshotTo(snapshot.metadata.index);
    this.#appliedTo(snapshot.metadata.index, 0);
  }

  #appliedTo(index: Index, sizeBytes: number): void {
    const applied = Math.max(index, this.raftLog.applied) as Index;
    this.raftLog.appliedTo(applied, sizeBytes);
    if (!this.tracker.config.autoLeave || applied < this.#pendingConfIndex || this.role !== Role.Leader) return;
    // This node has applied the joint configuration, so propose leaving it. Accepting the proposal raises
    // pendingConfIndex above the applied index, which prevents a duplicate proposal.
    const dropped = this.#handleProposal([new Entry(EntryType.ConfChangeV2, 0 as Term, 0 as Index, NO_BYTES)]);
    if (dropped === null) {
      this.#log.info(`initiating automatic transition out of joint configuration ${this.tracker.describeConfig()}`);
    } else if (this.#log.isEnabled("debug")) {
      this.#log.debug(
        `not initiating automatic transition out of joint configuration ${this.tracker.describeConfig()}: raft proposal dropped`,
      );
    }
  }

  /**
   * Applies a committed configuration change. Throws InvalidConfChange, with no state change, if the change is illegal.
   */
  applyConfChange(change: ConfChange | ConfChangeV2): ConfState {
    // Ignore the change if a snapshot is waiting to be persisted, because the snapshot's configuration includes the
    // change and is already in effect. The change must be older than the snapshot, since no entries are delivered for
    // applying during that wait.
    if (this.raftLog.hasUnstableSnapshot()) return this.tracker.config;
    const progress = new Map<NodeId, Progress>();
    for (const member of this.tracker.members) progress.set(member.id, member);
    const changer = new Changer({ config: this.tracker.config, progress }, this.raftLog.lastIndex(), () =>
      this.tracker.newInflights(),
    );
    return this.#switchTo(changer.change(asV2(change)));
  }

  #restored(state: ConfState): Configuration {
    const restored = restoreConfiguration(state, this.raftLog.lastIndex(), () => this.tracker.newInflights());
    assert(isSameConfig(restored.config, state), "a restored configuration is the one that was stored");
    return restored;
  }

  #switchTo(next: Configuration): ConfState {
    this.tracker.install(next.config, next.progress);
    this.#log.info(`${hex(this.id)} switched to configuration ${this.tracker.describeConfig()}`);

    const own = this.tracker.progress(this.id);
    if ((own === undefined || own.isLearner) && this.role === Role.Leader) {
      // Without `stepDownOnRemoval`, a removed leader keeps leading until the other members learn of the removal.
      // Meanwhile it does not count itself in quorums, and it rejects proposals.
      if (this.#stepDownOnRemoval) this.#becomeFollower(this.term, NO_NODE);
      return next.config;
    }
    if (this.role !== Role.Leader || next.config.voters.length === 0) return next.config;

    if (this.#maybeCommit()) {
      // The commit index has advanced, which can happen if the new configuration needs fewer acknowledgements. Send the
      // new commit index to all members.
      this.#replication.sendToAll();
    } else {
      // Probe new members now instead of at the next heartbeat.
      for (const member of this.tracker.members) {
        if (member.id !== this.id) this.#replication.sendNext(member, false);
      }
    }
    if (this.leadTransferee !== NO_NODE && !this.tracker.isVoter(this.leadTransferee)) this.leadTransferee = NO_NODE;
    return next.config;
  }
}

function responseTo(type: MessageType): MessageType {
  return type === MessageType.PreVote ? MessageType.PreVoteResp : MessageType.VoteResp;
}

function isNormal(entries: readonly Entry[]): boolean {
  return entries.every(({ type }) => type === EntryType.Normal);
}

function isCampaignTransfer(context: Uint8Array): boolean {
  if (context.length !== CAMPAIGN_TRANSFER_BYTES.length) return false;
  return CAMPAIGN_TRANSFER_BYTES.every((byte, at) => byte === context[at]);
}

function isSameConfig(a: ConfState, b: ConfState): boolean {
  const same = (x: readonly NodeId[], y: readonly NodeId[]): boolean =>
    x.length === y.length && x.every((id) => y.includes(id));
  return (
    same(a.voters, b.voters) &&
    same(a.learners, b.learners) &&
    same(a.votersOutgoing, b.votersOutgoing) &&
    same(a.learnersNext, b.learnersNext) &&
    a.autoLeave === b.autoLeave
  );
}
