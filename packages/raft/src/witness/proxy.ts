/**
 * Responds to one Raft node on behalf of the witness (decision 0017). To Raft, the witness is an ordinary voter that is
 * silent while the members are a quorum without it.
 *
 *   MsgPreVote     ─▶ read the record                  ─▶ MsgPreVoteResp
 *   MsgVote        ─▶ write the vote                   ─▶ MsgVoteResp
 *   no quorum      ─▶ write "engaged"                  ─▶ MsgAppResp and MsgHeartbeatResp, without further writes
 *   a quorum again ─▶ stop responding ─▶ write the last acknowledged index
 *
 * Invariants:
 * - a vote is granted only after the storage has confirmed it;
 * - the leader gets responses only after the storage has confirmed an engagement in the leader's term, and only until a
 *   release begins. Reading "engaged" is not enough, because the write of an earlier release may still be in flight;
 * - only entries that are durable on the leader are acknowledged;
 * - a leader engages the witness only when an entry of its term is durable. With two members, the record then exposes
 *   a copy of that leader's disk from before the entry;
 * - a leader whose log holds its own removal neither gets responses nor writes the record.
 */
import { assert } from "@quorate/platform";
import { hex } from "../log-format.ts";
import { Message, MessageType } from "../message.ts";
import { Role } from "../raft.ts";
import type { RawNode } from "../raw-node.ts";
import type { Index, NodeId, Term } from "../types.ts";
import { isVoteRequest, requireLog, VoteDeferral } from "./lost-disk-guard.ts";
import { OldCopyCheck } from "./old-copy-check.ts";
import { QuorumMonitor } from "./quorum-monitor.ts";
import {
  type Candidate,
  hasAcknowledgedEntries,
  type WitnessRecord,
  withLeader,
  withoutEngagementOf,
  withVote,
} from "./record.ts";
import { StorageClient, type StorageClientOptions, type WitnessProblem } from "./storage-client.ts";

export interface WitnessOptions extends StorageClientOptions {
  /** Returns true if this member has applied the removal of the member `id`. */
  readonly hasRemoved: (id: NodeId) => boolean;
  /** Returns true if the member `id` has taken part in the cluster before. */
  readonly hasStarted: (id: NodeId) => boolean;
}

export interface WitnessStatus {
  readonly problem: WitnessProblem | null;
  /** The cause, if `problem` is "unreachable". */
  readonly error: Error | null;
  /** True if the storage responds, but too slowly for a reliable failover. */
  readonly isSlow: boolean;
  /** True if this member leads, and commits entries with the witness's acknowledgement. */
  readonly isEngaged: boolean;
  /** The highest sequence number of the record that this process has seen. */
  readonly sequence: number;
  /** The member that may have committed entries which this member lacks, as of that record; null if there is none. */
  readonly lacksEntriesOf: NodeId | null;
}

/** A leader's use of the witness in one term. "unknown" follows a write that was not confirmed, or a lost record. */
interface Engagement {
  readonly term: Term;
  state: "released" | "unknown" | "engaged";
}

/**
 * A leader rewrites the record after this many election timeouts, with only a new sequence number. Otherwise a member
 * could use a copy of an idle record, such as one on a second server, without ever noticing.
 */
const REFRESH_ELECTIONS = 300;
const OLD_DATA = { problem: "old data", error: null } as const;

export class WitnessProxy {
  readonly id: NodeId;
  readonly #raft: RawNode;
  readonly #options: WitnessOptions;
  readonly #client: StorageClient;
  readonly #monitor: QuorumMonitor;
  readonly #deferral: VoteDeferral;
  readonly #copyCheck: OldCopyCheck;
  #engagement: Engagement = { term: 0 as Term, state: "released" };
  /** The newest MsgPreVote or MsgVote that has no response yet. */
  #request: Message | null = null;
  /** The sequence number of the record for which a rejection was last logged. */
  #loggedSequence = -1;
  /** The term in which the witness has voted for this candidate, until its first tick as leader. */
  #votedTerm: Term | null = null;
  #ticksSinceRefresh = 0;

  /** `wake` is called after a response of the storage, when `raft` may have a Ready. */
  constructor(raft: RawNode, options: WitnessOptions, wake: () => void) {
    this.id = options.witnessId;
    this.#raft = raft;
    this.#options = options;
    this.#monitor = new QuorumMonitor(raft, options.witnessId, options.electionTicks);
    this.#deferral = new VoteDeferral(options.electionTicks);
    this.#copyCheck = new OldCopyCheck(raft);
    this.#client = new StorageClient(options, () => {
      this.#advance();
      wake();
    });
  }

  get status(): WitnessStatus {
    const { isSlow, newestRecord, highestSequence: sequence } = this.#client;
    const { problem, error } = this.#copyCheck.isOldCopy ? OLD_DATA : this.#client;
    const { id, term, lastEntryId: lastEntry } = this.#raft;
    const self = { id, term, lastEntry, hasRemoved: this.#options.hasRemoved };
    const isBehind = newestRecord !== null && !hasAcknowledgedEntries(newestRecord, self);
    const lacksEntriesOf = isBehind ? newestRecord.leader : null;
    return { problem, error, isSlow, isEngaged: this.#isEngaged, sequence, lacksEntriesOf };
  }

  /** Call before each tick of Raft. */
  tick(): void {
    this.#ticksSinceRefresh++;
    // With a slow disk or slow storage, the first quorum check would depose every new leader before it has engaged the
    // witness. So the witness's vote counts in that check. A leader without a quorum still steps down at the second.
    if (this.#raft.role === Role.Leader && this.#votedTerm === this.#raft.term) {
      this.#votedTerm = null;
      this.#raft.reportActive(this.id);
    }
    this.#client.tick();
    this.#monitor.tick();
    this.#deferral.tick(this.#raft.lead);
    this.#advance();
  }

  /** True if this member's term may be that of an old copy, and so confirms no leader. */
  get isTermSuspect(): boolean {
    return this.#copyCheck.isTermSuspect(this.#client.problem === "unchecked");
  }

  /** True if a peer's message must not reach Raft, because this member is or may be an old copy. */
  mustDrop(message: Message): boolean {
    return this.#copyCheck.mustDrop(message, this.#client.problem === "unchecked");
  }

  /** Call with each message for which {@link mustDrop} is true. */
  dropped(message: Message): void {
    this.#deferral.received(message);
  }

  /** Call with each message from a peer that is not dropped. */
  received(message: Message): void {
    this.#monitor.received(message);
    this.#deferral.received(message);
  }

  /** Call with each message to a peer, before it is sent. */
  annotate(message: Message): void {
    if (isVoteRequest(message) && this.#options.hasStarted(message.to)) requireLog(message);
  }

  /** Handles a message that Raft addressed to the witness. A MsgVote must wait until the candidate's term is durable. */
  send(message: Message): void {
    if (isVoteRequest(message)) {
      this.#request = message;
      // A granted vote is checked by its compare-and-swap. Any other response needs a current record.
      const { record } = this.#client;
      const isGranted = record !== null && withVote(record, this.#candidateOf(message)) !== null;
      if (message.type === MessageType.PreVote || !isGranted) this.#client.record = null;
      this.#advance();
    } else if (message.type === MessageType.Heartbeat && this.#isEngaged) {
      this.acknowledge();
      this.#respond(MessageType.HeartbeatResp, { term: message.term, context: message.context });
    }
  }

  /** Acknowledges the leader's durable entries if the witness is engaged. Call when more entries are durable. */
  acknowledge(): void {
    if (!this.#isEngaged) return;
    const raft = this.#raft;
    const index = raft.matchOf(raft.id);
    if (index > raft.matchOf(this.id)) this.#respond(MessageType.AppResp, { term: raft.term, index });
  }

  /** Call when a configuration change has been applied, because the next one may be proposed before the next tick. */
  configurationChanged(): void {
    this.#updateRemovalBlock();
  }

  /** Ignores the storage's outstanding response, and begins no further operation. */
  stop(): void {
    this.#client.stop();
    this.#raft.blockOwnRemoval(false);
  }

  get #isEngaged(): boolean {
    return this.#engagement.state === "engaged" && this.#engagement.term === this.#raft.term && this.#mayEngage;
  }

  /**
   * A leader must not commit its own removal with the witness, because no remaining member would have its entries. The
   * removal of the last member beside the witness is exempt: the state machine rejects it.
   */
  get #mayEngage(): boolean {
    const raft = this.#raft;
    if (raft.role !== Role.Leader || !raft.voters.includes(raft.id)) return false;
    return raft.voters.length === 2 || !raft.hasOwnRemovalPending;
  }

  /**
   * With more than two members, a leader could commit its own removal without the witness, and exit before the others
   * learn of the commit. If they then needed the witness, the leader's engagement would reject them forever.
   */
  #updateRemovalBlock(): void {
    this.#raft.blockOwnRemoval(this.#engagement.state !== "released" && this.#raft.voters.length > 3);
  }

  /** Acts on the known record, and begins the operation that is needed next. */
  #advance(): void {
    const raft = this.#raft;
    const client = this.#client;
    const { record, problem } = client;
    if (this.#engagement.term !== raft.term) this.#engagement = { term: raft.term, state: "released" };
    this.#updateRemovalBlock();
    // An engagement outlasts an outage of the storage. It ends if the record is lost, since it protects nothing then.
    const isLost = problem !== null && problem !== "unreachable";
    if (isLost && this.#engagement.state === "engaged") this.#engagement.state = "unknown";
    if (raft.role === Role.Leader && record !== null && record.term > raft.term) {
      this.#respond(MessageType.AppResp, { term: record.term });
    }
    if (raft.role === Role.Leader || raft.role === Role.Follower) this.#request = null;
    this.#checkForOldCopy();
    if (this.#copyCheck.isOldCopy) return;
    if (!client.isReady || (record !== null && this.#releaseAfterLeadership(record))) return;

    const wanted = this.#monitor.needsWitness ? "engaged" : "released";
    if (this.#request === null && (this.#engagement.state === wanted || !this.#mayEngage)) {
      if (client.isCheckDue) this.#check(record);
    } else if (record === null) client.read();
    else if (this.#request !== null) this.#vote(record, this.#request);
    else if (wanted === "released") this.#release(record);
    else if (raft.hasDurableEntryOfTerm) this.#engage(record);
  }

  #checkForOldCopy(): void {
    const { isOldCopy: wasOldCopy } = this.#copyCheck;
    this.#copyCheck.update(this.#client.record);
    if (wasOldCopy || !this.#copyCheck.isOldCopy) return;
    this.#options.log.warn("the witness is unavailable", { problem: OLD_DATA.problem });
  }

  /**
   * Begins to end an engagement from a term that this member led, and returns true if there is one. With more than two
   * members, a follower may have a longer log than the former leader. The follower would reject the former leader, and
   * the engaged witness would reject the follower, although the three are a quorum.
   */
  #releaseAfterLeadership(record: WitnessRecord): boolean {
    const raft = this.#raft;
    if (raft.role === Role.Leader || raft.voters.length <= 3) return false;
    // A bound that a crash removes from this log might be in no log at all.
    if (raft.hasUnstableEntries) return false;
    const released = withoutEngagementOf(record, raft.id, raft.lastEntryId);
    if (released !== null) this.#client.write(released, () => {});
    return released !== null;
  }

  #check(record: WitnessRecord | null): void {
    const isRefreshDue = this.#ticksSinceRefresh >= REFRESH_ELECTIONS * this.#options.electionTicks;
    if (record === null || !isRefreshDue || !this.#mayEngage) return this.#client.read();
    this.#client.write({ ...record, sequence: record.sequence + 1 }, () => {
      this.#ticksSinceRefresh = 0;
    });
  }

  #candidateOf({ from, term, logTerm, index }: Message): Candidate {
    return { id: from, term, lastEntry: { term: logTerm, index }, hasRemoved: this.#options.hasRemoved };
  }

  #vote(record: WitnessRecord, request: Message): void {
    const { type, term } = request;
    const candidate = this.#candidateOf(request);
    const respond = (fields: Partial<Message>): void => {
      if (this.#request === request) this.#request = null;
      if (this.#deferral.isActive && fields.reject !== true) return;
      const wasCandidate = this.#raft.role === Role.Candidate;
      this.#respond(type === MessageType.Vote ? MessageType.VoteResp : MessageType.PreVoteResp, fields);
      if (wasCandidate && type === MessageType.Vote && fields.reject !== true) this.#votedTerm = term;
    };
    const voted = withVote(record, candidate);
    if (voted === null) {
      if (!hasAcknowledgedEntries(record, candidate)) this.#logRejection(record);
      const candidateTerm = type === MessageType.Vote ? term : term - 1;
      respond({ term: Math.max(record.term, candidateTerm, 1) as Term, reject: true });
    } else if (type === MessageType.PreVote) respond({ term });
    // If this member is an old copy, a recorded vote would make its real disk look like one.
    else if (this.#deferral.isActive) this.#request = null;
    else this.#client.write(voted, () => respond({ term }));
  }

  #engage(record: WitnessRecord): void {
    this.#writeAsLeader(record, null, () => {
      this.#options.log.warn("engaged the witness, because too few members respond; new writes have fewer copies");
      // The witness's response to the heartbeat acknowledges the waiting entries and confirms the waiting reads.
      this.#raft.sendHeartbeats();
    });
  }

  #release(record: WitnessRecord): void {
    // Raft stops preparing messages with entries for an unreachable voter.
    this.#raft.reportUnreachable(this.id);
    this.#writeAsLeader(record, this.#raft.matchOf(this.id), () =>
      this.#options.log.info("released the witness, because a quorum of members has caught up"),
    );
  }

  #writeAsLeader(record: WitnessRecord, lastIndex: Index | null, written: () => void): void {
    assert(this.#mayEngage, "only a leader that stays in the cluster engages or releases the witness");
    assert(
      lastIndex !== null || this.#raft.hasDurableEntryOfTerm,
      "an engaging leader has a durable entry of its term",
    );
    const engagement = this.#engagement;
    engagement.state = "unknown";
    this.#updateRemovalBlock();
    this.#client.write(withLeader(record, this.#raft.id, engagement.term, lastIndex), () => {
      engagement.state = lastIndex === null ? "engaged" : "released";
      written();
    });
  }

  #respond(type: MessageType, fields: Partial<Message>): void {
    const raft = this.#raft;
    const { term = 0, index = 0, reject = false } = fields;
    if (type === MessageType.VoteResp) {
      assert(reject || term <= (this.#client.newestRecord?.term ?? 0), "a granted vote has been stored");
    } else if (type !== MessageType.PreVoteResp && term <= raft.term) {
      assert(this.#isEngaged, "only an engaged witness supports a leader");
      assert(index <= raft.matchOf(raft.id), "the witness acknowledges only entries that are durable on the leader");
    }
    // A snapshot that is still being installed may have removed the witness from Raft's configuration.
    if (raft.voters.includes(this.id)) raft.step(Object.assign(new Message(type, raft.id, this.id), fields));
  }

  #logRejection({ sequence, leader, leaderTerm }: WitnessRecord): void {
    if (sequence === this.#loggedSequence) return;
    this.#loggedSequence = sequence;
    this.#options.log.warn(
      "the witness does not vote for this member, because another member may have committed writes that this member lacks",
      { "remote-peer-id": hex(leader), "remote-peer-term": leaderTerm },
    );
  }
}
