/**
 * Drives Raft. Once per event-loop turn it passes all new proposals to Raft, writes the WAL once, sends each peer its
 * messages, and applies the committed entries. None of this happens once per request.
 *
 *   proposals of the turn ─▶ Raft ─▶ ready ─┬─▶ WAL: one durable write, while more proposals queue ──┐
 *                                           ├─▶ peers                                                │ durable
 *                                           └─▶ committed entries ─▶ callbacks.apply                 ▼
 *                                                     ▲                                         Raft: commit
 *                                                     └──────────────────────────────────────────────┘
 *
 * Group commit needs no timer: the next write includes all proposals that queued up during the previous one
 * (wal-writer.ts).
 *
 * Invariants:
 * - an entry is applied only when it is committed, and a sole voter commits only entries that are durable in its own
 *   WAL, so clients never read, or get an acknowledgement for, a write that a crash could still undo;
 * - entries that take longer than one turn to apply continue in the following turns. Later committed entries wait;
 *   heartbeats, votes and WAL writes do not;
 * - each round of linearizable reads has a unique ID, and its response counts only for reads that were waiting when the
 *   round began: a late response to an earlier round could be older than a write that the client knows of;
 * - this member requests votes only when its new term and its vote for itself are durable. Otherwise a crash could make
 *   it forget its candidacy, be elected twice in one term, and write different entries with the same index and term;
 * - a failed WAL write is reported once through the callbacks, and the process exits, because the contents of the disk
 *   are then unknown;
 * - while storage lags too far behind the applied entries, no new entry is appended, whether from clients or from the
 *   leader. Proposals wait, so memory is bounded and no client is rejected because of a slow disk. Votes are still
 *   saved;
 * - a leader that is low on disk space appends one window of entries, and the next window once that one is applied.
 *
 * The queues are separate components: local-proposals.ts and peer-inbox.ts feed Raft as proposal-throttle.ts allows;
 * wal-writer.ts, peer-outbox.ts and apply-queue.ts take its output.
 *
 * Everything here is synchronous except WAL completions. This module does not interpret the entries.
 */

import { assert, type Clock, type Log, type Timers } from "@quorate/platform";
import {
  type ConfChange,
  type ConfState,
  type Entry,
  type HardState,
  type HistoryDiverged,
  index,
  isLocalThread,
  LOCAL_APPEND_THREAD,
  type MemoryLogStorage,
  Message,
  MessageType,
  NO_NODE,
  type NodeId,
  type ProgressStatus,
  type RawNode,
  Role,
  type Status,
  type Term,
  UnknownPeer,
  type WitnessOptions,
  WitnessProxy,
  type WitnessStatus,
} from "@quorate/raft";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { QueueLimits } from "../queue-limits.ts";
import { ApplyQueue } from "./apply-queue.ts";
import type { ConsensusCallbacks, Proposal } from "./consensus-callbacks.ts";
import { LocalProposals } from "./local-proposals.ts";
import { DivergenceCheck } from "./log-divergence.ts";
import { RollbackCheck } from "./log-rollback.ts";
import { PeerInbox } from "./peer-inbox.ts";
import { PeerOutbox } from "./peer-outbox.ts";
import { ProposalThrottle } from "./proposal-throttle.ts";
import { ReadIndexBatcher, type ReadWaiter } from "./read-index-batcher.ts";
import type { RequestIds } from "./request-ids.ts";
import { AppendBatcher, type AppendBatcherCallbacks, type DurableLog } from "./wal-writer.ts";

export interface ConsensusOptions {
  readonly raft: RawNode;
  readonly storage: MemoryLogStorage;
  readonly wal: DurableLog;
  readonly callbacks: ConsensusCallbacks;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly ids: RequestIds;
  /** The request timeout, as in etcd: 5 s + 2 election timeouts. */
  readonly requestTimeoutMs: number;
  /** A leader whose WAL has made no progress for this long stops sending heartbeats. Set to the election timeout. */
  readonly stallMs: number;
  readonly limits: QueueLimits;
  readonly counters: MemberCounters;
}

export class Consensus {
  readonly #raft: RawNode;
  readonly #storage: MemoryLogStorage;
  readonly #callbacks: ConsensusCallbacks;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #counters: MemberCounters;
  readonly #reads: ReadIndexBatcher;
  /** ReadIndex rounds that only confirm leadership. They do not wait for entries to be applied. */
  readonly #leadershipChecks: ReadIndexBatcher;
  readonly #appends: AppendBatcher;
  readonly #divergence: DivergenceCheck;
  readonly #rollback: RollbackCheck;
  readonly #applyQueue: ApplyQueue;
  readonly #throttle: ProposalThrottle;
  readonly #proposals: LocalProposals;
  readonly #inbox: PeerInbox;
  readonly #outbox: PeerOutbox;

  #witness: WitnessProxy | null = null;
  #isTurnScheduled = false;
  #isInTurn = false;
  #isStopped = false;
  #lastTickMs: number;
  #leader: NodeId = NO_NODE;
  #role: Role = Role.Follower;
  #isSoleVoter: boolean;

  constructor(options: ConsensusOptions, appliedIndex: number) {
    this.#raft = options.raft;
    this.#storage = options.storage;
    this.#callbacks = options.callbacks;
    this.#clock = options.clock;
    this.#timers = options.timers;
    this.#counters = options.counters;
    const requestReadIndex = (context: Uint8Array): void => this.#raft.readIndex(context);
    const flush = (): void => this.#callbacks.turnEnded();
    this.#reads = new ReadIndexBatcher({ ...options, requestReadIndex, flush });
    this.#leadershipChecks = new ReadIndexBatcher({ ...options, requestReadIndex, flush });
    this.#outbox = new PeerOutbox({
      ...options,
      isMuted: () => this.#isStopped || this.#appends.isStalled(),
      witness: () => this.#witness,
    });
    const applyQueue = new ApplyQueue(
      {
        ...options,
        isStopped: () => this.#isStopped,
        termBegan: () => this.#reads.termBegan(),
        continueApplying: () => this.#continueApplying(),
      },
      appliedIndex,
    );
    const throttle = new ProposalThrottle({ ...options, applyQueue });
    this.#applyQueue = applyQueue;
    this.#throttle = throttle;
    this.#proposals = new LocalProposals({ ...options, throttle });
    this.#inbox = new PeerInbox({ ...options, throttle });
    this.#rollback = new RollbackCheck(options.raft, options.storage);
    this.#divergence = new DivergenceCheck(options.raft, options.clock, options.stallMs);
    this.#appends = new AppendBatcher(options, this.#appendCallbacks());
    this.#lastTickMs = options.clock.monotonicMs();
    this.#isSoleVoter = isSoleVoter(options.raft.id, options.storage.initialState().confState);
  }

  #appendCallbacks(): AppendBatcherCallbacks {
    const callbacks = this.#callbacks;
    return {
      isLeader: () => this.#role === Role.Leader,
      appliedIndex: () => this.#applyQueue.appliedIndex,
      isStorageLagging: () => callbacks.isStorageLagging,
      windowBytes: () => callbacks.windowBytes(),
      walFreeBytes: () => callbacks.walFreeBytes(),
      installSnapshot: (snapshot, hardState, done) => callbacks.installSnapshot(snapshot, hardState, done),
      installed: ({ metadata }) => {
        this.#applyQueue.skipTo(metadata.index);
        this.#isSoleVoter = isSoleVoter(this.#raft.id, metadata.confState);
        // Resume the proposals that were held back until the database was flushed: the installed snapshot is already
        // durable, so they need not wait any longer.
        this.resume();
      },
      stored: (response) => {
        if (response.to === this.#raft.id) this.#stepOwn(response);
        else this.#outbox.send(response);
      },
      saved: (tookMs) => {
        callbacks.saved(tookMs);
        this.#turn();
      },
      failed: (error) => {
        this.#isStopped = true;
        callbacks.walFailed(error);
      },
    };
  }

  get leader(): NodeId {
    return this.#leader;
  }

  /**
   * The leader of the current {@link term}, read directly from Raft. In contrast, {@link leader} is a copy that is
   * updated later in the event-loop turn, so it may still name an earlier leader.
   */
  get leaderInRaft(): NodeId {
    return this.#raft.lead;
  }

  get commitIndex(): number {
    return this.#raft.committed;
  }

  /** The term and index of the last entry in the Raft log, committed or not. */
  get lastEntry(): { readonly term: number; readonly index: number } {
    return this.#raft.lastEntryId;
  }

  get appliedIndex(): number {
    return this.#applyQueue.appliedIndex;
  }

  /**
   * The Raft hard state to write with a snapshot marker (the WAL record of the index up to which the database is
   * durable). Term and vote are those of the newest WAL write. The commit index covers all applied entries, and only
   * entries that are already in the WAL.
   */
  get hardStateForMarker(): HardState {
    const { term, vote, commit } = this.#appends.hardState;
    return { term, vote, commit: index(Math.max(commit, this.#applyQueue.appliedIndex)) };
  }

  get term(): number {
    return this.#raft.term;
  }

  /**
   * A counter that increases whenever this member sees a sign of an election: it enters a new term, or it grants a vote
   * or pre-vote.
   */
  get electionsSeen(): number {
    return this.#raft.electionsSeen;
  }

  /**
   * True if this member is the leader. The value changes only when the leader change is reported through the callbacks,
   * so it can lag behind Raft's own role, {@link leadsInRaft}.
   */
  get isLeader(): boolean {
    return this.#role === Role.Leader;
  }

  /**
   * True if Raft's own role is leader. {@link isLeader} is updated later in the event-loop turn, so it can be out of
   * date.
   */
  get leadsInRaft(): boolean {
    return this.#raft.role === Role.Leader;
  }

  /**
   * True if a linearizable read can be served immediately, without ReadIndex. This holds for a sole voter that is
   * leader and has applied all committed entries, including the first of its own term: no other member can have
   * acknowledged a write.
   */
  get mayReadNow(): boolean {
    const raft = this.#raft;
    return (
      this.#isSoleVoter &&
      raft.role === Role.Leader &&
      this.#applyQueue.appliedTerm === raft.term &&
      this.#applyQueue.appliedIndex === raft.committed &&
      !this.#isStopped
    );
  }

  /** See {@link RawNode.readQuorum}. */
  get readQuorum(): readonly NodeId[] | null {
    return this.#raft.readQuorum;
  }

  /**
   * False once this member has stopped, and while it suspects that its log has diverged or is an old copy. It then confirms
   * no leader.
   */
  get isParticipating(): boolean {
    return !this.#isStopped && !this.#divergence.isPaused && this.#witness?.isTermSuspect !== true;
  }

  /**
   * The progress of the ReadIndex rounds that serve linearizable reads: how many rounds have started, and which round
   * completed last.
   */
  get readRounds(): Readonly<Pick<ReadIndexBatcher, "confirmed" | "count" | "pendingSinceMs">> {
    return this.#reads;
  }

  /** Applies a committed configuration change to Raft. Called by `callbacks.apply`. Throws InvalidConfChange. */
  applyConfChange(change: ConfChange): ConfState {
    const confState = this.#raft.applyConfChange(change);
    this.#witness?.configurationChanged();
    this.#isSoleVoter = isSoleVoter(this.#raft.id, confState);
    this.#appends.saveCommitIndex();
    return confState;
  }

  /** Call when a witness has entered the configuration, and with null when it has left. */
  setWitness(options: WitnessOptions | null): void {
    this.#witness?.stop();
    this.#witness = options === null ? null : new WitnessProxy(this.#raft, options, () => this.#schedule());
  }

  /** Null if the cluster has no witness. */
  get witnessStatus(): WitnessStatus | null {
    return this.#witness?.status ?? null;
  }

  /**
   * Queues a proposal, to be passed to Raft with the other proposals of this event-loop turn. If no leader is known,
   * the proposal waits for an election.
   */
  propose(proposal: Proposal): void {
    this.#proposals.add(proposal);
    this.#schedule();
  }

  /**
   * Notifies the waiter when a linearizable read may proceed: immediately if that is safe, otherwise when a ReadIndex
   * round that began after this call is confirmed.
   */
  read(waiter: ReadWaiter): void {
    if (this.#isStopped) {
      waiter.readFailed("Stopped");
    } else if (this.mayReadNow) {
      waiter.readReady();
    } else {
      this.#reads.wait(waiter);
      this.#schedule();
    }
  }

  /**
   * Notifies the waiter when a quorum has confirmed, after this call, that it still follows the current leader. A
   * leader uses this when it may have been deposed. Unlike {@link read}, it does not wait for entries to be applied.
   */
  confirmLeadership(waiter: ReadWaiter): void {
    if (this.#isStopped) {
      waiter.readFailed("Stopped");
    } else if (this.#isSoleVoter && this.leadsInRaft) {
      waiter.readReady();
    } else {
      this.#leadershipChecks.wait(waiter);
      this.#schedule();
    }
  }

  /** The rounds of {@link confirmLeadership}. A sole voter needs none. */
  get leadershipRounds(): Readonly<Pick<ReadIndexBatcher, "count" | "confirmed">> {
    return this.#leadershipChecks;
  }

  /**
   * Proposes a configuration change. If no leader is known, the change waits, and is then proposed only if `isWanted`
   * still returns true. That check is needed because an operator might have canceled the call and reconfigured the
   * cluster differently in the meantime.
   */
  proposeConfChange(change: ConfChange, isWanted: () => boolean): void {
    this.#proposals.addConfChange(change, isWanted);
    this.#schedule();
  }

  /**
   * True while a long-running entry is being applied over many event-loop turns. All later entries and proposals wait
   * until it is done.
   */
  get isApplyBlocked(): boolean {
    return this.#applyQueue.isApplyBlocked;
  }

  /**
   * Handles a message from a peer. Messages that Raft rejects, such as a response from an unknown member, are dropped.
   */
  step(message: Message): void {
    if (this.#witness?.mustDrop(message)) return this.#witness.dropped(message);
    if (this.#isStopped || this.#divergence.rejects(message)) return;
    this.#outbox.commitNotifier.received(message);
    this.#witness?.received(message);
    this.#rollback.check(message);
    if (message.type === MessageType.HeartbeatResp && this.leadsInRaft)
      this.#callbacks.guard().onHeartbeatResponse(message);
    if (message.type === MessageType.Prop && this.#throttle.exceedsWindow(message)) {
      this.#holdSplit(message);
      return;
    }
    if (message.type === MessageType.Prop && this.mustWait) {
      this.#inbox.hold(message);
      return;
    }
    this.#inbox.step(message);
    this.#schedule();
  }

  /**
   * Returns an error if the message proves that this member's Raft log has diverged from the cluster's. Call before
   * {@link step}. See {@link DivergenceCheck.check}.
   */
  divergenceIn(message: Message): HistoryDiverged | null {
    return this.#isStopped ? null : this.#divergence.check(message);
  }

  /**
   * Proposes entries on behalf of an observer. If `term` is not 0, the entries can enter the Raft log only during that
   * term. The caller is not notified if Raft drops them.
   */
  relay(entries: readonly Entry[], term: Term): void {
    const raft = this.#raft;
    if (this.#isStopped || (term !== 0 && term !== raft.term)) return;
    const message = new Message(MessageType.Prop, raft.id, raft.id);
    message.entries = entries;
    // Set the message's term only on a leader. On a follower, Raft sets the term itself when it forwards the proposal.
    if (this.leadsInRaft) message.term = term;
    if (this.#throttle.exceedsWindow(message)) this.#holdSplit(message);
    else if (this.leadsInRaft && this.mustWait) this.#inbox.hold(message);
    else this.#inbox.stepHeld(message);
    this.#schedule();
  }

  /**
   * Makes the leader send new commit indexes to this follower without delay. Call when a client is waiting for the
   * follower to apply the newest entries.
   */
  expediteCommit(follower: NodeId): void {
    this.#outbox.commitNotifier.expedite(follower);
  }

  #holdSplit(message: Message): void {
    this.#inbox.holdSplit(message);
    this.resume();
  }

  #openWindow(): void {
    this.#throttle.openWindow();
    if (this.#throttle.areOwnFirst && this.leadsInRaft) this.#proposals.proposeAll();
    this.resume();
  }

  /** True if Raft has accepted the snapshot at this index and is about to request its installation. */
  isInstalling(snapshotIndex: number): boolean {
    return this.#raft.pendingSnapshotIndex === snapshotIndex;
  }

  /**
   * Sends heartbeats immediately if this member is the leader. Call when a peer has connected, because the leader
   * replicates entries to that peer only after the peer has responded.
   */
  sendHeartbeats(): void {
    if (this.#isStopped) return;
    this.#raft.sendHeartbeats();
    this.#schedule();
  }

  reportUnreachable(id: NodeId): void {
    if (this.#isStopped) return;
    this.#raft.reportUnreachable(id);
    this.#schedule();
  }

  reportSnapshot(id: NodeId, status: "finished" | "failed"): void {
    if (this.#isStopped) return;
    this.#raft.reportSnapshot(id, status);
    this.#schedule();
  }

  /**
   * Requests a leadership transfer to `to`. Proposals are dropped until the transfer completes or an election timeout
   * has passed.
   */
  transferLeadership(to: NodeId): void {
    this.#raft.transferLeadership(to);
    this.#schedule();
  }

  /** The monotonic time of Raft's last tick. It does not advance while this leader's WAL is stalled. */
  get lastTickMs(): number {
    return this.#lastTickMs;
  }

  get role(): Role {
    return this.#role;
  }

  /** The replication progress of each member, without the witness; empty unless this member is the leader. */
  get progress(): readonly ProgressStatus[] {
    return this.raftStatus.progress.filter(({ id }) => id !== this.#witness?.id);
  }

  /** See `PeerNetworkCallbacks.needsSnapshot`. */
  needsSnapshot(id: NodeId): boolean {
    return this.progress.some((each) => each.id === id && each.match + 1 < this.#storage.firstIndex());
  }

  get raftStatus(): Status {
    return this.#raft.status();
  }

  /** Raft's current configuration. */
  get confState(): ConfState {
    return this.#raft.status().config;
  }

  /** Applies the entries that the WAL already records as committed. Call once, before the first tick. */
  begin(): void {
    this.#turn();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    // Skip the Raft tick if this leader's WAL is stalled. The leader then sends no heartbeats, and the followers elect
    // a leader with a working disk. Without ticks, Raft cannot notice a lost quorum. So `lastTickMs` stops advancing
    // too, which makes LeaderLease stop trusting this member's leadership.
    if (!this.#appends.isStalled() && !this.#divergence.isPaused) {
      this.#lastTickMs = this.#clock.monotonicMs();
      this.#witness?.tick();
      this.#raft.tick();
    }
    // While a long-running entry is being applied, waiting reads do not time out. They are served once the entry is
    // applied.
    if (!this.#applyQueue.isApplyBlocked) this.#reads.tick(this.#leader !== NO_NODE);
    this.#leadershipChecks.tick(this.#leader !== NO_NODE);
    this.#turn();
  }

  /** Shortens the first election timeout of a newly started member by this many ticks. */
  advanceElection(ticks: number): void {
    for (let i = 0; i < ticks; i++) this.#raft.tick();
  }

  /**
   * Call when the leader's process appears to have exited. This member may then vote without waiting for the election
   * timeout.
   */
  forgetLeader(): void {
    if (this.#isStopped) return;
    this.#raft.forgetLeader();
    this.#schedule();
  }

  /** See {@link RawNode.trustLogOf}. */
  trustLogOf(id: NodeId): void {
    this.#raft.trustLogOf(id);
  }

  /**
   * Starts an election immediately, without waiting for the election timeout. For example, a sole voter does this at
   * startup.
   */
  campaign(): void {
    if (this.#isStopped) return;
    this.#raft.campaign();
    this.#turn();
  }

  /**
   * Call when a database flush has completed. Resumes the buffered proposals, unless the flushes still lag too far
   * behind the applied entries.
   */
  resume(): void {
    if (this.#isStopped || this.mustWait) return;
    this.#inbox.release();
    this.#schedule();
  }

  /** Fails the waiting reads. Nothing is proposed or applied afterwards. */
  stop(): void {
    this.#isStopped = true;
    this.#witness?.stop();
    this.#proposals.clear();
    this.#inbox.clear();
    this.#reads.stop();
    this.#leadershipChecks.stop();
  }

  /** Call after {@link stop} if the process lives on, so that its status and metrics claim no leader. */
  resign(): void {
    this.#leader = NO_NODE;
    this.#role = Role.Follower;
  }

  /** The monotonic time at which the current WAL write began, or null. See {@link AppendBatcher.savingSinceMs}. */
  get savingSinceMs(): number | null {
    return this.#appends.savingSinceMs;
  }

  /** See {@link AppendBatcher.isHolding}. */
  get isHoldingAppends(): boolean {
    return this.#appends.isHolding;
  }

  #schedule(): void {
    if (this.#isTurnScheduled || this.#isInTurn) return;
    this.#isTurnScheduled = true;
    this.#timers.nextTurn(this.#scheduledTurn);
  }

  readonly #scheduledTurn = (): void => {
    this.#isTurnScheduled = false;
    this.#turn();
  };

  #turn(): void {
    if (this.#isStopped || this.#isInTurn) return;
    this.#isInTurn = true;
    do {
      if (this.#throttle.isWindowOver) this.#openWindow();
      if (this.#leader !== NO_NODE) {
        this.#proposals.proposeAll();
        this.#reads.begin();
        this.#leadershipChecks.begin();
      }
      this.#drain();
    } while (this.#hasMoreWork());
    this.#proposals.endTurn();
    this.#isInTurn = false;
    this.#callbacks.turnEnded();
  }

  /** True if backpressure makes new proposals wait. See {@link ProposalThrottle.mustWait}. */
  get mustWait(): boolean {
    return this.#throttle.mustWait;
  }

  /**
   * True if Raft has more work in this event-loop turn, so that its processing loop must run again. For example,
   * responding to one client request can synchronously trigger a new request.
   */
  #hasMoreWork(): boolean {
    if (this.#isStopped) return false;
    if (this.#throttle.isWindowOver) return true;
    const mayAsk = this.#reads.mayBegin || this.#leadershipChecks.mayBegin;
    const isWaiting = this.#proposals.hasWork || mayAsk;
    return (isWaiting && this.#leader !== NO_NODE) || this.#raft.hasReady();
  }

  #drain(): void {
    while (!this.#isStopped && this.#raft.hasReady()) {
      const ready = this.#raft.ready();
      if (ready.softState !== null) this.#leaderChanged(ready.softState.lead, ready.softState.role);
      for (const { index: readIndex, requestContext } of ready.readStates) {
        const isAwaited =
          this.#reads.confirm(readIndex, requestContext) || this.#leadershipChecks.confirm(readIndex, requestContext);
        if (!isAwaited) this.#counters.readRoundsSlow++;
      }
      let applying: Message | null = null;
      const voteRequests: Message[] = [];
      for (const message of ready.messages) {
        if (message.type === MessageType.Vote) {
          voteRequests.push(message);
        } else if (message.to === LOCAL_APPEND_THREAD) {
          if (voteRequests.length > 0) message.responses = [...message.responses, ...voteRequests.splice(0)];
          this.#appends.add(message);
        } else if (isLocalThread(message.to)) {
          applying = message;
        } else if (!resetsElectionTimer(message) || !this.#appends.isStalled()) {
          this.#outbox.send(message);
        }
      }
      assert(voteRequests.length === 0, "a candidate's new term is written to the WAL");
      // Send Raft's messages first, because peers take longest to respond, then start the WAL write. The network and
      // the disk then work while the already committed entries are applied.
      this.#outbox.flush();
      this.#appends.pump();
      this.#outbox.flush();
      if (applying !== null) this.#applyQueue.add(applying);
    }
    // Start the appends that queued up during the last WAL write, even if Raft has nothing new.
    this.#appends.pump();
    this.#outbox.flush();
    this.#reads.release(this.#applyQueue.appliedIndex);
    this.#leadershipChecks.release(Number.POSITIVE_INFINITY);
  }

  /** Applies the next batch of committed entries that did not fit into earlier event-loop turns. */
  #continueApplying(): void {
    const wasApplyBlocked = this.#applyQueue.isApplyBlocked;
    this.#isInTurn = true;
    this.#applyQueue.applySlice();
    this.#isInTurn = false;
    if (wasApplyBlocked && !this.#applyQueue.isApplyBlocked) this.resume();
    this.#turn();
  }

  /**
   * Passes Raft a response message that this member sent to itself. Once the member has applied its own removal from
   * the cluster, Raft rejects such messages. This method ignores that rejection.
   */
  #stepOwn(response: Message): void {
    try {
      this.#raft.step(response);
      this.#witness?.acknowledge();
    } catch (error) {
      if (!(error instanceof UnknownPeer)) throw error;
    }
  }

  #leaderChanged(leader: NodeId, role: Role): void {
    this.#role = role;
    this.#outbox.commitNotifier.clear();
    if (leader !== this.#leader) {
      this.#leader = leader;
      this.#reads.failRound("LeaderChanged");
      // A queued check would wait for a round through the next leader, and keep a renewal from being forwarded.
      this.#leadershipChecks.failAll("LeaderChanged");
    }
    this.#callbacks.leaderChanged(leader, role);
  }
}

/**
 * True for messages that tell a follower that its leader is alive. Such a message is safe to drop, because the leader
 * soon sends another.
 */
function resetsElectionTimer({ type }: Message): boolean {
  return type === MessageType.App || type === MessageType.Heartbeat;
}

function isSoleVoter(id: NodeId, state: ConfState): boolean {
  return state.voters.length === 1 && state.voters[0] === id && state.votersOutgoing.length === 0;
}
