/**
 * One node of a group, as the member drives it: feed it ticks, proposals and messages, take a Ready, do what it says,
 * and report back. Nothing here waits, and nothing happens between calls.
 *
 * Synchronous mode:                          Asynchronous mode (asyncStorageWrites):
 *
 *   ready = node.ready()                       ready = node.ready()
 *   store ready.snapshot, .hardState,          send ready.messages: those to peers at once,
 *         .entries; sync if .mustSync               MsgStorageAppend to the log's writer,
 *   send ready.messages                             MsgStorageApply to the state machine
 *   apply ready.committedEntries               ... later, for each of these, when done:
 *   node.advance(ready)                        deliver its `responses`: step those to this node, send the others
 *                                              (a node that removed itself refuses its own answers: UnknownPeer)
 *
 * In asynchronous mode several Readies may be under way. The writer and the state machine must each do their work in the
 * order it was given and lose none; the writer must make a MsgStorageAppend's snapshot, hard state (if its term is not 0)
 * and entries durable before its responses are delivered. A leader's appends to its followers need not wait for its own
 * write, but synchronous mode does not tell them from the messages that must, so there all messages wait.
 *
 * When the caller applies a committed configuration entry, it calls `applyConfChange` to put the change in force, or does
 * not call it to reject the change.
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
  /** To be stored, together with `entries`, before `messages` leave. Null if unchanged. */
  readonly hardState: HardState | null;
  readonly readStates: readonly ReadState[];
  /** To be stored, replacing all stored entries from the first one's index on. The array is the caller's. */
  readonly entries: readonly Entry[];
  /** To be stored and applied before `entries`. Null if there is none. */
  readonly snapshot: Snapshot | null;
  /** To be applied. In synchronous mode they may be among `entries` too: durable on a quorum, but not yet on this node. */
  readonly committedEntries: readonly Entry[];
  readonly messages: readonly Message[];
  /** Whether the write must be durable before messages are sent; one that changes only the commit index need not be. */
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
  readonly isPaused: boolean;
  readonly pendingSnapshot: Index;
  readonly text: string;
}

export interface Status extends BasicStatus {
  readonly config: ConfState;
  /** Ascending by id; empty unless this node leads. */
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

  /** 0 if unknown. */
  get lead(): NodeId {
    return this.#raft.lead;
  }

  get role(): Role {
    return this.#raft.role;
  }

  /** Rises when this node enters a term, and when it grants a vote or a pre-vote. */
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

  /** 0 unless this node leads and a transfer is under way. */
  get leadTransferee(): NodeId {
    return this.#raft.leadTransferee;
  }

  /** Lets one unit of time pass; the settings give timeouts in ticks. */
  tick(): void {
    this.#raft.tick();
  }

  /** Stands for election now, as when a timeout expires. */
  campaign(): void {
    this.#raft.campaign();
  }

  /** Proposes one normal entry. `data` is transferred. Throws ProposalDropped. */
  propose(data: Uint8Array): void {
    this.#proposeEntries([newEntry(EntryType.Normal, data)]);
  }

  /**
   * Proposes one normal entry per element, in order and next to each other: all of them or none. The array is borrowed
   * until return, its elements are transferred. Throws ProposalDropped. Does nothing for an empty array.
   */
  proposeBatch(datas: readonly Uint8Array[]): void {
    if (datas.length === 0) return;
    const entries: Entry[] = [];
    for (let i = 0; i < datas.length; i++) entries.push(newEntry(EntryType.Normal, datas[i]!));
    this.#proposeEntries(entries);
  }

  /**
   * Proposes a configuration change, in the form it is given. A leader that cannot take one now appends an empty entry
   * in its place. Throws ProposalDropped.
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
   * LocalMessageFromPeer, UnknownPeer, MalformedMessage, or ProposalDropped for a forwarded proposal; in each case
   * nothing was changed.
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
   * Whether a message shows that the leader of this or a later term lacks entries that are committed here. {@link step} assumes that it
   * has them, so ask first. Changes nothing.
   */
  showsDivergence(message: Message, isSameData: SameData): boolean {
    const { raftLog, term } = this.#raft;
    if (message.term < term) return false;
    if (message.type === MessageType.Snap && message.snapshot !== null) {
      return raftLog.contradictsCommitted(message.snapshot.metadata, [], isSameData);
    }
    if (message.type !== MessageType.App || message.index > raftLog.committed) return false;
    // A malformed message proves nothing.
    checkMessage(message);
    return raftLog.contradictsCommitted({ term: message.logTerm, index: message.index }, message.entries, isSameData);
  }

  /**
   * Asks for an index from which a read is linearizable. The answer is a ReadState with the same context, in some later
   * Ready, or none if leadership changes or a message is lost: ask again then, with a context never used before.
   */
  readIndex(context: Uint8Array): void {
    const message = new Message(MessageType.ReadIndex, NO_NODE, NO_NODE);
    message.entries = [newEntry(EntryType.Normal, context)];
    this.#raft.step(message);
  }

  /** Asks the leader, be it this node or another, to hand leadership to `to`. It gives up after an election timeout. */
  transferLeadership(to: NodeId): void {
    this.#raft.step(new Message(MessageType.TransferLeader, NO_NODE, to));
  }

  /** Has a leader send its heartbeats at once, without time passing. Does nothing elsewhere. */
  sendHeartbeats(): void {
    this.#raft.step(new Message(MessageType.Beat, NO_NODE, NO_NODE));
  }

  /** Reports that a message to `id` could not be sent. */
  reportUnreachable(id: NodeId): void {
    this.#raft.step(new Message(MessageType.Unreachable, NO_NODE, id));
  }

  /** Reports the outcome of sending a snapshot to `id`. Until then, or until `id` acknowledges it, `id` gets no entries. */
  reportSnapshot(id: NodeId, status: "finished" | "failed"): void {
    const message = new Message(MessageType.SnapStatus, NO_NODE, id);
    message.reject = status === "failed";
    this.#raft.step(message);
  }

  /**
   * From here on this node votes for `id` even if its own log is longer. Call it only when this node's committed removal has left `id`
   * as the only voter. Each committed entry is in that voter's log then, and without the vote it may never learn of the commit.
   */
  trustLogOf(id: NodeId): void {
    this.#raft.trusted = id;
  }

  /** Makes a follower forget who leads, so that it may grant pre-votes and votes at once. A leader ignores it. */
  forgetLeader(): void {
    this.#raft.step(new Message(MessageType.ForgetLeader, NO_NODE, NO_NODE));
  }

  /** Puts a committed configuration change in force. Throws InvalidConfChange, and changes nothing, if it is not legal. */
  applyConfChange(change: ConfChange | ConfChangeV2): ConfState {
    return this.#raft.applyConfChange(change);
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

  /** Everything there is to do now. The caller must do all of it: none of it is handed out again. */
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
      // An empty array stays with the node, which goes on filling it, so the Ready gets a shared empty one instead.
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
        isPaused: member.isPaused(),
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
   * The message that tells this node its log is durable up to its present end. It is sent while any entry is not known to
   * be durable, even if this write holds none: the response to an earlier write is ignored if the term has changed since,
   * and then the response to this later write stands in for it.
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

/** The leader that appends the entry sets its term and index. */
function newEntry(type: EntryType, data: Uint8Array): Entry {
  return new Entry(type, 0 as Term, 0 as Index, data);
}
