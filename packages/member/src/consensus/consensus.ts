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
 * Everything here is synchronous except WAL completions. This module does not interpret the entries.
 */

import { assert, type Clock, type Log, type Timers } from "@quorate/platform";
import {
  type ConfChange,
  type ConfState,
  Entry,
  EntryType,
  type HardState,
  type HistoryDiverged,
  index,
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LocalMessageFromPeer,
  LogRollbackDetected,
  type MemoryLogStorage,
  Message,
  MessageType,
  messageSizeBytes,
  NO_NODE,
  type NodeId,
  type ProgressStatus,
  ProposalDropped,
  type RawNode,
  Role,
  type Snapshot,
  type Status,
  type Term,
  UnknownPeer,
} from "@quorate/raft";
import type { MemberCounters } from "../counters/member-counters.ts";
import { DivergenceCheck } from "./log-divergence.ts";
import { CommitNotifier } from "./peer-network.ts";
import { ReadIndexBatcher, type ReadWaiter } from "./read-index-batcher.ts";
import type { RequestIds } from "./request-ids.ts";
import { AppendBatcher, type AppendBatcherCallbacks, type DurableLog, entryBytesOf } from "./wal-writer.ts";

export interface Proposal {
  /** The entry's data. It must not be modified after it is proposed. */
  readonly data: Uint8Array;
  /** True if the proposal was abandoned before it reached Raft. It will not be proposed. */
  isAbandoned: boolean;
  /**
   * False once the waiting client has disconnected. Such a proposal is not proposed after a delay, because the client
   * may have written something else through another member in the meantime. Always true for proposals without a client.
   */
  readonly isWanted: boolean;
  /**
   * If set, only the leader of this term may propose the entry, and a follower does not forward it. Used for decisions
   * based on that leader's clock, such as a lease expiry: the next leader may know of a renewal.
   */
  readonly leaderTerm: number | null;
  /**
   * The term in which the proposal was passed to Raft; 0 before that. Set by Consensus. The proposal can enter the Raft
   * log only in this term, so it is lost if an entry of a later term is applied first.
   */
  proposedTerm: number;
}

export interface ConsensusCallbacks {
  /**
   * Applies committed entries in order, each once, starting at `entries[first]`, as many as fit into one event-loop
   * turn. Returns how many of `entries` are applied so far. If some remain, it is called again with that count in the
   * next turn.
   */
  apply(entries: readonly Entry[], first: number): number;
  leaderChanged(leader: NodeId, role: Role): void;
  /** Called with proposals that Raft dropped, for instance during a leadership transfer. They are not retried. */
  proposalsDropped(proposals: readonly Proposal[]): void;
  changeDropped(change: ConfChange): void;
  /** Queues a message for a peer. It is sent by the next `flushPeers` at the latest. */
  send(message: Message): void;
  /** Sends the queued messages. Called before entries are applied, because applying may take a while. */
  flushPeers(): void;
  /**
   * Replaces the applied state with an already received snapshot, and restarts the WAL at the snapshot's index. Calls
   * back when both are durable; nothing is saved or applied in between. See snapshots/snapshot-installation.ts.
   */
  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void;
  /**
   * True while storage lags too far behind the applied entries. Call {@link Consensus.resume} once it has caught up.
   */
  readonly isStorageLagging: boolean;
  /** Returns how many bytes of entries may be appended at a time; infinite unless a volume is low on space. */
  windowBytes(): number;
  /** Returns how many more bytes fit on the WAL's volume. */
  walFreeBytes(): number;
  /** Returns the guard that, while `isActive`, inspects each entry that this member appends as leader. */
  guard(): EntryGuard;
  /** Called when a WAL write has failed. The process must exit. */
  walFailed(error: Error): void;
  /** Called at the end of each turn, when its responses can be sent. */
  turnEnded(): void;
  /** Called when a durable WAL write has completed. */
  saved(tookMs: number): void;
}

export interface EntryGuard {
  readonly isActive: boolean;
  /** Returns the data of an entry to insert before the entry that would get this index, or null to insert none. */
  entryBefore(index: number, sizeBytes: number): Uint8Array | null;
  /**
   * Called with each incoming heartbeat response. The next method is called with each outgoing one, and may modify it.
   */
  onHeartbeatResponse(response: Message): void;
  annotateHeartbeatResponse(response: Message): void;
}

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
  readonly counters: MemberCounters;
}

/**
 * The most bytes of forwarded proposals that are buffered while storage lags or a long-running entry is applied. It is
 * well below Raft's limit for uncommitted entries, so that Raft accepts all of them afterwards.
 */
const FORWARDED_BYTES_MAX = 64 * 1024 * 1024;

export class Consensus {
  readonly #raft: RawNode;
  readonly #storage: MemoryLogStorage;
  readonly #callbacks: ConsensusCallbacks;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #log: Log;
  readonly #counters: MemberCounters;
  readonly #reads: ReadIndexBatcher;
  /** ReadIndex rounds that only confirm leadership. They do not wait for entries to be applied. */
  readonly #leadershipChecks: ReadIndexBatcher;
  readonly #commitNotifier: CommitNotifier;
  readonly #appends: AppendBatcher;
  readonly #divergence: DivergenceCheck;
  /** True if messages were queued on the network since its last flush. */
  #hasSent = false;

  /**
   * Proposals waiting for the next turn, for a leader or for storage. Callers limit their number
   * (proposals/pending-proposals.ts).
   */
  #proposals: Proposal[] = [];
  /** Proposals forwarded by peers that wait for storage to catch up, at most {@link FORWARDED_BYTES_MAX}. */
  #forwarded: Message[] = [];
  #forwardedBytes = 0;
  /** Configuration changes waiting for a leader, one for each open call of an operator. */
  #confChanges: { readonly change: ConfChange; readonly isWanted: () => boolean }[] = [];
  /**
   * Bytes appended in the leader's current window. Once the window is full, proposals wait until the entry `#windowEnd`
   * is applied.
   */
  #windowUsedBytes = 0;
  #windowEnd = 0;
  /** Alternates, so that local and forwarded proposals take turns at being first in a window. */
  #areOwnFirst = false;
  #isTurnScheduled = false;
  #isInTurn = false;
  #isStopped = false;

  /** Queue of messages with committed entries. `#appliedCount` entries of the first message are already applied. */
  #applying: Message[] = [];
  #appliedCount = 0;
  #isApplyScheduled = false;
  /** True if proposals were still queued at the end of the last turn, for instance because there was no leader. */
  #haveWaited = false;
  /** True while a single entry has used up a whole turn's work budget and is not fully applied yet. */
  #isApplyBlocked = false;
  #appliedIndex: number;
  /** The term of the last applied entry; 0 if none was applied since the start. */
  #appliedTerm = 0;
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
    this.#log = options.log;
    this.#counters = options.counters;
    const requestReadIndex = (context: Uint8Array): void => this.#raft.readIndex(context);
    const flush = (): void => this.#callbacks.turnEnded();
    this.#reads = new ReadIndexBatcher({ ...options, requestReadIndex, flush });
    this.#leadershipChecks = new ReadIndexBatcher({ ...options, requestReadIndex, flush });
    this.#commitNotifier = new CommitNotifier({
      clock: options.clock,
      timers: options.timers,
      send: (message) => this.#sendHeld(message),
    });
    this.#divergence = new DivergenceCheck(options.raft, options.clock, options.stallMs);
    this.#appends = new AppendBatcher(options, this.#appendCallbacks());
    this.#lastTickMs = options.clock.monotonicMs();
    this.#isSoleVoter = isSoleVoter(options.raft.id, options.storage.initialState().confState);
    this.#appliedIndex = appliedIndex;
  }

  #appendCallbacks(): AppendBatcherCallbacks {
    const callbacks = this.#callbacks;
    return {
      isLeader: () => this.#role === Role.Leader,
      appliedIndex: () => this.#appliedIndex,
      isStorageLagging: () => callbacks.isStorageLagging,
      windowBytes: () => callbacks.windowBytes(),
      walFreeBytes: () => callbacks.walFreeBytes(),
      installSnapshot: (snapshot, hardState, done) => callbacks.installSnapshot(snapshot, hardState, done),
      installed: ({ metadata }) => {
        this.#skipSupersededEntries();
        this.#appliedIndex = metadata.index;
        this.#isSoleVoter = isSoleVoter(this.#raft.id, metadata.confState);
        // Storage does not lag behind the installed state, so held proposals can proceed.
        this.resume();
      },
      stored: (response) => {
        if (response.to === this.#raft.id) this.#stepOwn(response);
        else this.#send(response);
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

  /** The leader of {@link term}, according to Raft. Within a turn both can be newer than {@link leader}. */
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
    return this.#appliedIndex;
  }

  /**
   * The hard state to write with a snapshot marker. Term and vote are those of the newest WAL write. The commit index
   * covers all applied entries, but none that is not in the WAL yet.
   */
  get hardStateForMarker(): HardState {
    const { term, vote, commit } = this.#appends.hardState;
    return { term, vote, commit: index(Math.max(commit, this.#appliedIndex)) };
  }

  get term(): number {
    return this.#raft.term;
  }

  /**
   * A counter that increases when this member enters a new term or grants a vote or pre-vote, which signals an
   * election.
   */
  get electionsSeen(): number {
    return this.#raft.electionsSeen;
  }

  /** True if this member is the leader, as last reported through the callbacks; see {@link leadsInRaft}. */
  get isLeader(): boolean {
    return this.#role === Role.Leader;
  }

  /** True if Raft's role is leader. Within a turn this can be newer than {@link isLeader}. */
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
      this.#appliedTerm === raft.term &&
      this.#appliedIndex === raft.committed &&
      !this.#isStopped
    );
  }

  /** The number of ReadIndex rounds started, and the last round that was confirmed and applied. */
  get readRounds(): Readonly<Pick<ReadIndexBatcher, "confirmed" | "count">> {
    return this.#reads;
  }

  /** Applies a committed configuration change to Raft. Called by `callbacks.apply`. Throws InvalidConfChange. */
  applyConfChange(change: ConfChange): ConfState {
    const confState = this.#raft.applyConfChange(change);
    this.#isSoleVoter = isSoleVoter(this.#raft.id, confState);
    return confState;
  }

  /** Queues a proposal for this turn's batch. If no leader is known, it waits for one. */
  propose(proposal: Proposal): void {
    this.#proposals.push(proposal);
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

  /**
   * Proposes a configuration change like {@link propose}, but only if `isWanted` still holds when a leader is known: an
   * operator who canceled the call may have reconfigured the cluster differently since.
   */
  proposeConfChange(change: ConfChange, isWanted: () => boolean): void {
    this.#confChanges = this.#confChanges.filter((each) => each.isWanted());
    this.#confChanges.push({ change, isWanted });
    this.#schedule();
  }

  /** True while an entry takes many turns to apply. All entries committed or proposed after it wait. */
  get isApplyBlocked(): boolean {
    return this.#isApplyBlocked;
  }

  /**
   * Handles a message from a peer. Messages that Raft rejects, such as a response from an unknown member, are dropped.
   */
  step(message: Message): void {
    if (this.#isStopped || this.#divergence.rejects(message)) return;
    this.#commitNotifier.received(message);
    if (message.type === MessageType.Heartbeat) this.#checkLogRollback(message);
    if (message.type === MessageType.HeartbeatResp && this.leadsInRaft)
      this.#callbacks.guard().onHeartbeatResponse(message);
    if (message.type === MessageType.Prop && this.#exceedsWindow(message)) {
      this.#holdSplit(message);
      return;
    }
    if (message.type === MessageType.Prop && this.mustWait) {
      this.#hold(message);
      return;
    }
    this.#stepPeer(message);
    this.#schedule();
  }

  /** Call before {@link step}. See {@link DivergenceCheck.check}. */
  divergenceIn(message: Message): HistoryDiverged | null {
    return this.#isStopped ? null : this.#divergence.check(message);
  }

  /**
   * Proposes an observer's entries as this member's own. If `term` is not 0, they enter the Raft log in that term or
   * never, as {@link Proposal.proposedTerm} guarantees. Dropped entries are not reported.
   */
  relay(entries: readonly Entry[], term: Term): void {
    const raft = this.#raft;
    if (this.#isStopped || (term !== 0 && term !== raft.term)) return;
    const message = new Message(MessageType.Prop, raft.id, raft.id);
    message.entries = entries;
    // A follower sets the term itself when it forwards the entries.
    if (this.leadsInRaft) message.term = term;
    if (this.#exceedsWindow(message)) this.#holdSplit(message);
    else if (this.leadsInRaft && this.mustWait) this.#hold(message);
    else this.#stepHeld(message);
    this.#schedule();
  }

  /**
   * Call when a client waits for this follower to apply the newest entries. The leader then sends it new commit indexes
   * without delay.
   */
  expediteCommit(follower: NodeId): void {
    this.#commitNotifier.awaited(follower);
  }

  /**
   * Detects a rolled-back log. A heartbeat's commit index never exceeds what this member has acknowledged to that
   * leader, so Raft accepts it unchecked. But a disk restored from an old copy may hold different entries up to that
   * index. Throws EntriesForgotten if this member does not even know the leader's term.
   */
  #checkLogRollback(heartbeat: Message): void {
    const { term, commit } = heartbeat;
    if (commit <= this.#raft.committed || commit > this.#raft.lastIndex) return;
    if (term > this.#raft.term) throw new LogRollbackDetected();
    // Leave entries of earlier terms to be committed by the next append, which Raft checks against the log.
    if (this.#storage.term(commit) !== term) heartbeat.commit = this.#raft.committed;
  }

  #exceedsWindow(message: Message): boolean {
    const windowBytes = this.#callbacks.windowBytes();
    return Number.isFinite(windowBytes) && this.leadsInRaft && entryBytesOf(message) > windowBytes;
  }

  #holdSplit({ to, from, term, entries }: Message): void {
    for (const entry of entries) {
      const part = new Message(MessageType.Prop, to, from);
      part.term = term;
      part.entries = [entry];
      this.#hold(part);
    }
    this.resume();
  }

  #hold(message: Message): void {
    const sizeBytes = messageSizeBytes(message);
    // The first message is always buffered, whatever its size.
    if (this.#forwarded.length > 0 && this.#forwardedBytes + sizeBytes > FORWARDED_BYTES_MAX) {
      this.#log.debug("storage is lagging, dropped a proposal from a peer", { from: message.from.toString(16) });
      return;
    }
    this.#forwarded.push(message);
    this.#forwardedBytes += sizeBytes;
  }

  /**
   * Passes a buffered proposal to Raft, which may drop it if the leader was lost meanwhile. The request then times out
   * on the member that forwarded it.
   */
  #stepHeld(message: Message): void {
    try {
      this.#stepPeer(message);
    } catch (error) {
      if (!(error instanceof ProposalDropped)) throw error;
      this.#log.debug("dropped a proposal of a peer", { from: message.from.toString(16), error });
    }
  }

  #stepPeer(message: Message): void {
    const raft = this.#raft;
    const isAppended =
      message.type === MessageType.Prop && this.leadsInRaft && (message.term === 0 || message.term === raft.term);
    if (isAppended && this.#callbacks.guard().isActive) {
      const entryOf = (data: Uint8Array): Entry => new Entry(EntryType.Normal, 0 as Term, index(0), data);
      message.entries = this.#withGuardEntries(message.entries, ({ data }) => data.length, entryOf);
    }
    try {
      raft.step(message);
      if (isAppended) this.#fillWindow(entryBytesOf(message));
    } catch (error) {
      if (!(error instanceof UnknownPeer || error instanceof LocalMessageFromPeer)) throw error;
      this.#log.debug("dropped a message from a peer", { from: message.from.toString(16), error });
    }
  }

  /** Returns the entries that the leader is about to append, with the guard's entries inserted among them. */
  #withGuardEntries<Item>(
    items: readonly Item[],
    sizeOf: (item: Item) => number,
    itemOf: (data: Uint8Array) => Item,
  ): Item[] {
    const guard = this.#callbacks.guard();
    const firstIndex = this.#raft.lastIndex + 1;
    const gated: Item[] = [];
    for (const item of items) {
      const before = guard.entryBefore(firstIndex + gated.length, sizeOf(item));
      if (before !== null) gated.push(itemOf(before));
      gated.push(item);
    }
    return gated;
  }

  /** Counts entries that the leader has appended against the current window. */
  #fillWindow(sizeBytes: number): void {
    const windowBytes = this.#callbacks.windowBytes();
    if (windowBytes === Number.POSITIVE_INFINITY) return;
    this.#windowUsedBytes += sizeBytes;
    if (this.#windowUsedBytes >= windowBytes) this.#windowEnd = this.#raft.lastIndex;
  }

  #openWindow(): void {
    this.#windowUsedBytes = 0;
    this.#windowEnd = 0;
    this.#areOwnFirst = !this.#areOwnFirst;
    if (this.#areOwnFirst && this.leadsInRaft) this.#proposeAll();
    this.resume();
  }

  /** True if Raft has accepted the snapshot at this index and is about to request its installation. */
  isInstalling(snapshotIndex: number): boolean {
    return this.#raft.pendingSnapshotIndex === snapshotIndex;
  }

  /**
   * Call when a peer has connected. A leader sends heartbeats immediately, because it replicates entries only after the
   * peer responds.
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

  /** The replication progress of each member; empty unless this member is the leader. */
  get progress(): readonly ProgressStatus[] {
    return this.raftStatus.progress;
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
    // A leader with a stalled WAL sends no heartbeats, so that the followers elect a leader with a working disk. Raft
    // is not ticked then and cannot notice a lost quorum, so `lastTickMs` stops advancing and LeaderLease stops
    // trusting this leader.
    if (!this.#appends.isStalled() && !this.#divergence.isPaused) {
      this.#lastTickMs = this.#clock.monotonicMs();
      this.#raft.tick();
    }
    // Reads blocked by a long-running entry do not time out; they are served once it is applied.
    if (!this.#isApplyBlocked) this.#reads.tick(this.#leader !== NO_NODE);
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

  /** Starts an election immediately. A sole voter need not wait for the election timeout. */
  campaign(): void {
    if (this.#isStopped) return;
    this.#raft.campaign();
    this.#turn();
  }

  /** Call when storage has made progress. Resumes buffered proposals, unless storage still lags too far. */
  resume(): void {
    if (this.#isStopped || this.mustWait) return;
    let count = 0;
    for (; count < this.#forwarded.length && !this.mustWait; count++) {
      const message = this.#forwarded[count]!;
      this.#forwardedBytes -= messageSizeBytes(message);
      this.#stepHeld(message);
    }
    this.#forwarded.splice(0, count);
    this.#schedule();
  }

  /** Fails the waiting reads. Nothing is proposed or applied afterwards. */
  stop(): void {
    this.#isStopped = true;
    this.#proposals = [];
    this.#forwarded = [];
    this.#confChanges = [];
    this.#reads.stop();
    this.#leadershipChecks.stop();
  }

  /** True while a durable WAL write is in progress. */
  get isSaving(): boolean {
    return this.#appends.isSaving;
  }

  /** See {@link AppendBatcher.savingSinceMs}. */
  get savingSinceMs(): number | null {
    return this.#appends.savingSinceMs;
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
      if (this.#isWindowOver) this.#openWindow();
      if (this.#leader !== NO_NODE) {
        this.#proposeAll();
        this.#reads.begin();
        this.#leadershipChecks.begin();
      }
      this.#drain();
    } while (this.#hasMoreWork());
    this.#haveWaited = this.#proposals.length > 0;
    this.#isInTurn = false;
    this.#callbacks.turnEnded();
  }

  /**
   * True if new proposals must wait: earlier entries are being applied slowly, and a long apply backlog would get
   * clients rejected.
   */
  get mustWait(): boolean {
    return this.#isApplyBlocked || this.#windowEnd > 0 || this.#callbacks.isStorageLagging;
  }

  get #isWindowOver(): boolean {
    return this.#windowEnd > 0 && (this.#appliedIndex >= this.#windowEnd || !this.leadsInRaft);
  }

  /**
   * True if the turn must loop again: a response sent while applying may have triggered a new request synchronously.
   */
  #hasMoreWork(): boolean {
    if (this.#isStopped) return false;
    if (this.#isWindowOver) return true;
    const mayPropose = this.#proposals.length > 0 && !this.mustWait;
    const mayAsk = this.#reads.mayBegin || this.#leadershipChecks.mayBegin;
    const isWaiting = mayPropose || this.#confChanges.length > 0 || mayAsk;
    return (isWaiting && this.#leader !== NO_NODE) || this.#raft.hasReady();
  }

  #proposeAll(): void {
    for (const { change, isWanted } of this.#confChanges.splice(0)) {
      if (!isWanted()) continue;
      if (!isAccepted(() => this.#raft.proposeConfChange(change))) this.#callbacks.changeDropped(change);
    }
    if (this.#proposals.length === 0 || this.mustWait) return;
    const proposals = this.#takeProposals();
    const { term } = this.#raft;
    const datas: Uint8Array[] = [];
    for (let i = 0; i < proposals.length; i++) {
      const proposal = proposals[i]!;
      if (proposal.isAbandoned || (this.#haveWaited && !proposal.isWanted) || !this.#mayPropose(proposal)) continue;
      proposal.proposedTerm = term;
      datas.push(proposal.data);
    }
    if (datas.length === 0 || this.#proposeBatch(datas)) return;
    if (this.#raft.lead === NO_NODE) {
      // The leader was lost during this turn. The proposals wait for the next leader.
      for (const proposal of proposals) proposal.proposedTerm = 0;
      this.#proposals = proposals.concat(this.#proposals);
      return;
    }
    this.#log.warn(`raft dropped ${datas.length} proposals`);
    this.#callbacks.proposalsDropped(proposals.filter(({ proposedTerm }) => proposedTerm === term));
  }

  /** Dequeues all waiting proposals, or, on a leader that is low on disk space, as many as fill its window. */
  #takeProposals(): Proposal[] {
    const proposals = this.#proposals;
    let leftBytes = this.#callbacks.windowBytes() - this.#windowUsedBytes;
    if (leftBytes === Number.POSITIVE_INFINITY || !this.leadsInRaft) {
      this.#proposals = [];
      return proposals;
    }
    let count = 0;
    do leftBytes -= proposals[count++]!.data.length;
    while (leftBytes > 0 && count < proposals.length);
    return proposals.splice(0, count);
  }

  /** Returns false if Raft dropped the proposals. */
  #proposeBatch(datas: Uint8Array[]): boolean {
    const isLeader = this.leadsInRaft;
    const batch =
      isLeader && this.#callbacks.guard().isActive
        ? this.#withGuardEntries(
            datas,
            (data) => data.length,
            (data) => data,
          )
        : datas;
    if (!isAccepted(() => this.#raft.proposeBatch(batch))) return false;
    if (isLeader && Number.isFinite(this.#callbacks.windowBytes())) {
      this.#fillWindow(batch.reduce((sum, { length }) => sum + length, 0));
    }
    return true;
  }

  /** Checks Raft's own state, because Raft may have stepped down in this turn without having reported it yet. */
  #mayPropose({ leaderTerm }: Proposal): boolean {
    return leaderTerm === null || (this.#raft.role === Role.Leader && this.#raft.term === leaderTerm);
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
          this.#send(message);
        }
      }
      assert(voteRequests.length === 0, "a candidate's new term is written to the WAL");
      // Send messages first, because peers take longest to respond, then start the WAL write. Both proceed while the
      // already committed entries are applied.
      this.#flushPeers();
      this.#appends.pump();
      this.#flushPeers();
      if (applying !== null) this.#apply(applying);
    }
    // Start the appends that queued up during the last WAL write, even if Raft has nothing new.
    this.#appends.pump();
    this.#flushPeers();
    this.#reads.release(this.#appliedIndex);
    this.#leadershipChecks.release(Number.POSITIVE_INFINITY);
  }

  /** Sends a message with the next flush, or later if it only carries the commit index (peer-network.ts). */
  #send(message: Message): void {
    if (this.#commitNotifier.holds(message)) return;
    if (message.type === MessageType.HeartbeatResp) this.#callbacks.guard().annotateHeartbeatResponse(message);
    this.#callbacks.send(message);
    this.#hasSent = true;
  }

  #sendHeld(message: Message): void {
    if (this.#isStopped || this.#appends.isStalled()) return;
    this.#callbacks.send(message);
    this.#callbacks.flushPeers();
  }

  #flushPeers(): void {
    if (!this.#hasSent) return;
    this.#hasSent = false;
    this.#callbacks.flushPeers();
  }

  #apply(message: Message): void {
    this.#applying.push(message);
    if (this.#applying.length === 1) this.#applySlice();
  }

  /** Applies committed entries until this turn's work budget is spent, and continues in the next turn. */
  #applySlice(): void {
    // Nothing is applied to a state that a snapshot is about to replace.
    while (this.#applying.length > 0 && !this.#isStopped && this.#raft.pendingSnapshotIndex === 0) {
      const { entries, responses } = this.#applying[0]!;
      const before = this.#appliedCount;
      const count = this.#callbacks.apply(entries, before);
      this.#isApplyBlocked = count === before;
      if (count > before) this.#appliedTo(entries[count - 1]!);
      if (count < entries.length) {
        this.#appliedCount = count;
        this.#scheduleApply();
        return;
      }
      this.#appliedCount = 0;
      this.#applying.shift();
      for (const response of responses) this.#raft.step(response);
    }
  }

  #scheduleApply(): void {
    if (this.#isApplyScheduled) return;
    this.#isApplyScheduled = true;
    this.#timers.nextTurn(this.#applyNext);
  }

  readonly #applyNext = (): void => {
    this.#isApplyScheduled = false;
    if (this.#isStopped) return;
    const wasApplyBlocked = this.#isApplyBlocked;
    this.#isInTurn = true;
    this.#applySlice();
    this.#isInTurn = false;
    if (wasApplyBlocked && !this.#isApplyBlocked) this.resume();
    this.#turn();
  };

  #appliedTo({ index, term }: Entry): void {
    this.#appliedIndex = index;
    if (term === this.#appliedTerm) return;
    this.#appliedTerm = term;
    this.#reads.termBegan();
  }

  /**
   * Discards queued entries that an installed snapshot already covers. Raft still expects their apply acknowledgements.
   */
  #skipSupersededEntries(): void {
    const passed = this.#applying;
    this.#applying = [];
    this.#appliedCount = 0;
    this.#isApplyBlocked = false;
    for (const { responses } of passed) for (const response of responses) this.#raft.step(response);
  }

  /** Passes this member's own response to Raft, which rejects it once the member has applied its own removal. */
  #stepOwn(response: Message): void {
    try {
      this.#raft.step(response);
    } catch (error) {
      if (!(error instanceof UnknownPeer)) throw error;
    }
  }

  #leaderChanged(leader: NodeId, role: Role): void {
    this.#role = role;
    this.#commitNotifier.clear();
    if (leader !== this.#leader) {
      this.#leader = leader;
      this.#reads.failRound("LeaderChanged");
      this.#leadershipChecks.failRound("LeaderChanged");
    }
    this.#callbacks.leaderChanged(leader, role);
  }
}

/** Returns false if Raft dropped the proposal, which then has no effect. */
function isAccepted(propose: () => void): boolean {
  try {
    propose();
    return true;
  } catch (error) {
    if (error instanceof ProposalDropped) return false;
    throw error;
  }
}

/** True for messages that tell a follower its leader is alive. Dropping one is safe, because the next follows soon. */
function resetsElectionTimer({ type }: Message): boolean {
  return type === MessageType.App || type === MessageType.Heartbeat;
}

function isSoleVoter(id: NodeId, state: ConfState): boolean {
  return state.voters.length === 1 && state.voters[0] === id && state.votersOutgoing.length === 0;
}
