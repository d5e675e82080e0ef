/**
 * The turn of a member: once per turn of the event loop it gives raft all new proposals, writes the log once, sends each other
 * member its messages, and applies what is committed. None of this happens once per request.
 *
 *   proposals of the turn ─▶ raft ─▶ ready ─┬─▶ log: one durable write, while more proposals gather ─┐
 *                                           ├─▶ other members                                        │ durable
 *                                           └─▶ committed entries ─▶ owner.apply                     ▼
 *                                                     ▲                                         raft: commit
 *                                                     └──────────────────────────────────────────────┘
 *
 * Group commit needs no timer: the next write takes all proposals that gathered during the last one (wal-writer.ts).
 *
 * Invariants:
 *  - an entry is applied only when it is committed, and a single voter commits only what is durable in its own log: clients
 *    never see, nor are told of, a write that a crash could still undo;
 *  - entries that take longer to apply than a turn may last go on in the next turns. Entries committed after them wait;
 *    heartbeats, votes and the log do not;
 *  - each round of linearizable reads has an id that is never used again, and its answer counts only for reads that were
 *    waiting when the round began: a late answer to an earlier round could be older than a write the client knows of;
 *  - this member asks for votes only when its new term and its vote for itself are durable. Otherwise it could forget in a
 *    crash that it was a candidate, be elected twice in one term, and write different entries under the same index and term;
 *  - a failed write of the log is reported once to the owner, which ends the process: what the disk holds is unknown then;
 *  - while storage is too far behind the applied entries, nothing new goes into the log, neither from clients nor from the
 *    leader. Proposals wait, so that memory is bounded and no client is refused because the disk is slow. Votes are
 *    still saved;
 *  - a leader whose volume has little room appends one window of entries, and the next when that is applied.
 *
 * Everything here is synchronous but the log's answers. What the entries mean is not known here.
 */

import { assert, type Clock, type Log, type Timers } from "@quorate/platform";
import {
  type ConfChange,
  type ConfState,
  EntriesForgotten,
  Entry,
  EntryType,
  type HardState,
  type HistoryDiverged,
  index,
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LocalMessageFromPeer,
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
  /** The entry's data; immutable from here on. */
  readonly data: Uint8Array;
  /** The proposal was given up before raft got it, and will not be proposed. */
  isAbandoned: boolean;
  /**
   * False once the client that waited for it has hung up. Such a proposal is not made late: the client may have written
   * something else through another member since. Always true for proposals without a client.
   */
  readonly isWanted: boolean;
  /**
   * If set, only the leader of this term may propose it, and a follower does not forward it. It says something that was true
   * by that leader's clock, for instance that a lease has expired; the next leader may know of a renewal.
   */
  readonly leaderTerm: number | null;
  /**
   * The term in which raft was given the proposal; 0 before that. Set here. The proposal can enter the log only in this term, so
   * it is lost when an entry of a later term is applied first.
   */
  proposedTerm: number;
}

export interface ConsensusCallbacks {
  /**
   * Committed entries in order, each once, from `entries[first]` on: as many as one turn has time for. Returns how many of
   * `entries` are applied by now; is called again with that in the next turn if there are more.
   */
  apply(entries: readonly Entry[], first: number): number;
  leaderChanged(leader: NodeId, role: Role): void;
  /** Raft refused these proposals, for instance because leadership is being handed over. They will not be proposed. */
  proposalsDropped(proposals: readonly Proposal[]): void;
  changeDropped(change: ConfChange): void;
  /** Gives the network a message for another member; it leaves with the next `flushPeers` at the latest. */
  send(message: Message): void;
  /** Sends what was given to `send`. Called before entries are applied, because that may take a while. */
  flushPeers(): void;
  /**
   * Replaces the applied state by the snapshot's, which the owner has received already, and begins the log anew behind it.
   * Calls back when both are durable; nothing is saved or applied in between. See snapshots/snapshot-installation.ts.
   */
  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void;
  /** Storage is too far behind the applied entries. Once it has caught up, the owner calls {@link Consensus.resume}. */
  readonly isStorageLagging: boolean;
  /** Bytes of entries that may enter the log at a time; infinite unless a volume has little room. */
  windowBytes(): number;
  /** Bytes that the log's volume can still take. */
  walFreeBytes(): number;
  /** While `isActive`, it sees each entry that this member appends as the leader. */
  guard(): EntryGuard;
  /** The log could not be written; the process must end. */
  walFailed(error: Error): void;
  /** This turn's work is done: its answers can be sent. */
  turnEnded(): void;
  /** A durable write of the log has ended. */
  saved(tookMs: number): void;
}

export interface EntryGuard {
  readonly isActive: boolean;
  /** The data of an entry to append before the one that would get this index; null for none. */
  entryBefore(index: number, sizeBytes: number): Uint8Array | null;
  /** Gets each answer to a heartbeat that arrives, and each that leaves, which it may change. */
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
  /** etcd's: 5 s + 2 election timeouts. */
  readonly requestTimeoutMs: number;
  /** A leader whose log has made no progress for this long sends no more heartbeats. The election timeout. */
  readonly stallMs: number;
  readonly counters: MemberCounters;
}

/**
 * Bytes of forwarded proposals kept while storage is behind or an entry takes long. Well below the limit that raft has for
 * uncommitted entries, so that it takes all of them afterwards.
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
  /** Rounds that only prove who leads; they wait for nothing to be applied. */
  readonly #leadershipChecks: ReadIndexBatcher;
  readonly #commitNotifier: CommitNotifier;
  readonly #appends: AppendBatcher;
  readonly #divergence: DivergenceCheck;
  /** The network was given messages since its last flush. */
  #hasSent = false;

  /** They wait for the next turn, for a leader or for storage. Whoever makes them limits their number (proposals/pending-proposals.ts). */
  #proposals: Proposal[] = [];
  /** Proposals forwarded by other members, which wait for storage to catch up: {@link FORWARDED_BYTES_MAX} at most. */
  #forwarded: Message[] = [];
  #forwardedBytes = 0;
  /** Configuration changes that wait until a leader is known, one for each call of an operator that is still open. */
  #confChanges: { readonly change: ConfChange; readonly isWanted: () => boolean }[] = [];
  /** Bytes appended in the leader's present window. Once it is full, proposals wait until the entry `#windowEnd` is applied. */
  #windowUsedBytes = 0;
  #windowEnd = 0;
  /** This member's proposals and forwarded ones take turns at being the first in a window. */
  #areOwnFirst = false;
  #isTurnScheduled = false;
  #isInTurn = false;
  #isStopped = false;

  /** Messages with committed entries, in order. `#appliedCount` entries of the first message are applied. */
  #applying: Message[] = [];
  #appliedCount = 0;
  #isApplyScheduled = false;
  /** The last turn ended with proposals that could not be made, for instance because there was no leader. */
  #haveWaited = false;
  /** One entry has taken a whole turn's time and is not applied yet. */
  #isApplyBlocked = false;
  #appliedIndex: number;
  /** Term of the last entry applied here; 0 before the first since the start. */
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
        // Storage is not behind the new state.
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

  /** The leader of {@link term}. Within a turn both can be ahead of {@link leader}. */
  get leaderInRaft(): NodeId {
    return this.#raft.lead;
  }

  get commitIndex(): number {
    return this.#raft.committed;
  }

  /** The end of the log, committed or not. */
  get lastEntry(): { readonly term: number; readonly index: number } {
    return this.#raft.lastEntryId;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /**
   * The hard state to write with a snapshot mark: term and vote are those of the newest write, and the commit index covers
   * everything applied but nothing that is not in the log yet.
   */
  get hardStateForMarker(): HardState {
    const { term, vote, commit } = this.#appends.hardState;
    return { term, vote, commit: index(Math.max(commit, this.#appliedIndex)) };
  }

  get term(): number {
    return this.#raft.term;
  }

  /** Rises when this member enters a term and when it gives or promises its vote: an election is going on. */
  get electionsSeen(): number {
    return this.#raft.electionsSeen;
  }

  /** This member leads, as far as the rest of it has been told; see {@link leadsInRaft}. */
  get isLeader(): boolean {
    return this.#role === Role.Leader;
  }

  /** Raft's own view, which within a turn can be ahead of {@link isLeader}. */
  get leadsInRaft(): boolean {
    return this.#raft.role === Role.Leader;
  }

  /**
   * A linearizable read may be answered at once, without a round. That holds for a lone voter that leads and has applied
   * everything committed, its own term's first entry included: only this member can have confirmed a write to any client.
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

  /** How many rounds of linearizable reads have begun, and the last one that was confirmed and applied. */
  get readRounds(): Readonly<Pick<ReadIndexBatcher, "confirmed" | "count">> {
    return this.#reads;
  }

  /** Puts a committed configuration change in force. Called by `callbacks.apply`. Throws InvalidConfChange. */
  applyConfChange(change: ConfChange): ConfState {
    const confState = this.#raft.applyConfChange(change);
    this.#isSoleVoter = isSoleVoter(this.#raft.id, confState);
    return confState;
  }

  /** Proposes together with everything else of this turn, or, while no leader is known, as soon as there is one. */
  propose(proposal: Proposal): void {
    this.#proposals.push(proposal);
    this.#schedule();
  }

  /** Tells the waiter when it may read: at once if that is safe, otherwise when a round that began after this call is confirmed. */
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
   * Tells the waiter when a quorum has confirmed, after this call, that it still follows the leader known here. For a leader that
   * is not sure whether it still leads. Unlike {@link read} this waits for nothing to be applied.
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
   * Proposes a configuration change like {@link propose}, but only if `isWanted` still holds when a leader is known: an operator
   * who gave up may have changed the cluster in another way since.
   */
  proposeConfChange(change: ConfChange, isWanted: () => boolean): void {
    this.#confChanges = this.#confChanges.filter((each) => each.isWanted());
    this.#confChanges.push({ change, isWanted });
    this.#schedule();
  }

  /** An entry is taking many turns to apply; everything committed or proposed after it waits. */
  get isApplyBlocked(): boolean {
    return this.#isApplyBlocked;
  }

  /** Takes a message from another member. What raft refuses, such as an answer from an unknown member, is dropped. */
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
   * Proposes an observer's entries as this member's own. With a `term` other than 0 they enter the log in that term or never, as
   * {@link Proposal.proposedTerm} promises. Nobody is told if they are dropped.
   */
  relay(entries: readonly Entry[], term: Term): void {
    const raft = this.#raft;
    if (this.#isStopped || (term !== 0 && term !== raft.term)) return;
    const message = new Message(MessageType.Prop, raft.id, raft.id);
    message.entries = entries;
    // A follower adds the term when it forwards them.
    if (this.leadsInRaft) message.term = term;
    if (this.#exceedsWindow(message)) this.#holdSplit(message);
    else if (this.leadsInRaft && this.mustWait) this.#hold(message);
    else this.#stepHeld(message);
    this.#schedule();
  }

  /** Call when somebody waits until this follower has applied the newest entries: a leader tells it of commits at once then. */
  expediteCommit(follower: NodeId): void {
    this.#commitNotifier.awaited(follower);
  }

  /**
   * A heartbeat's commit index is no higher than what this member has confirmed to that leader, so raft takes it unchecked. But a disk
   * that was put back from an old copy may have other entries there. Throws EntriesForgotten if it has not even the leader's term.
   */
  #checkLogRollback(heartbeat: Message): void {
    const { term, commit } = heartbeat;
    if (commit <= this.#raft.committed || commit > this.#raft.lastIndex) return;
    if (term > this.#raft.term) throw new EntriesForgotten();
    // Entries of earlier terms are committed by the next append, which is compared with the log.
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
    // A single forwarded message may have any size.
    if (this.#forwarded.length > 0 && this.#forwardedBytes + sizeBytes > FORWARDED_BYTES_MAX) {
      this.#log.debug("storage is lagging, dropped a proposal from a peer", { from: message.from.toString(16) });
      return;
    }
    this.#forwarded.push(message);
    this.#forwardedBytes += sizeBytes;
  }

  /** Raft may refuse a held message: there may be no leader by now. The member that forwarded it runs into its timeout. */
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

  /** The entries that the leader is about to append, with those that the gate puts among them. */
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

  /** Call when the leader has appended entries of this size. */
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

  /** True if raft has taken up the snapshot at this index and is about to hand it to the owner. */
  isInstalling(snapshotIndex: number): boolean {
    return this.#raft.pendingSnapshotIndex === snapshotIndex;
  }

  /** Call when another member has connected: it hears from its leader at once, whose entries wait for its answer. */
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

  /** Asks the leader to hand over to `to`; proposals are dropped until it has, or until an election timeout has passed. */
  transferLeadership(to: NodeId): void {
    this.#raft.transferLeadership(to);
    this.#schedule();
  }

  /** Monotonic time of the last tick that raft got. Stands still while this leader's log makes no progress. */
  get lastTickMs(): number {
    return this.#lastTickMs;
  }

  get role(): Role {
    return this.#role;
  }

  /** The leader's view of the members; empty elsewhere. */
  get progress(): readonly ProgressStatus[] {
    return this.raftStatus.progress;
  }

  get raftStatus(): Status {
    return this.#raft.status();
  }

  /** The configuration in force in raft. */
  get confState(): ConfState {
    return this.#raft.status().config;
  }

  /** Applies what the log already says is committed. Once, before the first tick. */
  begin(): void {
    this.#turn();
  }

  /** One heartbeat interval has passed. */
  tick(): void {
    // A leader that cannot write its log sends no heartbeats, so that the others elect one that can. Raft gets no ticks then
    // and does not notice a lost quorum, so `lastTickMs` stands still and LeaderCertainty no longer trusts this leader.
    if (!this.#appends.isStalled() && !this.#divergence.isPaused) {
      this.#lastTickMs = this.#clock.monotonicMs();
      this.#raft.tick();
    }
    // Reads that wait for a long entry are answered once it is applied; they don't time out.
    if (!this.#isApplyBlocked) this.#reads.tick(this.#leader !== NO_NODE);
    this.#leadershipChecks.tick(this.#leader !== NO_NODE);
    this.#turn();
  }

  /** Skips this many ticks of the first election timeout, for a member that has just started. */
  advanceElection(ticks: number): void {
    for (let i = 0; i < ticks; i++) this.#raft.tick();
  }

  /** Call when the leader's process seems to have ended: this member may then vote at once, without waiting for the election timeout. */
  forgetLeader(): void {
    if (this.#isStopped) return;
    this.#raft.forgetLeader();
    this.#schedule();
  }

  /** See {@link RawNode.trustLogOf}. */
  trustLogOf(id: NodeId): void {
    this.#raft.trustLogOf(id);
  }

  /** Starts an election now: a single voter need not wait to find out that it is alone. */
  campaign(): void {
    if (this.#isStopped) return;
    this.#raft.campaign();
    this.#turn();
  }

  /** Call when storage has caught up a little: proposals that were held back go on, unless it is still too far behind. */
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

  /** True while a durable write is under way. */
  get isSaving(): boolean {
    return this.#appends.isSaving;
  }

  /** As {@link LogAppends.savingSinceMs}. */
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

  /** New proposals must wait: entries committed before them are applied only slowly, and a long backlog has clients refused. */
  get mustWait(): boolean {
    return this.#isApplyBlocked || this.#windowEnd > 0 || this.#callbacks.isStorageLagging;
  }

  get #isWindowOver(): boolean {
    return this.#windowEnd > 0 && (this.#appliedIndex >= this.#windowEnd || !this.leadsInRaft);
  }

  /** The turn has more to do: an answer given while applying may have led to a new request at once. */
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
      // The leader was lost in this very turn. The proposals wait for the next leader.
      for (const proposal of proposals) proposal.proposedTerm = 0;
      this.#proposals = proposals.concat(this.#proposals);
      return;
    }
    this.#log.warn(`raft dropped ${datas.length} proposals`);
    this.#callbacks.proposalsDropped(proposals.filter(({ proposedTerm }) => proposedTerm === term));
  }

  /** Takes all waiting proposals; on a leader whose volume has little room, those that fill its window. */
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

  /** False if raft refused them. */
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

  /** Asks raft itself, which may have stepped down in this turn before the rest of the member was told. */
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
      // Messages leave first, because the other members' answers take longest, and then the disk starts to write. Both work
      // while the entries that are already committed are applied.
      this.#flushPeers();
      this.#appends.pump();
      this.#flushPeers();
      if (applying !== null) this.#apply(applying);
    }
    // Messages for the log that gathered during a write go on even if raft has nothing new.
    this.#appends.pump();
    this.#flushPeers();
    this.#reads.release(this.#appliedIndex);
    this.#leadershipChecks.release(Number.POSITIVE_INFINITY);
  }

  /** Sends to another member with the next flush, or later if the message only tells the commit index (peer-network.ts). */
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

  /** Applies committed entries for as long as a turn may last; the next turn goes on. */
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

  /** Entries that waited to be applied are part of the snapshot that has replaced the state. Raft still expects to hear of them. */
  #skipSupersededEntries(): void {
    const passed = this.#applying;
    this.#applying = [];
    this.#appliedCount = 0;
    this.#isApplyBlocked = false;
    for (const { responses } of passed) for (const response of responses) this.#raft.step(response);
  }

  /** Raft refuses answers of the member itself once that has applied its own removal. */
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

/** False if raft refused the proposal, which then has no effect. */
function isAccepted(propose: () => void): boolean {
  try {
    propose();
    return true;
  } catch (error) {
    if (error instanceof ProposalDropped) return false;
    throw error;
  }
}

/** Followers take these messages as a sign that their leader is alive. Dropping one is safe: the next follows soon. */
function resetsElectionTimer({ type }: Message): boolean {
  return type === MessageType.App || type === MessageType.Heartbeat;
}

function isSoleVoter(id: NodeId, state: ConfState): boolean {
  return state.voters.length === 1 && state.voters[0] === id && state.votersOutgoing.length === 0;
}
