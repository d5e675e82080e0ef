/**
 * Writes the WAL: batches the appends that Raft requests, and serializes all writes to the disk.
 *
 *   Raft ─▶ AppendBatcher: queues the next batch ── one save at a time ──▶ WalWriter ─▶ Wal
 *                                        WriteBehind ── snapshot markers ──▶
 */

import { assert, BrokenInvariant, type Clock, type Log } from "@quorate/platform";
import {
  type Entry,
  type HardState,
  index,
  LOCAL_APPEND_THREAD,
  type MemoryLogStorage,
  Message,
  MessageType,
  NO_NODE,
  type Snapshot,
} from "@quorate/raft";
import type { SnapshotMark, Wal } from "@quorate/wal";

/** The part of the WAL that AppendBatcher needs. */
export interface DurableLog {
  save(entries: readonly Entry[], hardState: HardState | null, done: (error: Error | null) => void): void;
  /**
   * A counter that increases while a save makes progress. A large entry needs many writes, which together can exceed an
   * election timeout.
   */
  readonly writesDone: number;
}

export interface AppendBatcherCallbacks {
  isLeader(): boolean;
  appliedIndex(): number;
  /** True if database flushes lag so far behind the applied entries that no more entries may be appended. */
  isStorageLagging(): boolean;
  /**
   * Returns the maximum total size of the entries in one WAL write, in bytes. Returns Infinity (no limit) unless a
   * volume is low on space.
   */
  windowBytes(): number;
  /** Returns how many more bytes fit on the WAL's volume. */
  walFreeBytes(): number;
  /**
   * Replaces the applied state with the snapshot and restarts the WAL at its index. Calls back when both are durable.
   */
  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void;
  /** Called when the snapshot is installed and the in-memory Raft log also starts at its index. */
  installed(snapshot: Snapshot): void;
  /**
   * Called after a WAL write is durable, once for each acknowledgement or other response that Raft wanted sent after
   * that write. The response is addressed to this member's own Raft instance or to a peer.
   */
  stored(response: Message): void;
  /** Called when a write has completed and its responses were delivered. */
  saved(tookMs: number): void;
  failed(error: Error): void;
}

/** The estimated disk bytes per byte of entry data. The overhead comes from headers, revision metadata and padding. */
const DISK_BYTES_PER_BYTE = 1.5;

interface AppendBatcherOptions {
  readonly storage: MemoryLogStorage;
  readonly wal: DurableLog;
  readonly clock: Clock;
  readonly log: Log;
  /** A leader whose WAL has made no progress for this long stops sending heartbeats. Set to the election timeout. */
  readonly stallMs: number;
}

/**
 * Batches Raft's append requests (group commit): while one WAL write is in progress, the next batch accumulates.
 *
 *   Raft ─▶ add ─▶ waiting ── pump ──▶ being saved ── durable ──▶ in-memory log ──▶ callbacks.stored: acks to Raft and the leader
 *                    │                   or a snapshot that replaces the log
 *                    └── while storage lags: held, except new terms, votes and pre-votes
 *
 * Invariants:
 * - Raft, and through it the peers, learn that something is stored only after the disk has confirmed it, in the order
 *   of Raft's requests. A member that acknowledged entries early and then lost them could let the leader commit with
 *   too few replicas;
 * - one write is in progress at a time, and a snapshot is installed between writes;
 * - a failed write is reported once, and nothing is written after it.
 *
 * Consensus owns this object and calls `pump` once per turn. Everything is synchronous except WAL completions.
 */
export class AppendBatcher {
  readonly #options: AppendBatcherOptions;
  readonly #callbacks: AppendBatcherCallbacks;
  /**
   * Append requests that Raft has queued during the current WAL write. Raft's limits on uncommitted and in-flight bytes
   * bound the queue.
   */
  #waiting: Message[] = [];
  /** The messages of the write in progress; null if there is none. */
  #saving: readonly Message[] | null = null;
  /** The monotonic time at which the last write began. */
  #savingSinceMs = 0;
  /** The last observed value of the WAL's `writesDone`, and the time at which it changed. */
  #writesSeen = 0;
  #lastProgressMs = 0;
  #hardState: HardState;
  /** The commit index in the newest write. `#hardState` can have a higher one, for which the write was skipped. */
  #writtenCommit: number;
  /** True from {@link saveCommitIndex} until the next batch. */
  #isCommitDue = false;
  #wasStalled = false;
  /**
   * The last acknowledgement that told Raft up to which index its log is durable. It is kept to filter out repeated
   * acknowledgements; see {@link #isDuplicate}.
   */
  #lastStableResponse: Message | null = null;
  readonly #onSaved: (error: Error | null) => void = (error) => this.#saved(error);

  constructor(options: AppendBatcherOptions, callbacks: AppendBatcherCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
    this.#hardState = options.storage.initialState().hardState;
    this.#writtenCommit = this.#hardState.commit;
  }

  /** Term, vote and commit index of the newest write, which may still be in progress. */
  get hardState(): HardState {
    return this.#hardState;
  }

  /** True while a durable write is in progress. */
  get isSaving(): boolean {
    return this.#saving !== null;
  }

  /**
   * The monotonic time at which the current write began; null if there is none, or if a snapshot is being installed.
   */
  get savingSinceMs(): number | null {
    return this.#saving?.[0]?.snapshot === null ? this.#savingSinceMs : null;
  }

  /**
   * True if this member is the leader and its WAL has made no progress for an election timeout. Such a leader's
   * heartbeats and appends would keep the followers from electing a leader with a working disk, so Consensus drops
   * those messages as if the network had lost them.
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

  /** True while entries wait for free disk space, or for the database's flushes. */
  get isHolding(): boolean {
    return this.#waiting.length > 0 && this.#mustHold();
  }

  /** Adds a message to the next write. */
  add(message: Message): void {
    this.#waiting.push(message);
  }

  /**
   * Makes the next `pump` write a commit index that covers all applied entries, even if there are no entries to write.
   * Call when a configuration change is applied. A member that restarted with a lower commit index would return to the
   * old configuration, and could wait forever for the vote of a member that was removed.
   */
  saveCommitIndex(): void {
    this.#isCommitDue = true;
    this.add(new Message(MessageType.StorageAppend, LOCAL_APPEND_THREAD, NO_NODE));
  }

  /**
   * Starts a WAL write with as many of Raft's queued requests as fit into one write. Does nothing if a write is already
   * in progress.
   */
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
      const savesCommit = this.#isCommitDue && hardState.commit > this.#writtenCommit;
      const snapshot = messages[0]!.snapshot;
      this.#hardState = hardState;
      this.#isCommitDue = false;
      if (snapshot === null && !changesVote && !savesCommit && messages.every((each) => each.entries.length === 0)) {
        // Skip the WAL write: only the commit index has changed, and it need not be durable. The next write includes
        // the new commit index.
        this.#deliverResponses(messages);
        continue;
      }
      this.#saving = messages;
      this.#writtenCommit = hardState.commit;
      this.#savingSinceMs = this.#options.clock.monotonicMs();
      if (snapshot === null) this.#options.wal.save(joinedEntries(messages), hardState, this.#onSaved);
      else this.#callbacks.installSnapshot(snapshot, hardState, () => this.#installed(snapshot));
    }
  }

  /**
   * Splits the next append request if it exceeds the size limit of one WAL write: its first entries become a separate
   * request. Raft puts all entries of an event-loop turn into one request, however many there are.
   */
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
    // This append request is split into several WAL writes. The acknowledgement to the leader is sent only after the
    // last write. The local Raft instance needs an acknowledgement after each write; otherwise it would not apply and
    // release that write's entries.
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

  /** Returns the maximum total size of the entries in the next WAL write, in bytes. */
  #batchBytes(): number {
    return Math.min(this.#callbacks.windowBytes(), this.#callbacks.walFreeBytes() / DISK_BYTES_PER_BYTE);
  }

  /**
   * True if a follower must delay writing the leader's entries to its WAL, because database flushes lag or its volume
   * is full. Unwritten entries are not acknowledged, so the leader soon stops sending. A leader applies this
   * backpressure earlier, before it proposes entries. A new term or vote is never delayed.
   */
  #mustHold(): boolean {
    if (this.#callbacks.isLeader() || !(this.#callbacks.isStorageLagging() || this.#lacksSpace())) return false;
    if (this.#waiting.every((each) => each.entries.length === 0)) return false;
    const changesVote = this.#changesVote(lastHardState(this.#waiting) ?? this.#hardState);
    return !changesVote && this.#waiting[0]!.snapshot === null;
  }

  /**
   * Returns the hard state to save with these messages. Its commit index is raised to at least the applied index,
   * because the commit index in the WAL must never decrease. The applied index can be higher than these messages'
   * commit index if later, still queued messages have committed more entries. A snapshot marker in the WAL may already
   * record that higher index.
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

  /**
   * Sends pre-vote responses without waiting for the WAL. They need no durable state, and without them no leader could
   * be elected while storage lags.
   */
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

  /**
   * Dequeues the append requests for the next WAL write, within that write's size limit. A snapshot is always dequeued
   * alone, so the batch stops before it.
   */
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
    // Entries that came in the same message as the snapshot continue the log after it.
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
   * True if `response` is the same "log is durable" acknowledgement as the previous one, and should be dropped. While a
   * WAL write is in progress, Raft attaches that acknowledgement to every further append request. Raft would log each
   * duplicate as an unexpected message. That would happen on every write if the followers are faster than the leader's
   * disk.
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

/** Returns the newest hard state in these messages, or null if none has one. */
function lastHardState(messages: readonly Message[]): HardState | null {
  for (let i = messages.length - 1; i >= 0; i--) {
    const { term, vote, commit } = messages[i]!;
    if (term !== 0) return { term, vote, commit };
  }
  return null;
}

/** Concatenates the entries of several messages. Entries that a later message overwrites are left out. */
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

/** The methods of Wal that WalWriter uses. */
export type WalFile = Pick<
  Wal,
  "save" | "saveSnapshotMark" | "replaceWithSnapshot" | "release" | "trimSpares" | "writesDone" | "writtenBytes"
>;

/** Sees the entries of each write before they reach the WAL. */
type BeforeSave = (entries: readonly Entry[]) => void;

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
 * Serializes writes to the WAL, which accepts one at a time. There are two kinds: saves of entries, of which Consensus
 * has at most one in progress, and snapshot markers, which may become due at any moment.
 *
 *   save, writeMarker ──▶ WAL idle? ── yes ─▶ write        a marker waits for the current save, and a save for the marker
 *   replace               restarts the WAL at a snapshot from the leader; a pending marker is written first
 *
 * A snapshot marker records that storage durably holds everything up to an index. The WAL segments before that index
 * are released only once the marker itself is durable: after a crash, either the segments or the marker must exist.
 */
export class WalWriter implements DurableLog {
  readonly #wal: WalFile;
  readonly #failed: (error: Error) => void;
  readonly #beforeSave: BeforeSave;
  #isBusy = false;
  #save: PendingSave | null = null;
  #marker: PendingMarker | null = null;
  /**
   * Callbacks that wait until the WAL has no write in progress. The list stays short: callers wait only to record a
   * snapshot, to install one, or to shut down.
   */
  readonly #idleWaiters: (() => void)[] = [];
  #markerIndex: number;
  readonly #onSaved: Done = (error) => this.#saved(error);
  #saveDone: Done | null = null;

  /**
   * `markerIndex` is the index of the newest snapshot marker in the WAL, or 0 if there is none. `failed` is called when
   * a marker could not be written or the WAL has become unusable; nothing is written afterwards.
   */
  constructor(wal: WalFile, markerIndex: number, failed: (error: Error) => void, beforeSave: BeforeSave = () => {}) {
    this.#beforeSave = beforeSave;
    this.#wal = wal;
    this.#markerIndex = markerIndex;
    this.#failed = failed;
  }

  /**
   * The Raft index of the newest snapshot marker, even if the marker is not durable yet. A snapshot marker is a WAL
   * record which states that the database is durable up to that index.
   */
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
      // A snapshot marker (a WAL record that includes a hard state) is waiting to be written, possibly after these
      // entries. Update the marker's hard state, so that it does not roll back the term, the vote or the commit index.
      const commit = index(Math.max(waiting.hardState.commit, hardState.commit));
      this.#marker = { ...waiting, hardState: { ...hardState, commit } };
    }
    if (this.#isBusy) this.#save = { entries, hardState, done };
    else this.#begin(entries, hardState, done);
  }

  /**
   * Writes a snapshot marker, the WAL record which states that the database is durable up to an index. Then releases
   * the WAL segments before that index, and calls `done`. The commit index of `hardState` must be at least the marker's
   * index. A newer marker replaces one that is still waiting to be written.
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

  /**
   * Restarts the WAL at a snapshot's index. Calls `done` when that is durable and the old segments are released. The
   * write waits for `prepare`, and the writer is not idle meanwhile.
   */
  replace(
    marker: SnapshotMark,
    hardState: HardState,
    done: () => void,
    prepare: (proceed: () => void) => void = (proceed) => proceed(),
  ): void {
    assert(this.#save === null && this.#saveDone === null, "no save is in progress when the WAL is replaced");
    this.whenIdle(() => {
      this.#markerIndex = marker.index;
      this.#isBusy = true;
      const written = (error: Error | null): void => this.#markerWritten(marker, done, error);
      prepare(() => this.#attempt(() => this.#wal.replaceWithSnapshot(marker, hardState, written)));
    });
  }

  /**
   * Lets the WAL delete its surplus spare segments, unless a write is in progress. Call repeatedly while the member is
   * idle: the next call reports a deletion that has failed.
   */
  trimSpares(): void {
    if (!this.#isBusy) this.#attempt(() => this.#wal.trimSpares());
  }

  /** Calls back when no write is in progress or pending. */
  whenIdle(done: () => void): void {
    if (!this.#isBusy) done();
    else this.#idleWaiters.push(done);
  }

  #begin(entries: readonly Entry[], hardState: HardState | null, done: Done): void {
    this.#isBusy = true;
    this.#saveDone = done;
    this.#beforeSave(entries);
    this.#attempt(() => this.#wal.save(entries, hardState, this.#onSaved));
  }

  /** Runs a WAL operation. If it throws, the WAL is unusable, and `#isBusy` stays true so that no write follows. */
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
    // If a snapshot marker (the WAL record that lets old segments be deleted) is waiting, start writing it before
    // calling `done`. `done` may start the next write of entries, and under load the marker would then never be
    // written.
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
   * Starts the next WAL write. Waiting entries go before a waiting snapshot marker (the record of how far the database
   * is durable), because the marker's hard state may already refer to those entries.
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
      // A callback may start a WAL write, and the remaining callbacks then wait for that write too.
      while (!this.#isBusy && this.#idleWaiters.length > 0) this.#idleWaiters.shift()!();
    }
  }
}
