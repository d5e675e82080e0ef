/**
 * A member's replicated state and the components that operate on it. It applies committed entries, flushes the state to
 * storage in the background, runs compactions and feeds watchers. A snapshot from the leader replaces all of it
 * atomically.
 *
 *   entries ─▶ Applier ─▶ AppliedState ─▶ WriteBehind ─▶ storage, and snapshot markers in the WAL
 *                           ▲      └────▶ CompactionDriver, IndexCheckpoint, WatchHub
 *                           │
 *   snapshot ─▶ abandon ─▶ (the WAL restarts) ─▶ replace
 *
 * Each event-loop turn has a limited work budget, so an entry that changes millions of keys takes many turns. Meanwhile
 * readers see the previous revision, and flushes, compactions and watchers wait.
 *
 * Invariants:
 * - all replicated state is reachable from one AppliedState. Code that outlives a turn fetches it from here again
 *   instead of keeping references into it;
 * - after `abandon`, the old state is never written. Callers waiting for a flush keep waiting until `replace`;
 * - the watch hub and all its watchers survive the replacement of the state.
 */

import { AlarmType } from "@quorate/api";
import type { AuthStore } from "@quorate/auth";
import type { Lessor } from "@quorate/lease";
import type { Membership } from "@quorate/membership";
import { type Backend, type StorageCorruptError, type Store, WatchHub } from "@quorate/mvcc";
import { assert, WorkBudget } from "@quorate/platform";
import type { ConfState, Entry, SnapshotMetadata } from "@quorate/raft";
import { index } from "@quorate/raft";
import type { Wal } from "@quorate/wal";
import type { RaftLogStorage } from "../consensus/raft-log-storage.ts";
import type { WalWriter } from "../consensus/wal-writer.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions } from "../member-options.ts";
import type { AlarmOrigin, Alarms } from "./alarms.ts";
import type { AppliedState } from "./applied-state.ts";
import { Applier, type ApplierCallbacks } from "./applier.ts";
import { CompactionDriver } from "./compaction-driver.ts";
import { CorruptionRecheck } from "./corruption-recheck.ts";
import { CorruptionTracker } from "./corruption-tracker.ts";
import type { Databases } from "./databases.ts";
import type { IndexCheckpoint } from "./index-checkpoint.ts";
import type { StorageCallbacks } from "./write-behind.ts";
import { WriteBehind, type WriteBehindOptions } from "./write-behind.ts";

export interface StateMachineDeps {
  readonly wal: Wal;
  readonly logStorage: RaftLogStorage;
  readonly walWriter: WalWriter;
  readonly databases: Databases;
  readonly indexCheckpoint: IndexCheckpoint;
  readonly counters: MemberCounters;
}

export type StateMachineOptions = Pick<
  MemberOptions,
  "applyBudget" | "compactionBatchLimit" | "compactionSleepMs" | "log" | "maxLearners" | "slowApplyMs" | "watchLimits"
> &
  WriteBehindOptions;

/** Extends the applier's callbacks with those that storage and the WAL need. */
export interface StateMachineCallbacks extends ApplierCallbacks, StorageCallbacks {
  /** Called after a flush has completed and its waiters were called. */
  flushed(): void;
  /** Called when corruption is found in the database. See {@link CorruptionTracker}. */
  corruptionFound(error: StorageCorruptError): void;
  /** Called when a snapshot has replaced a corrupt database, or a compaction has dropped all corrupt records. */
  corruptionCleared(): void;
}

/**
 * Called with null when the compactions are complete and durable, or with an error if the store was replaced or is
 * corrupt.
 */
export type CompactedDone = (error: "LeaderChanged" | StorageCorruptError | null) => void;

const APPLY_BUDGET = 4096;

/**
 * After this long without a write, storage stops its worker thread. The delay is well below {@link IDLE_AFTER_MS},
 * because V8 keeps a stopped thread's memory for a few seconds.
 */
const STORAGE_IDLE_AFTER_MS = 4000;
/** After this long without a write, the process may release the memory that only writes need. */
const IDLE_AFTER_MS = 10_000;
/** Calls without a write lead to a release at most this often, because it blocks the event loop and drops compiled code. */
const RELEASE_INTERVAL_MS = 300_000;

export class StateMachine {
  readonly hub: WatchHub;
  readonly corruption: CorruptionTracker;
  readonly #deps: StateMachineDeps;
  readonly #options: StateMachineOptions;
  readonly #callbacks: StateMachineCallbacks;
  readonly #compactionWaits = new Set<CompactedDone>();
  /** `#state`, `#applier`, `#writeBehind` and `#compaction` are replaced together when a snapshot is installed. */
  #state: AppliedState;
  #applier: Applier;
  #writeBehind: WriteBehind;
  #compaction: CompactionDriver;
  /** The error on which the last compaction got stuck; null if none did. */
  #compactionError: StorageCorruptError | null = null;
  /** Null unless a corrupt database is being rechecked. */
  #corruptionRecheck: CorruptionRecheck | null = null;
  /** When the process was last told to release memory. */
  #releasedMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;
  /** True while a snapshot is being installed and the old state must not be written. */
  #isAbandoned = false;
  readonly #budget = new WorkBudget(0);
  /** The time that earlier event-loop turns have spent on the partially applied entry. */
  #inProgressMs = 0;

  /** `state` is the initial state. No reference to it is kept once a snapshot replaces it. */
  constructor(
    state: AppliedState,
    deps: StateMachineDeps,
    options: StateMachineOptions,
    callbacks: StateMachineCallbacks,
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.corruption = new CorruptionTracker(options.log, (error) => callbacks.corruptionFound(error));
    deps.databases.onCorruption((storage, error) => {
      if (storage !== this.backend.storage) return;
      // Cancel a rescan of the database that is in progress: it may already have passed the newly found corrupt record.
      this.#corruptionRecheck?.cancel();
      // When corruption is first found, save the in-memory key index to a file. The next startup can then load that
      // file instead of reading the corrupt records.
      if (this.corruption.text === null) options.timers.after(0, () => this.#writeBehind.saveIndex());
      this.corruption.found(error);
    });
    this.hub = new WatchHub({ ...options.watchLimits, source: this.corruption.guard(state.store) });
    this.#state = state;
    this.#writeBehind = this.#writeBehindOf(state);
    this.#compaction = this.#compactionOf(state);
    this.#applier = this.#applierOf(state, 0);
    this.#follow(state);
  }

  /** The current state. Do not keep it across event-loop turns, because a snapshot may replace it. */
  get state(): AppliedState {
    return this.#state;
  }

  get store(): Store {
    return this.#state.store;
  }

  get backend(): Backend {
    return this.#state.backend;
  }

  get lessor(): Lessor {
    return this.#state.lessor;
  }

  get membership(): Membership {
    return this.#state.membership;
  }

  get alarms(): Alarms {
    return this.#state.alarms;
  }

  get auth(): AuthStore {
    return this.#state.auth;
  }

  /** The etcd version whose format the database has; null before anything was applied. */
  get storageVersion(): string | null {
    return this.#state.storageVersion.text;
  }

  /** The Raft configuration at the applied index. */
  get confState(): ConfState {
    return this.#state.confState;
  }

  /** No configuration change was applied after this index. */
  get confIndex(): number {
    return this.#state.confIndex;
  }

  /** The term of the last entry applied since the start, for response headers. */
  get appliedTerm(): number {
    return this.#applier.term;
  }

  /**
   * True if database flushes lag too far behind the applied entries. No entries should be appended until the `flushed`
   * callback is called.
   */
  get isStorageLagging(): boolean {
    return this.#writeBehind.isLagging;
  }

  /** True if the last flush failed because the volume is full. The applied state then stays in memory. */
  get isStorageFull(): boolean {
    return this.#writeBehind.isFull;
  }

  /** The monotonic time at which the current flush began; null if there is none. */
  get flushingSinceMs(): number | null {
    return this.backend.isFlushing ? this.#writeBehind.lastFlushMs : null;
  }

  /**
   * Applies committed entries starting at `entries[first]`, until the work allowed in one event-loop turn is used up.
   * Returns how many of `entries` are applied so far. The next call continues from there, in the middle of an entry if
   * necessary. Every entry must be passed once, in order.
   */
  apply(entries: readonly Entry[], first: number): number {
    const { clock, applyBudget = APPLY_BUDGET } = this.#options;
    const startedMs = clock.monotonicMs();
    const applier = this.#applier;
    const budget = this.#budget;
    budget.left = applyBudget;
    let entryBytes = 0;
    let next = first;
    while (next < entries.length && budget.left > 0) {
      const entry = entries[next]!;
      if (!(applier.isInProgress ? applier.resume() : applier.apply(entry))) break;
      entryBytes += entry.data.length;
      next++;
      budget.left--;
    }
    this.#noteTime(clock.monotonicMs() - startedMs, next - first);
    if (next > first) this.#writeBehind.applied(entryBytes);
    this.#compaction.run();
    return next;
  }

  #noteTime(sliceMs: number, entries: number): void {
    const tookMs = this.#inProgressMs + sliceMs;
    this.#inProgressMs = this.#applier.isInProgress ? tookMs : 0;
    const { slowApplyMs, log } = this.#options;
    if (entries === 0) return;
    const { counters } = this.#deps;
    counters.applied.passed(tookMs / entries);
    if (tookMs <= slowApplyMs * entries) return;
    counters.slowApplies++;
    log.warn("apply request took too long", { "took-ms": tookMs, entries });
  }

  /**
   * Updates the storage version to the cluster version. Call this method periodically, and whenever the cluster version
   * changes. It does nothing while an entry is partially applied.
   */
  followClusterVersion(): void {
    const { storageVersion, membership } = this.#state;
    const { clusterVersion, downgradeTarget } = membership;
    if (clusterVersion === null || this.#isAbandoned || this.#isStopped || this.#applier.isInProgress) return;
    const { log } = this.#options;
    if (!storageVersion.follow(clusterVersion, log)) return;
    if (downgradeTarget !== null) {
      log.info("The server is ready to downgrade", { "target-version": downgradeTarget });
    }
    this.#writeBehind.applied(0);
  }

  /**
   * Stores who raised a NOSPACE alarm (a member or an operator) in the alarm's database row, unless the row already has
   * that information. Does nothing while an entry is partially applied.
   */
  labelAlarm(memberId: bigint, origin: AlarmOrigin): void {
    if (this.#isAbandoned || this.#isStopped || this.#applier.isInProgress) return;
    const { alarms, backend } = this.#state;
    alarms.activate({ memberId, alarm: AlarmType.NOSPACE }, origin);
    backend.applied(backend.appliedIndex, backend.appliedTerm);
    this.#writeBehind.applied(0);
  }

  /** Calls back when everything applied so far is durable in storage. */
  whenFlushed(done: () => void): void {
    this.#writeBehind.whenFlushed(done);
  }

  /** See {@link WriteBehind.truncateLogUpTo}. Call repeatedly until it returns true. */
  truncateLogUpTo(appliedIndex: number): boolean {
    return this.#writeBehind.truncateLogUpTo(appliedIndex);
  }

  /** Calls back when all compactions scheduled so far are complete and flushed, or when the store has been replaced. */
  whenCompacted(done: CompactedDone): void {
    if (this.store.isCompactionStuck) return done(this.#compactionError);
    this.#compactionWaits.add(done);
    this.store.whenCompacted({
      compacted: () => {
        if (this.#compactionWaits.delete(done)) this.whenFlushed(() => done(null));
      },
    });
  }

  /** If the database is known to be corrupt, rereads all of it and clears the corruption if it is gone. */
  recheckCorruption(): void {
    if (this.corruption.text === null || this.#isStopped || this.#isAbandoned) return;
    this.#corruptionRecheck?.cancel();
    this.#corruptionRecheck = new CorruptionRecheck(this.backend.storage, this.#options.timers, () => {
      this.#options.log.info("the database is intact again");
      if (this.corruption.forget()) this.#callbacks.corruptionCleared();
    });
  }

  /**
   * Call when a reader no longer needs `revision` to be kept from compaction. Resumes a compaction that was waiting for
   * that reader.
   */
  unpin(revision: number): void {
    this.store.unpin(revision);
    this.#compaction.run();
  }

  /** Resumes a pending compaction. Call at startup, and whenever something that blocked a compaction has finished. */
  resumeCompaction(): void {
    this.#compaction.run();
  }

  /**
   * Call about twice a second. Runs deferred background work, and after a period without writes lets storage release
   * memory and the WAL delete its surplus spare segments. Returns true if the process should release memory too: once
   * after the last write, and once after the last call of a client, which was at `lastCallMs`.
   */
  releaseIdleMemory(nowMs: number, lastCallMs: number = nowMs): boolean {
    this.#writeBehind.useSpareTime();
    const { lastFlushMs } = this.#writeBehind;
    if (this.#isAbandoned || nowMs - lastFlushMs <= STORAGE_IDLE_AFTER_MS) return false;
    // Storage ignores this call while it is still reclaiming disk space, so repeat the call at every idle check.
    this.backend.storage.releaseIdleResources();
    this.#deps.walWriter.trimSpares();
    if (nowMs - lastFlushMs <= IDLE_AFTER_MS) return false;
    const haveCallsEnded = lastCallMs > this.#releasedMs && nowMs - lastCallMs > IDLE_AFTER_MS;
    const isDueAgain = haveCallsEnded && nowMs - this.#releasedMs >= RELEASE_INTERVAL_MS;
    if (this.#releasedMs > lastFlushMs && !isDueAgain) return false;
    this.#releasedMs = nowMs;
    return true;
  }

  /**
   * Stops writing this state, because a snapshot is about to replace it or the member has halted. {@link replace} or
   * {@link drop} follows.
   */
  abandon(): void {
    this.#isAbandoned = true;
    this.#corruptionRecheck?.cancel();
    this.#writeBehind.abandon();
    this.#compaction.stop();
  }

  /** Call after {@link abandon}. Calls back when no flush reads the key index any more. */
  whenLastFlushEnded(done: () => void): void {
    this.#writeBehind.whenLastFlushEnded(done);
  }

  /**
   * Replaces the old state and its components with the state of an installed snapshot. The WAL must already start at
   * the snapshot. The swap is synchronous, so no reader sees a mix of both states. Callbacks that were waiting for a
   * flush of the old state are run, because the snapshot includes the changes that they were waiting for.
   */
  replace(state: AppliedState, { term }: SnapshotMetadata): void {
    assert(this.#isAbandoned, "a state is no longer written when it is replaced");
    const old = this.#state;
    const replaced = this.#writeBehind;
    old.lessor.demote();
    this.#isAbandoned = false;
    this.#compactionError = null;
    if (this.corruption.forget()) this.#callbacks.corruptionCleared();
    this.#inProgressMs = 0;
    this.#state = state;
    this.#writeBehind = this.#writeBehindOf(state);
    this.#compaction = this.#compactionOf(state);
    this.#applier = this.#applierOf(state, term);
    this.#follow(state);
    this.hub.restored(this.corruption.guard(state.store));
    const { logStorage, databases } = this.#deps;
    logStorage.flushed({ index: index(state.backend.appliedIndex), term, confState: state.confState });
    for (const done of this.#compactionWaits) done("LeaderChanged");
    this.#compactionWaits.clear();
    databases.discard(old.backend.storage);
    if (!this.#isStopped) this.#compaction.run();
    for (const waiter of replaced.takeWaiters()) waiter();
  }

  /** Stops compactions. {@link close} follows. */
  stop(): void {
    this.#isStopped = true;
    this.#corruptionRecheck?.cancel();
    this.#compaction.stop();
  }

  /**
   * Flushes the applied state, records in the WAL how far the database is durable, and closes storage and the WAL. Must
   * not be called between {@link abandon} and {@link replace}.
   */
  close(done: (error: Error | null) => void): void {
    this.#writeBehind.close(done);
  }

  /** Closes the WAL and storage without flushing, as if the process were killed. The WAL must be idle. */
  drop(done: (error: Error | null) => void): void {
    this.abandon();
    this.#writeBehind.drop(done);
  }

  #writeBehindOf({ backend, store }: AppliedState): WriteBehind {
    const { wal, logStorage, walWriter, counters } = this.#deps;
    const indexCheckpoint = this.#deps.indexCheckpoint.writerOf(store, {
      whenFlushed: (done) => this.whenFlushed(done),
      released: () => this.#compaction.run(),
    });
    const keyIndex = store.index;
    return new WriteBehind({ backend, keyIndex, wal, logStorage, indexCheckpoint, walWriter }, this.#options, {
      ...this.#callbacks,
      confState: () => this.#state.confState,

      flushed: (tookMs, metadata) => {
        logStorage.flushed(metadata);
        counters.flushSeconds.observe(tookMs / 1000);
        counters.flushes.observe(tookMs);
        this.#callbacks.flushed();
      },
      markerWritten: (encodeMs, tookMs) => {
        counters.snapshotMarkerEncodeSeconds.observe(encodeMs / 1000);
        counters.snapshotMarkerSeconds.observe(tookMs / 1000);
      },
    });
  }

  #compactionOf({ store }: AppliedState): CompactionDriver {
    const { compactionBatchLimit, compactionSleepMs, timers, log } = this.#options;
    const { compaction } = this.#deps.counters;
    compaction.abandon();
    return new CompactionDriver(store, {
      batchLimit: compactionBatchLimit,
      sleepMs: compactionSleepMs,
      timers,
      log,
      times: compaction,
      mayContinue: () => this.#writeBehind.acceptsDrops && !this.#applier.isInProgress,
      stepped: () => this.#writeBehind.applied(0),
      stuck: (error) => {
        this.#compactionError = error;
        for (const done of this.#compactionWaits) done(error);
        this.#compactionWaits.clear();
        // Save the key index to its file again, because startup ignores a saved index that is older than the compacted
        // revision.
        this.#writeBehind.saveIndex();
      },
      finished: () => {
        if (this.corruption.text !== null) this.whenFlushed(() => this.recheckCorruption());
      },
    });
  }

  #applierOf(state: AppliedState, term: number): Applier {
    return new Applier(state, this.#options.maxLearners, term, this.#budget, this.#deps.counters, this.#callbacks);
  }

  #follow({ store, auth }: AppliedState): void {
    auth.begin();
    store.listen(this.hub);
  }
}
