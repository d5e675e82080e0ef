/**
 * The interface through which a member drives its Raft node: pass in ticks, proposals and messages, take a Ready,
 * process it, and report completion. No call blocks, and nothing runs between calls.
 *
 * Synchronous mode:
 *
 *   ready = node.ready()
 *   persist ready.snapshot, .hardState and .entries; fsync if .mustSync
 *   send ready.messages
 *   apply ready.committedEntries
 *   node.advance(ready)
 *
 * Asynchronous mode (asyncStorageWrites):
 *
 *   ready = node.ready()
 *   send ready.messages: peer messages immediately, MsgStorageAppend to the log writer, MsgStorageApply to the state machine
 *   when a storage message completes, deliver its `responses`: step those addressed to this node, send the others
 *   (a node that has removed itself rejects its own responses with UnknownPeer)
 *
 * In asynchronous mode several Readies may be in flight. The log writer and the state machine must each process their
 * messages in order and lose none. Before the responses of a MsgStorageAppend are delivered, the writer must make its
 * contents durable: the snapshot, the hard state (if its term is not 0) and the entries.
 *
 * In asynchronous mode, a leader sends entries to its followers in parallel with its own disk write. In synchronous
 * mode, all messages wait for the write, because a Ready does not mark which of them could be sent earlier.
 *
 * When the caller applies a committed configuration entry, it calls `applyConfChange` to accept the change, or skips
 * the call to reject it.
 */

import { assert } from "@quorate/platform";
import { checkMessage } from "./check-message.ts";
import { encodeConfChange, encodeConfChangeV2 } from "./codec.ts";
import type { RaftConfig } from "./config.ts";
import { LocalMessageFromPeer, ProposalDropped, UnknownPeer } from "./errors.ts";
import type { SameData } from "./log.ts";
import { entriesSizeBytes } from "./log.ts";
import {
  isLocalThread,
  isLocalType,
  isResponseType,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  Message,
  MessageType,
  NO_MESSAGES,
  type Snapshot,
} from "./message.ts";
import type { ProgressState } from "./progress.ts";
import { Raft, type ReadState, Role } from "./raft.ts";
import {
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  Entry,
  type EntryId,
  EntryType,
  type HardState,
  type Index,
  isConfChangeV2,
  NO_NODE,
  type NodeId,
  type Term,
} from "./types.ts";

/** The leader and the role of a node, which need not survive a restart. */
export interface SoftState {
  readonly lead: NodeId;
  readonly role: Role;
}

/** The batch of work that RawNode hands to its caller: what to store, send and apply. */
export class Ready {
  /** Null if unchanged since the last Ready. */
  readonly softState: SoftState | null;
  /** The hard state to persist, together with `entries`, before `messages` are sent. Null if unchanged. */
  readonly hardState: HardState | null;
  readonly readStates: readonly ReadState[];
  /**
   * The entries to persist. They replace all stored entries from the first entry's index on. The caller owns the array.
   */
  readonly entries: readonly Entry[];
  /** The snapshot to persist and apply before `entries`, or null. */
  readonly snapshot: Snapshot | null;
  /**
   * The entries to apply. In synchronous mode they may also be in `entries`: durable on a quorum, but not yet on this
   * node.
   */
  readonly committedEntries: readonly Entry[];
  readonly messages: readonly Message[];
  /**
   * True if the write must be fsynced before the messages are sent. A write that changes only the commit index needs no
   * fsync.
   */
  readonly mustSync: boolean;

  constructor(fields: {
    softState: SoftState | null;
    hardState: HardState | null;
    readStates: readonly ReadState[];
    entries: readonly Entry[];
    snapshot: Snapshot | null;
    committedEntries: readonly Entry[];
    messages: readonly Message[];
    mustSync: boolean;
  }) {
    this.softState = fields.softState;
    this.hardState = fields.hardState;
    this.readStates = fields.readStates;
    this.entries = fields.entries;
    this.snapshot = fields.snapshot;
    this.committedEntries = fields.committedEntries;
    this.messages = fields.messages;
    this.mustSync = fields.mustSync;
  }
}

export interface BasicStatus {
  readonly id: NodeId;
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: Index;
  readonly applied: Index;
  readonly lead: NodeId;
  readonly role: Role;
  readonly leadTransferee: NodeId;
  /** Data bytes proposed to this leader and not yet applied. */
  readonly uncommittedSizeBytes: number;
}

/** A leader's view of one member; `text` is etcd's rendering of it. */
export interface ProgressStatus {
  readonly id: NodeId;
  readonly match: Index;
  readonly next: Index;
  readonly state: ProgressState;
  readonly isLearner: boolean;
  readonly recentActive: boolean;
  readonly pendingSnapshot: Index;
  readonly text: string;
}

export interface Status extends BasicStatus {
  readonly config: ConfState;
  /** Each member's progress, sorted by ID. Empty unless this node is the leader. */
  readonly progress: readonly ProgressStatus[];
}

export class RawNode {
  readonly #raft: Raft;
  readonly #isAsync: boolean;
  #prevSoftState: SoftState;
  #prevHardState: HardState;
  /** In synchronous mode: the messages to this node itself that `advance` delivers. */
  #stepsOnAdvance: Message[] = [];
  /** In synchronous mode: the Ready that was taken and not yet advanced. */
  #outstanding: Ready | null = null;

  /** Reads the stored state and starts as a follower. Throws InvalidConfig. */
  constructor(config: RaftConfig) {
    this.#raft = new Raft(config);
    this.#isAsync = config.asyncStorageWrites;
    this.#prevSoftState = { lead: this.#raft.lead, role: this.#raft.role };
    this.#prevHardState = this.#raft.hardState();
  }

  get id(): NodeId {
    return this.#raft.id;
  }

  get term(): Term {
    return this.#raft.term;
  }

  /** The leader's ID, or 0 if unknown. */
  get lead(): NodeId {
    return this.#raft.lead;
  }

  get role(): Role {
    return this.#raft.role;
  }

  /** Incremented when this node enters a term or grants a vote or pre-vote. */
  get electionsSeen(): number {
    return this.#raft.electionsSeen;
  }

  get committed(): Index {
    return this.#raft.raftLog.committed;
  }

  get applied(): Index {
    return this.#raft.raftLog.applied;
  }

  get lastEntryId(): EntryId {
    return this.#raft.raftLog.lastEntryId();
  }

  get lastIndex(): Index {
    return this.#raft.raftLog.lastIndex();
  }

  /** Index of a snapshot from the leader that was accepted and is not known to be durable yet; 0: none. */
  get pendingSnapshotIndex(): Index {
    return this.#raft.raftLog.unstableSnapshotIndex();
  }

  /** The target of the leadership transfer in progress, or 0. */
  get leadTransferee(): NodeId {
    return this.#raft.leadTransferee;
  }

  /**
   * The voters of which a majority must be in this node's term to confirm its commit index as a read index. Null unless
   * this node is the leader and has committed an entry of its term, and in a joint configuration.
   */
  get readQuorum(): readonly NodeId[] | null {
    const { role, raftLog, term, tracker } = this.#raft;
    const isCurrent = role === Role.Leader && raftLog.term(raftLog.committed) === term;
    return isCurrent && !tracker.isJoint() ? tracker.config.voters : null;
  }

  /** True if this node leads, and accepts no configuration change until it has applied more entries. */
  get hasPendingConfChange(): boolean {
    return this.#raft.hasPendingConfChange;
  }

  /** True if this node leads, and its log holds a change that removes it and is not applied yet. */
  get hasOwnRemovalPending(): boolean {
    const { raftLog, hasPendingConfChange } = this.#raft;
    if (!hasPendingConfChange) return false;
    const first = Math.max(raftLog.applied + 1, raftLog.firstIndex()) as Index;
    const unapplied = raftLog.entriesFrom(first, Number.POSITIVE_INFINITY);
    assert(unapplied !== undefined, "the entries from the first index on are not compacted");
    return unapplied.some((entry) => this.#raft.isOwnRemoval(entry));
  }

  /** Makes this leader drop proposals of its own removal, forwarded ones too, until the next call or the next term. */
  blockOwnRemoval(isBlocked: boolean): void {
    this.#raft.removalBlockedTerm = (isBlocked ? this.term : 0) as Term;
  }

  /** True if some entries of the log are not known to be durable yet. */
  get hasUnstableEntries(): boolean {
    return this.#raft.raftLog.hasUnstableEntries();
  }

  /** On a leader, true once an entry of its term is durable on this node. */
  get hasDurableEntryOfTerm(): boolean {
    return this.#raft.raftLog.term(this.matchOf(this.id)) === this.term;
  }

  /** The voters, sorted by ID. In a joint configuration, these are the incoming voters. */
  get voters(): readonly NodeId[] {
    return this.#raft.tracker.config.voters;
  }

  /** On a leader, returns the index up to which node `id` has acknowledged the log as durable; 0 for an unknown node. */
  matchOf(id: NodeId): Index {
    return this.#raft.tracker.ackedIndex(id) ?? (0 as Index);
  }

  /** Counts node `id` as active in this leader's next quorum check. That acknowledges no entry and confirms no read. */
  reportActive(id: NodeId): void {
    const progress = this.#raft.tracker.progress(id);
    if (this.role === Role.Leader && progress !== undefined) progress.recentActive = true;
  }

  /** Advances the logical clock by one tick. All timeouts are configured in ticks. */
  tick(): void {
    this.#raft.tick();
  }

  /** Starts an election immediately, as if the election timeout had expired. */
  campaign(): void {
    this.#raft.campaign();
  }

  /** Proposes one normal entry, and takes ownership of `data`. Throws ProposalDropped. */
  propose(data: Uint8Array): void {
    this.#proposeEntries([newEntry(EntryType.Normal, data)]);
  }

  /**
   * Proposes one normal entry per element, as consecutive entries in order. Either all entries are proposed or none.
   * Takes ownership of the elements, but does not retain the array. Does nothing for an empty array. Throws
   * ProposalDropped.
   */
  proposeBatch(datas: readonly Uint8Array[]): void {
    if (datas.length === 0) return;
    const entries: Entry[] = [];
    for (let i = 0; i < datas.length; i++) entries.push(newEntry(EntryType.Normal, datas[i]!));
    this.#proposeEntries(entries);
  }

  /**
   * Proposes a configuration change in the given format (V1 or V2). A leader that cannot accept a change yet appends an
   * empty entry instead. Throws ProposalDropped.
   */
  proposeConfChange(change: ConfChange | ConfChangeV2): void {
    this.#proposeEntries([
      isConfChangeV2(change)
        ? newEntry(EntryType.ConfChangeV2, encodeConfChangeV2(change))
        : newEntry(EntryType.ConfChange, encodeConfChange(change)),
    ]);
  }

  /**
   * Handles a message from a peer, or a response from a local thread, and takes ownership of everything in it. Throws
   * LocalMessageFromPeer, UnknownPeer or MalformedMessage for an unacceptable message. Throws ProposalDropped if a
   * forwarded proposal is dropped. A call that throws one of these errors changes nothing.
   */
  step(message: Message): void {
    const isFromHere = isLocalThread(message.from);
    if (isLocalType(message.type) && !isFromHere) throw new LocalMessageFromPeer();
    if (isResponseType(message.type) && !isFromHere && this.#raft.tracker.progress(message.from) === undefined) {
      throw new UnknownPeer(message.from);
    }
    const dropped = this.#raft.step(message);
    if (dropped !== null) throw new ProposalDropped(dropped);
  }

  /**
   * True if the message shows that a leader of this or a later term lacks entries that are committed on this node. Call
   * it before {@link step}, which assumes that the leader has them. Has no side effects.
   */
  showsDivergence(message: Message, isSameData: SameData): boolean {
    const { raftLog, term } = this.#raft;
    if (message.term < term) return false;
    if (message.type === MessageType.Snap && message.snapshot !== null) {
      return raftLog.contradictsCommitted(message.snapshot.metadata, [], isSameData);
    }
    if (message.type !== MessageType.App || message.index > raftLog.committed) return false;
    // Validate the message first, because a malformed message is no evidence that the histories have diverged.
    checkMessage(message);
    return raftLog.contradictsCommitted({ term: message.logTerm, index: message.index }, message.entries, isSameData);
  }

  /**
   * Requests a read index for a linearizable read. A later Ready contains a ReadState with the same context, unless
   * leadership changes or a message is lost. In that case, retry with a context that was never used before.
   */
  readIndex(context: Uint8Array): void {
    const message = new Message(MessageType.ReadIndex, NO_NODE, NO_NODE);
    message.entries = [newEntry(EntryType.Normal, context)];
    this.#raft.step(message);
  }

  /**
   * Asks the leader, which may be this node, to transfer leadership to `to`. The leader aborts the transfer after an
   * election timeout.
   */
  transferLeadership(to: NodeId): void {
    this.#raft.step(new Message(MessageType.TransferLeader, NO_NODE, to));
  }

  /** Makes a leader send heartbeats immediately, without a tick. Does nothing on other nodes. */
  sendHeartbeats(): void {
    this.#raft.step(new Message(MessageType.Beat, NO_NODE, NO_NODE));
  }

  /** Reports that a message to `id` could not be sent. */
  reportUnreachable(id: NodeId): void {
    this.#raft.step(new Message(MessageType.Unreachable, NO_NODE, id));
  }

  /**
   * Reports whether a snapshot reached node `id`. The leader sends that node no entries until this report arrives, or
   * until the node acknowledges the snapshot.
   */
  reportSnapshot(id: NodeId, status: "finished" | "failed"): void {
    const message = new Message(MessageType.SnapStatus, NO_NODE, id);
    message.reject = status === "failed";
    this.#raft.step(message);
  }

  /**
   * Makes this node vote for node `id` even if this node's log is longer. Call this only when this node's own removal
   * is committed and has left `id` as the only voter. Node `id` then has every committed entry, but may not know that
   * the removal is committed. In that case it still needs this node's vote to become leader.
   */
  trustLogOf(id: NodeId): void {
    this.#raft.trusted = id;
  }

  /**
   * Makes a follower forget its leader, so that it can grant pre-votes and votes immediately. A leader ignores the
   * call.
   */
  forgetLeader(): void {
    this.#raft.step(new Message(MessageType.ForgetLeader, NO_NODE, NO_NODE));
  }

  /**
   * Applies a committed configuration change. Throws InvalidConfChange, with no state change, if the change is illegal.
   */
  applyConfChange(change: ConfChange | ConfChangeV2): ConfState {
    return this.#raft.applyConfChange(change);
  }

  /** Returns the entries that are not known to be applied, committed or not; undefined if a snapshot has replaced some. */
  unappliedEntries(): Entry[] | undefined {
    return this.#raft.raftLog.entriesFrom((this.applied + 1) as Index, Number.POSITIVE_INFINITY);
  }

  hasReady(): boolean {
    const raft = this.#raft;
    return (
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      raft.raftLog.hasNextUnstableEntries() ||
      raft.raftLog.hasNextCommittedEntries(!this.#isAsync) ||
      this.#hasSoftStateChanged() ||
      this.#hasHardStateChanged() ||
      raft.readStates.length > 0 ||
      raft.raftLog.nextUnstableSnapshot() !== null
    );
  }

  /** Returns all pending work. The caller must process all of it, because it is never returned again. */
  ready(): Ready {
    assert(this.#outstanding === null, "a Ready is advanced before the next one is taken");
    const raft = this.#raft;
    const entries = raft.raftLog.nextUnstableEntries();
    const committedEntries = raft.raftLog.nextCommittedEntries(!this.#isAsync);
    const snapshot = raft.raftLog.nextUnstableSnapshot();
    const softState: SoftState | null = this.#hasSoftStateChanged() ? { lead: raft.lead, role: raft.role } : null;
    const hardState = this.#hasHardStateChanged() ? raft.hardState() : null;
    const mustSync =
      entries.length > 0 || raft.term !== this.#prevHardState.term || raft.vote !== this.#prevHardState.vote;
    const messages = raft.messages;
    const appendResponse = this.#appendResponse(snapshot);

    if (this.#isAsync) {
      const append = this.#storageAppend(entries, hardState, snapshot, appendResponse);
      if (append !== null) messages.push(append);
      if (committedEntries.length > 0) messages.push(this.#storageApply(committedEntries));
    } else {
      const steps: Message[] = [];
      for (const message of raft.messagesAfterAppend) {
        if (message.to === raft.id) steps.push(message);
        else messages.push(message);
      }
      if (appendResponse !== null) steps.push(appendResponse);
      if (committedEntries.length > 0) steps.push(this.#applyResponse(committedEntries));
      this.#stepsOnAdvance = steps;
    }

    const ready = new Ready({
      softState,
      hardState,
      // If there are no read states, give the Ready a constant empty array. It cannot take the Raft node's own empty
      // array, because the node keeps that array and appends to it later.
      readStates: raft.readStates.length === 0 ? NO_READ_STATES : raft.readStates,
      entries,
      snapshot,
      committedEntries,
      messages: messages.length === 0 ? NO_MESSAGES : messages,
      mustSync,
    });

    if (!this.#isAsync) this.#outstanding = ready;
    if (softState !== null) this.#prevSoftState = softState;
    if (hardState !== null) this.#prevHardState = hardState;
    if (raft.readStates.length > 0) raft.readStates = [];
    if (messages.length > 0) raft.messages = [];
    if (raft.messagesAfterAppend.length > 0) raft.messagesAfterAppend = [];
    raft.raftLog.acceptUnstable();
    if (committedEntries.length > 0) {
      const last = committedEntries[committedEntries.length - 1]!;
      raft.raftLog.acceptApplying(last.index, entriesSizeBytes(committedEntries), !this.#isAsync);
    }
    return ready;
  }

  /** Synchronous mode only: the caller has done everything that the last Ready asked for. */
  advance(ready: Ready): void {
    assert(!this.#isAsync, "advance is for synchronous mode");
    assert(ready === this.#outstanding, "each Ready is advanced once, after it was handed out");
    this.#outstanding = null;
    const steps = this.#stepsOnAdvance;
    this.#stepsOnAdvance = [];
    for (let i = 0; i < steps.length; i++) this.#raft.step(steps[i]!);
  }

  basicStatus(): BasicStatus {
    const raft = this.#raft;
    return {
      id: raft.id,
      term: raft.term,
      vote: raft.vote,
      commit: raft.raftLog.committed,
      applied: raft.raftLog.applied,
      lead: raft.lead,
      role: raft.role,
      leadTransferee: raft.leadTransferee,
      uncommittedSizeBytes: raft.uncommittedSizeBytes,
    };
  }

  status(): Status {
    const raft = this.#raft;
    const progress: ProgressStatus[] = [];
    for (const member of this.#isLeader() ? raft.tracker.members : []) {
      progress.push({
        id: member.id,
        match: member.match,
        next: member.next,
        state: member.state,
        isLearner: member.isLearner,
        recentActive: member.recentActive,
        pendingSnapshot: member.pendingSnapshot,
        text: member.toString(),
      });
    }
    return { ...this.basicStatus(), config: raft.tracker.config, progress };
  }

  /** For scripted tests: replaces the randomly drawn election timeout until the next change of role. */
  setRandomizedElectionTicks(ticks: number): void {
    this.#raft.setRandomizedElectionTicks(ticks);
  }

  #isLeader(): boolean {
    return this.#raft.role === Role.Leader;
  }

  #proposeEntries(entries: readonly Entry[]): void {
    const message = new Message(MessageType.Prop, NO_NODE, this.#raft.id);
    message.entries = entries;
    const dropped = this.#raft.step(message);
    if (dropped !== null) throw new ProposalDropped(dropped);
  }

  #hasSoftStateChanged(): boolean {
    return this.#raft.lead !== this.#prevSoftState.lead || this.#raft.role !== this.#prevSoftState.role;
  }

  #hasHardStateChanged(): boolean {
    const raft = this.#raft;
    const previous = this.#prevHardState;
    return raft.raftLog.committed !== previous.commit || raft.term !== previous.term || raft.vote !== previous.vote;
  }

  #storageAppend(
    entries: readonly Entry[],
    hardState: HardState | null,
    snapshot: Ready["snapshot"],
    appendResponse: Message | null,
  ): Message | null {
    const after = this.#raft.messagesAfterAppend;
    if (entries.length === 0 && hardState === null && snapshot === null && after.length === 0) return null;
    const message = new Message(MessageType.StorageAppend, LOCAL_APPEND_THREAD, this.#raft.id);
    message.entries = entries;
    message.snapshot = snapshot;
    if (hardState !== null) {
      message.term = hardState.term;
      message.vote = hardState.vote;
      message.commit = hardState.commit;
    }
    if (appendResponse !== null) after.push(appendResponse);
    message.responses = after.length === 0 ? NO_MESSAGES : after;
    return message;
  }

  /**
   * Creates the MsgStorageAppendResp that marks this node's log as durable up to its current end. It is created
   * whenever any entry is unstable, even if this write contains no entries. That is needed after a term change: the
   * node ignores the responses to writes from the earlier term, so only this response can mark their entries as
   * durable.
   */
  #appendResponse(snapshot: Ready["snapshot"]): Message | null {
    const raft = this.#raft;
    const hasUnstable = raft.raftLog.hasUnstableEntries();
    if (!hasUnstable && snapshot === null) return null;
    const message = new Message(MessageType.StorageAppendResp, raft.id, LOCAL_APPEND_THREAD);
    message.term = raft.term;
    if (hasUnstable) {
      const last = raft.raftLog.lastEntryId();
      message.index = last.index;
      message.logTerm = last.term;
    }
    message.snapshot = snapshot;
    return message;
  }

  #storageApply(entries: readonly Entry[]): Message {
    const message = new Message(MessageType.StorageApply, LOCAL_APPLY_THREAD, this.#raft.id);
    message.entries = entries;
    message.responses = [this.#applyResponse(entries)];
    return message;
  }

  #applyResponse(entries: readonly Entry[]): Message {
    const message = new Message(MessageType.StorageApplyResp, this.#raft.id, LOCAL_APPLY_THREAD);
    message.entries = entries;
    return message;
  }
}

const NO_READ_STATES: readonly ReadState[] = [];

/** Creates an entry with term and index 0. The leader sets both when it appends the entry. */
function newEntry(type: EntryType, data: Uint8Array): Entry {
  return new Entry(type, 0 as Term, 0 as Index, data);
}
