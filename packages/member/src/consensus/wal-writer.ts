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

export interface AppendBatcherCallbacks {
  isLeader(): boolean;
  appliedIndex(): number;
  /** Storage is too far behind the applied entries to take more of them into the log. */
  isStorageLagging(): boolean;
  /** Bytes of entries that one write should have at most; infinite unless a volume has little room. */
  windowBytes(): number;
  /** Bytes that the log's volume can still take. */
  walFreeBytes(): number;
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
const DISK_BYTES_PER_BYTE = 1.5;

interface AppendBatcherOptions {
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
export class AppendBatcher {
  readonly #options: AppendBatcherOptions;
  readonly #callbacks: AppendBatcherCallbacks;
  /** Gathers during one write. Raft limits the bytes of entries that are not committed, and how much is under way to a follower. */
  #waiting: Message[] = [];
  /** The messages of the write under way; null if there is none. */
  #saving: readonly Message[] | null = null;
  /** When the last write began. */
  #savingSinceMs = 0;
  /** The log's `writesDone` when it last rose, and the time of that. */
  #writesSeen = 0;
  #lastProgressMs = 0;
  #hardState: HardState;
  #wasStalled = false;
  /** The last answer by which raft learned up to where its own log is durable; see {@link #isDuplicate}. */
  #lastStableResponse: Message | null = null;
  readonly #onSaved: (error: Error | null) => void = (error) => this.#saved(error);

  constructor(options: AppendBatcherOptions, callbacks: AppendBatcherCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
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
      this.#lastProgressMs = nowMs;
    }
    const silentMs = nowMs - Math.max(this.#savingSinceMs, this.#lastProgressMs);
    const isStalled = this.#callbacks.isLeader() && this.isSaving && silentMs >= stallMs;
    if (isStalled && !this.#wasStalled) log.warn("WAL writes are stalled; this leader has stopped sending heartbeats");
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
        this.#deliverPreVotes();
        return;
      }
      const messages = this.#take();
      const hardState = this.#hardStateOf(messages);
      const changesVote = this.#changesVote(hardState);
      const snapshot = messages[0]!.snapshot;
      this.#hardState = hardState;
      if (snapshot === null && !changesVote && messages.every((each) => each.entries.length === 0)) {
        // Only the commit index has moved, which need not be durable. The next write takes it along.
        this.#deliverResponses(messages);
        continue;
      }
      this.#saving = messages;
      this.#savingSinceMs = this.#options.clock.monotonicMs();
      if (snapshot === null) this.#options.wal.save(joinedEntries(messages), hardState, this.#onSaved);
      else this.#callbacks.installSnapshot(snapshot, hardState, () => this.#installed(snapshot));
    }
  }

  /** Raft asks for all entries of a turn in one message. If the next has more than a window, the first of them become one of their own. */
  #splitNext(): void {
    let leftBytes = this.#batchBytes();
    if (leftBytes === Number.POSITIVE_INFINITY) return;
    const at = this.#waiting.findIndex((each) => each.entries.length > 0);
    const original = this.#waiting[at];
    if (original === undefined || original.snapshot !== null) return;
    const { entries } = original;
    const count = entries.findIndex(({ data }, i) => {
      leftBytes -= data.length;
      return i > 0 && leftBytes < 0;
    });
    if (count < 0) return;
    const last = entries[count - 1]!;
    const first = new Message(original.type, original.to, original.from);
    first.entries = entries.slice(0, count);
    first.term = original.term;
    first.vote = original.vote;
    first.commit = index(Math.min(original.commit, last.index));
    // The leader hears of these entries when all are durable. Raft hears at once, or they would not be applied and released.
    const ofAll = original.responses.find(({ type }) => type === MessageType.StorageAppendResp);
    if (ofAll !== undefined) {
      const stable = new Message(ofAll.type, ofAll.to, ofAll.from);
      stable.term = ofAll.term;
      stable.index = last.index;
      stable.logTerm = last.term;
      first.responses = [stable];
    }
    original.entries = entries.slice(count);
    this.#waiting.splice(at, 0, first);
  }

  /** Bytes of entries that the next write should have at most. */
  #batchBytes(): number {
    return Math.min(this.#callbacks.windowBytes(), this.#callbacks.walFreeBytes() / DISK_BYTES_PER_BYTE);
  }

  /**
   * A follower holds the leader's entries back while storage is behind or its volume is full. Unsaved entries are not
   * acknowledged, so the leader soon stops sending more. A leader holds its own entries back before they are proposed. A new term or vote is never held.
   */
  #mustHold(): boolean {
    if (this.#callbacks.isLeader() || !(this.#callbacks.isStorageLagging() || this.#lacksSpace())) return false;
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
    const appliedIndex = this.#callbacks.appliedIndex();
    return hardState.commit < appliedIndex ? { ...hardState, commit: index(appliedIndex) } : hardState;
  }

  #lacksSpace(): boolean {
    const freeBytes = this.#callbacks.walFreeBytes();
    if (freeBytes === Number.POSITIVE_INFINITY) return false;
    const next = this.#waiting.find((each) => each.entries.length > 0);
    return next !== undefined && DISK_BYTES_PER_BYTE * entryBytesOf(next) > freeBytes;
  }

  /** Pre-votes promise nothing that must be durable, and without them no leader could be elected while storage is behind. */
  #deliverPreVotes(): void {
    const preVotes: Message[] = [];
    for (const message of this.#waiting) {
      if (!message.responses.some(isPreVote)) continue;
      preVotes.push(...message.responses.filter(isPreVote));
      message.responses = message.responses.filter((each) => !isPreVote(each));
    }
    for (const response of preVotes) this.#callbacks.stored(response);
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
    this.#callbacks.installed(snapshot);
    // Entries in the snapshot's own message continue the log behind it.
    if (entries.length === 0) this.#saved(null);
    else wal.save(entries, this.#hardState, this.#onSaved);
  }

  #saved(error: Error | null): void {
    if (error !== null) return this.#callbacks.failed(error);
    const { storage, clock } = this.#options;
    const tookMs = clock.monotonicMs() - this.#savingSinceMs;
    const messages = this.#saving!;
    this.#saving = null;
    for (const message of messages) storage.append(message.entries);
    this.#deliverResponses(messages);
    this.#callbacks.saved(tookMs);
  }

  #deliverResponses(messages: readonly Message[]): void {
    this.#options.storage.setHardState(this.#hardState);
    for (const message of messages) {
      for (const response of message.responses) {
        if (this.#isDuplicate(message, response)) continue;
        if (response.type === MessageType.StorageAppendResp && response.index !== 0)
          this.#lastStableResponse = response;
        this.#callbacks.stored(response);
      }
    }
  }

  /**
   * True for a response that repeats the last one. While entries are being written, raft attaches the same request to be told
   * of their durability to whatever else it has for the log. It would log the repetition as unexpected, at every write of a
   * cluster whose followers are faster than the leader's disk.
   */
  #isDuplicate({ entries, snapshot }: Message, response: Message): boolean {
    const last = this.#lastStableResponse;
    if (last === null || entries.length > 0 || snapshot !== null) return false;
    const { type, term, index, logTerm } = response;
    if (type !== MessageType.StorageAppendResp || response.snapshot !== null) return false;
    return term === last.term && index === last.index && logTerm === last.logTerm;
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
export type WalFile = Pick<
  Wal,
  "save" | "saveSnapshotMark" | "replaceWithSnapshot" | "release" | "writesDone" | "writtenBytes"
>;

interface PendingSave {
  readonly entries: readonly Entry[];
  readonly hardState: HardState | null;
  readonly done: Done;
}

interface PendingMarker {
  readonly marker: SnapshotMark;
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
export class WalWriter implements DurableLog {
  readonly #wal: WalFile;
  readonly #failed: (error: Error) => void;
  #isBusy = false;
  #save: PendingSave | null = null;
  #marker: PendingMarker | null = null;
  /** A few at most: a mark, a snapshot to install, and a stop. */
  readonly #idleWaiters: (() => void)[] = [];
  #markerIndex: number;
  readonly #onSaved: Done = (error) => this.#saved(error);
  #saveDone: Done | null = null;

  /**
   * `markerIndex` is the index of the newest mark in the log, 0 if there is none. `failed` is called when a mark could not be
   * written or the log has become unusable; nothing is written afterwards.
   */
  constructor(wal: WalFile, markerIndex: number, failed: (error: Error) => void) {
    this.#wal = wal;
    this.#markerIndex = markerIndex;
    this.#failed = failed;
  }

  /** Index of the newest mark, durable or on its way. */
  get markerIndex(): number {
    return this.#markerIndex;
  }

  get writesDone(): number {
    return this.#wal.writesDone;
  }

  get writtenBytes(): number {
    return this.#wal.writtenBytes;
  }

  save(entries: readonly Entry[], hardState: HardState | null, done: Done): void {
    assert(this.#save === null && this.#saveDone === null, "one save at a time");
    const waiting = this.#marker;
    if (waiting !== null && hardState !== null) {
      // The mark may be written after this save, and must not take the term, the vote or the commit index back.
      const commit = index(Math.max(waiting.hardState.commit, hardState.commit));
      this.#marker = { ...waiting, hardState: { ...hardState, commit } };
    }
    if (this.#isBusy) this.#save = { entries, hardState, done };
    else this.#begin(entries, hardState, done);
  }

  /**
   * Writes a mark and releases the segments before it, then calls `done`. `hardState` must say that the mark's index is
   * committed. A newer mark replaces one that still waits.
   */
  writeMarker(marker: SnapshotMark, hardState: HardState, done: () => void): void {
    if (marker.index <= this.#markerIndex) {
      this.whenIdle(done);
      return;
    }
    this.#markerIndex = marker.index;
    this.#marker = { marker, hardState, done };
    if (!this.#isBusy) this.#next();
  }

  /** Begins the log anew behind a snapshot. Calls `done` when that is durable and the old segments are released. */
  replace(marker: SnapshotMark, hardState: HardState, done: () => void): void {
    assert(this.#save === null && this.#saveDone === null, "no save is in progress when the WAL is replaced");
    this.whenIdle(() => {
      this.#markerIndex = marker.index;
      this.#isBusy = true;
      this.#attempt(() =>
        this.#wal.replaceWithSnapshot(marker, hardState, (error) => this.#markerWritten(marker, done, error)),
      );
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
    if (this.#marker !== null) this.#next();
    done(null);
    if (!this.#isBusy) this.#next();
  }

  #markerWritten(marker: SnapshotMark, done: () => void, error: Error | null): void {
    if (error !== null) {
      this.#failed(error);
      return;
    }
    this.#isBusy = false;
    this.#attempt(() => this.#wal.release(marker.index));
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
    } else if (this.#marker !== null) {
      const { marker, hardState, done } = this.#marker;
      this.#marker = null;
      this.#isBusy = true;
      this.#attempt(() =>
        this.#wal.saveSnapshotMark(marker, hardState, (error) => this.#markerWritten(marker, done, error)),
      );
    } else {
      // A waiter may begin a write, for which the remaining ones then wait too.
      while (!this.#isBusy && this.#idleWaiters.length > 0) this.#idleWaiters.shift()!();
    }
  }
}
