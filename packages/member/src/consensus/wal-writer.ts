/**
 * Writes the log: collects in batches what raft wants written, and lets one write after the other reach the disk.
 *
 *   raft ─▶ LogAppends: the next batch gathers ── one save at a time ──▶ LogWriter ─▶ Wal
 *                                               WriteBehind ── marks ──▶
 */

import { assert, BrokenInvariant, type Clock, type Log } from "@quorate/platform";
import {
  type Entry,
  type HardState,
  index,
  type MemoryLogStorage,
  Message,
  MessageType,
  type Snapshot,
} from "@quorate/raft";
import type { SnapshotMark, Wal } from "@quorate/wal";

/** The log on disk, as it is needed here. */
export interface DurableLog {
  save(entries: readonly Entry[], hardState: HardState | null, done: (error: Error | null) => void): void;
  /** Rises while a save makes progress: a large entry takes many writes, together longer than an election timeout. */
  readonly writesDone: number;
}

export interface LogAppendsOwner {
  isLeader(): boolean;
  appliedIndex(): number;
  /** Storage is too far behind the applied entries to take more of them into the log. */
  isStorageBehind(): boolean;
  /** Bytes of entries that one write should have at most; infinite unless a volume has little room. */
  windowBytes(): number;
  /** Bytes that the log's volume can still take. */
  roomBytes(): number;
  /** Replaces the applied state by the snapshot's and begins the log anew behind it. Calls back when both are durable. */
  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void;
  /** The snapshot is installed, and the log in memory begins behind it as well. */
  installed(snapshot: Snapshot): void;
  /** Delivers a response that raft has attached to a write, to raft itself or to another member; the write is durable. */
  stored(response: Message): void;
  /** A write has ended, and its responses were delivered. */
  saved(tookMs: number): void;
  failed(error: Error): void;
}

/** On the disk an entry takes more than its data: headers, stamps and padding. */
const ROOM_PER_BYTE = 1.5;

interface LogAppendsOptions {
  readonly storage: MemoryLogStorage;
  readonly wal: DurableLog;
  readonly clock: Clock;
  readonly log: Log;
  /** A leader whose log has made no progress for this long sends no more heartbeats. The election timeout. */
  readonly stallMs: number;
}

/**
 * Collects what raft wants written into the log and writes it in batches: while one write is under way the next one gathers.
 *
 *   raft ─▶ add ─▶ waiting ── pump ──▶ being saved ── durable ──▶ log in memory ──▶ owner.stored: raft and the leader hear of it
 *                    │                   or, in the log's place, a snapshot
 *                    └── while storage is behind: held, except new terms, votes and pre-votes
 *
 * Invariants:
 *  - raft, and through it other members, learn that something is stored only after the disk has confirmed it, in the order in
 *    which raft asked. A member that acknowledged entries early and then lost them could let the leader commit on too few copies;
 *  - one write is under way at a time, and a snapshot is installed between writes;
 *  - a failed write is reported once, and nothing is written after it.
 *
 * Consensus owns this and calls `pump` once a turn. Everything is synchronous but the log's answers.
 */
export class LogAppends {
  readonly #options: LogAppendsOptions;
  readonly #owner: LogAppendsOwner;
  /** Gathers during one write. Raft limits the bytes of entries that are not committed, and how much is under way to a follower. */
  #waiting: Message[] = [];
  /** The messages of the write under way; null if there is none. */
  #saving: readonly Message[] | null = null;
  /** When the last write began. */
  #savingSinceMs = 0;
  /** The log's `writesDone` when it last rose, and the time of that. */
  #writesSeen = 0;
  #gotOnMs = 0;
  #hardState: HardState;
  #wasStalled = false;
  /** The last answer by which raft learned up to where its own log is durable; see {@link #isSaid}. */
  #saidStable: Message | null = null;
  readonly #onSaved: (error: Error | null) => void = (error) => this.#saved(error);

  constructor(options: LogAppendsOptions, owner: LogAppendsOwner) {
    this.#options = options;
    this.#owner = owner;
    this.#hardState = options.storage.initialState().hardState;
  }

  /** Term, vote and commit index of the newest write, which may still be under way. */
  get hardState(): HardState {
    return this.#hardState;
  }

  /** True while a durable write is under way. */
  get isSaving(): boolean {
    return this.#saving !== null;
  }

  /** The monotonic time at which the write under way began; null if there is none, or if a snapshot is being installed. */
  get savingSinceMs(): number | null {
    return this.#saving?.[0]?.snapshot === null ? this.#savingSinceMs : null;
  }

  /**
   * This member leads, and its log has made no progress for an election timeout. Every heartbeat or entry it still sent would
   * keep the followers from electing a leader whose disk works. So the owner drops these as if the network had lost them.
   */
  isStalled(): boolean {
    const { wal, clock, log, stallMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#saving === null || wal.writesDone !== this.#writesSeen) {
      this.#writesSeen = wal.writesDone;
      this.#gotOnMs = nowMs;
    }
    const silentMs = nowMs - Math.max(this.#savingSinceMs, this.#gotOnMs);
    const isStalled = this.#owner.isLeader() && this.isSaving && silentMs >= stallMs;
    if (isStalled && !this.#wasStalled) log.warn("the log does not answer: this leader sends no more heartbeats");
    this.#wasStalled = isStalled;
    return isStalled;
  }

  /** Adds a message to the next write. */
  add(message: Message): void {
    this.#waiting.push(message);
  }

  /** Begins a write with everything raft asked for since the last one, unless a write is under way. */
  pump(): void {
    while (this.#saving === null && this.#waiting.length > 0) {
      this.#splitNext();
      if (this.#mustHold()) {
        this.#tellPreVotes();
        return;
      }
      const messages = this.#take();
      const hardState = this.#hardStateOf(messages);
      const changesVote = this.#changesVote(hardState);
      const snapshot = messages[0]!.snapshot;
      this.#hardState = hardState;
      if (snapshot === null && !changesVote && messages.every((each) => each.entries.length === 0)) {
        // Only the commit index has moved, which need not be durable. The next write takes it along.
        this.#tell(messages);
        continue;
      }
      this.#saving = messages;
      this.#savingSinceMs = this.#options.clock.monotonicMs();
      if (snapshot === null) this.#options.wal.save(joinedEntries(messages), hardState, this.#onSaved);
      else this.#owner.installSnapshot(snapshot, hardState, () => this.#installed(snapshot));
    }
  }

  /** Raft asks for all entries of a turn in one message. If the next has more than a window, the first of them become one of their own. */
  #splitNext(): void {
    let leftBytes = this.#batchBytes();
    if (leftBytes === Number.POSITIVE_INFINITY) return;
    const at = this.#waiting.findIndex((each) => each.entries.length > 0);
    const whole = this.#waiting[at];
    if (whole === undefined || whole.snapshot !== null) return;
    const { entries } = whole;
    const count = entries.findIndex(({ data }, i) => {
      leftBytes -= data.length;
      return i > 0 && leftBytes < 0;
    });
    if (count < 0) return;
    const last = entries[count - 1]!;
    const first = new Message(whole.type, whole.to, whole.from);
    first.entries = entries.slice(0, count);
    first.term = whole.term;
    first.vote = whole.vote;
    first.commit = index(Math.min(whole.commit, last.index));
    // The leader hears of these entries when all are durable. Raft hears at once, or they would not be applied and released.
    const ofAll = whole.responses.find(({ type }) => type === MessageType.StorageAppendResp);
    if (ofAll !== undefined) {
      const stable = new Message(ofAll.type, ofAll.to, ofAll.from);
      stable.term = ofAll.term;
      stable.index = last.index;
      stable.logTerm = last.term;
      first.responses = [stable];
    }
    whole.entries = entries.slice(count);
    this.#waiting.splice(at, 0, first);
  }

  /** Bytes of entries that the next write should have at most. */
  #batchBytes(): number {
    return Math.min(this.#owner.windowBytes(), this.#owner.roomBytes() / ROOM_PER_BYTE);
  }

  /**
   * A follower holds the leader's entries back while storage is behind or its volume is full. Unsaved entries are not
   * acknowledged, so the leader soon stops sending more. A leader holds its own entries back before they are proposed. A new term or vote is never held.
   */
  #mustHold(): boolean {
    if (this.#owner.isLeader() || !(this.#owner.isStorageBehind() || this.#lacksRoom())) return false;
    if (this.#waiting.every((each) => each.entries.length === 0)) return false;
    const changesVote = this.#changesVote(lastHardState(this.#waiting) ?? this.#hardState);
    return !changesVote && this.#waiting[0]!.snapshot === null;
  }

  /**
   * Messages that stay behind may have committed entries which are applied by now, and a mark in the log may say so. The commit index
   * in the log never goes back, so it is at least the applied index.
   */
  #hardStateOf(messages: readonly Message[]): HardState {
    const hardState = lastHardState(messages) ?? this.#hardState;
    const appliedIndex = this.#owner.appliedIndex();
    return hardState.commit < appliedIndex ? { ...hardState, commit: index(appliedIndex) } : hardState;
  }

  #lacksRoom(): boolean {
    const roomBytes = this.#owner.roomBytes();
    if (roomBytes === Number.POSITIVE_INFINITY) return false;
    const next = this.#waiting.find((each) => each.entries.length > 0);
    return next !== undefined && ROOM_PER_BYTE * entryBytesOf(next) > roomBytes;
  }

  /** Pre-votes promise nothing that must be durable, and without them no leader could be elected while storage is behind. */
  #tellPreVotes(): void {
    const told: Message[] = [];
    for (const message of this.#waiting) {
      if (!message.responses.some(isPreVote)) continue;
      told.push(...message.responses.filter(isPreVote));
      message.responses = message.responses.filter((each) => !isPreVote(each));
    }
    for (const response of told) this.#owner.stored(response);
  }

  #changesVote({ term, vote }: HardState): boolean {
    return term !== this.#hardState.term || vote !== this.#hardState.vote;
  }

  /** Takes the waiting messages up to the next snapshot, or that snapshot alone; of more than a window, the first ones. */
  #take(): readonly Message[] {
    const waiting = this.#waiting;
    let leftBytes = this.#batchBytes();
    const at = waiting.findIndex((each) => {
      if (leftBytes !== Number.POSITIVE_INFINITY) leftBytes -= entryBytesOf(each);
      return each.snapshot !== null || leftBytes < 0;
    });
    if (at < 0) {
      this.#waiting = [];
      return waiting;
    }
    return waiting.splice(0, Math.max(at, 1));
  }

  #installed(snapshot: Snapshot): void {
    const { storage, wal } = this.#options;
    const { entries } = this.#saving![0]!;
    storage.applySnapshot(snapshot);
    this.#owner.installed(snapshot);
    // Entries in the snapshot's own message continue the log behind it.
    if (entries.length === 0) this.#saved(null);
    else wal.save(entries, this.#hardState, this.#onSaved);
  }

  #saved(error: Error | null): void {
    if (error !== null) return this.#owner.failed(error);
    const { storage, clock } = this.#options;
    const tookMs = clock.monotonicMs() - this.#savingSinceMs;
    const messages = this.#saving!;
    this.#saving = null;
    for (const message of messages) storage.append(message.entries);
    this.#tell(messages);
    this.#owner.saved(tookMs);
  }

  #tell(messages: readonly Message[]): void {
    this.#options.storage.setHardState(this.#hardState);
    for (const message of messages) {
      for (const response of message.responses) {
        if (this.#isSaid(message, response)) continue;
        if (response.type === MessageType.StorageAppendResp && response.index !== 0) this.#saidStable = response;
        this.#owner.stored(response);
      }
    }
  }

  /**
   * True for a response that repeats the last one. While entries are being written, raft attaches the same request to be told
   * of their durability to whatever else it has for the log. It would log the repetition as unexpected, at every write of a
   * cluster whose followers are faster than the leader's disk.
   */
  #isSaid({ entries, snapshot }: Message, response: Message): boolean {
    const said = this.#saidStable;
    if (said === null || entries.length > 0 || snapshot !== null) return false;
    const { type, term, index, logTerm } = response;
    if (type !== MessageType.StorageAppendResp || response.snapshot !== null) return false;
    return term === said.term && index === said.index && logTerm === said.logTerm;
  }
}

export function entryBytesOf({ entries }: Message): number {
  let total = 0;
  for (const { data } of entries) total += data.length;
  return total;
}

function isPreVote({ type }: Message): boolean {
  return type === MessageType.PreVoteResp;
}

/** The newest hard state in these messages; null if none has one. */
function lastHardState(messages: readonly Message[]): HardState | null {
  for (let i = messages.length - 1; i >= 0; i--) {
    const { term, vote, commit } = messages[i]!;
    if (term !== 0) return { term, vote, commit };
  }
  return null;
}

/** Joins the entries of several messages. A later message may replace the tail of an earlier one, which is then left out. */
function joinedEntries(messages: readonly Message[]): readonly Entry[] {
  if (messages.length === 1) return messages[0]!.entries;
  const joined: Entry[] = [];
  for (const { entries } of messages) {
    if (entries.length === 0) continue;
    while (joined.length > 0 && joined[joined.length - 1]!.index >= entries[0]!.index) joined.pop();
    for (let i = 0; i < entries.length; i++) joined.push(entries[i]!);
  }
  return joined;
}

type Done = (error: Error | null) => void;

/** The functions of the log that are used here. */
export type LogFile = Pick<
  Wal,
  "save" | "saveSnapshotMark" | "replaceWithSnapshot" | "release" | "writesDone" | "writtenBytes"
>;

interface WaitingSave {
  readonly entries: readonly Entry[];
  readonly hardState: HardState | null;
  readonly done: Done;
}

interface WaitingMark {
  readonly mark: SnapshotMark;
  readonly hardState: HardState;
  readonly done: () => void;
}

/**
 * Orders the writes to the log, which takes one at a time: saves of entries, of which consensus has at most one under way, and
 * snapshot marks, which may become due at any moment.
 *
 *   save, mark ──▶ log idle? ── yes ─▶ write        a mark waits for the save under way, a save for the mark
 *   replace        begins the log anew behind a snapshot from the leader; a waiting mark is written first
 *
 * A mark says that storage holds everything up to an index durably. The log's segments before that index are released only
 * once the mark itself is durable: a crash in between must find either the segments or the mark.
 */
export class LogWriter implements DurableLog {
  readonly #wal: LogFile;
  readonly #failed: (error: Error) => void;
  #isBusy = false;
  #save: WaitingSave | null = null;
  #mark: WaitingMark | null = null;
  /** A few at most: a mark, a snapshot to install, and a stop. */
  readonly #idleWaiters: (() => void)[] = [];
  #markedIndex: number;
  readonly #onSaved: Done = (error) => this.#saved(error);
  #saveDone: Done | null = null;

  /**
   * `markedIndex` is the index of the newest mark in the log, 0 if there is none. `failed` is called when a mark could not be
   * written or the log has become unusable; nothing is written afterwards.
   */
  constructor(wal: LogFile, markedIndex: number, failed: (error: Error) => void) {
    this.#wal = wal;
    this.#markedIndex = markedIndex;
    this.#failed = failed;
  }

  /** Index of the newest mark, durable or on its way. */
  get markedIndex(): number {
    return this.#markedIndex;
  }

  get writesDone(): number {
    return this.#wal.writesDone;
  }

  get writtenBytes(): number {
    return this.#wal.writtenBytes;
  }

  save(entries: readonly Entry[], hardState: HardState | null, done: Done): void {
    assert(this.#save === null && this.#saveDone === null, "one save at a time");
    const waiting = this.#mark;
    if (waiting !== null && hardState !== null) {
      // The mark may be written after this save, and must not take the term, the vote or the commit index back.
      const commit = index(Math.max(waiting.hardState.commit, hardState.commit));
      this.#mark = { ...waiting, hardState: { ...hardState, commit } };
    }
    if (this.#isBusy) this.#save = { entries, hardState, done };
    else this.#begin(entries, hardState, done);
  }

  /**
   * Writes a mark and releases the segments before it, then calls `done`. `hardState` must say that the mark's index is
   * committed. A newer mark replaces one that still waits.
   */
  mark(mark: SnapshotMark, hardState: HardState, done: () => void): void {
    if (mark.index <= this.#markedIndex) {
      this.whenIdle(done);
      return;
    }
    this.#markedIndex = mark.index;
    this.#mark = { mark, hardState, done };
    if (!this.#isBusy) this.#next();
  }

  /** Begins the log anew behind a snapshot. Calls `done` when that is durable and the old segments are released. */
  replace(mark: SnapshotMark, hardState: HardState, done: () => void): void {
    assert(this.#save === null && this.#saveDone === null, "no save is under way when the log is replaced");
    this.whenIdle(() => {
      this.#markedIndex = mark.index;
      this.#isBusy = true;
      this.#attempt(() => this.#wal.replaceWithSnapshot(mark, hardState, (error) => this.#marked(mark, done, error)));
    });
  }

  /** Calls back when no write is under way and none waits. */
  whenIdle(done: () => void): void {
    if (!this.#isBusy) done();
    else this.#idleWaiters.push(done);
  }

  #begin(entries: readonly Entry[], hardState: HardState | null, done: Done): void {
    this.#isBusy = true;
    this.#saveDone = done;
    this.#attempt(() => this.#wal.save(entries, hardState, this.#onSaved));
  }

  /** If the log throws, it is unusable. `#isBusy` stays true then, so that no write follows. */
  #attempt(write: () => void): void {
    try {
      write();
    } catch (error) {
      if (error instanceof BrokenInvariant || !(error instanceof Error)) throw error;
      this.#isBusy = true;
      this.#failed(error);
    }
  }

  #saved(error: Error | null): void {
    const done = this.#saveDone!;
    this.#saveDone = null;
    if (error !== null) {
      done(error);
      return;
    }
    // A waiting mark goes before the next save, which `done` begins: under load there is always a next save.
    this.#isBusy = false;
    if (this.#mark !== null) this.#next();
    done(null);
    if (!this.#isBusy) this.#next();
  }

  #marked(mark: SnapshotMark, done: () => void, error: Error | null): void {
    if (error !== null) {
      this.#failed(error);
      return;
    }
    this.#isBusy = false;
    this.#attempt(() => this.#wal.release(mark.index));
    if (this.#isBusy) return;
    done();
    if (!this.#isBusy) this.#next();
  }

  /**
   * Begins the next write. A waiting save goes before a waiting mark, because the mark's hard state may already count on the
   * save's entries.
   */
  #next(): void {
    if (this.#save !== null) {
      const { entries, hardState, done } = this.#save;
      this.#save = null;
      this.#begin(entries, hardState, done);
    } else if (this.#mark !== null) {
      const { mark, hardState, done } = this.#mark;
      this.#mark = null;
      this.#isBusy = true;
      this.#attempt(() => this.#wal.saveSnapshotMark(mark, hardState, (error) => this.#marked(mark, done, error)));
    } else {
      // A waiter may begin a write, for which the remaining ones then wait too.
      while (!this.#isBusy && this.#idleWaiters.length > 0) this.#idleWaiters.shift()!();
    }
  }
}
