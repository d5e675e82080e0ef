/**
 * The replicated state of a member together with everything that works on it: it applies committed entries, writes the state to
 * storage behind them, carries compactions out and feeds watchers. A snapshot from the leader replaces all of it at once.
 *
 *   entries ─▶ Applier ─▶ AppliedState ─▶ WriteBehind ─▶ storage, and marks in the log
 *                           ▲      └────▶ CompactionDriver, IndexFile, WatchHub
 *                           │
 *   snapshot ─▶ abandon ─▶ (the log begins anew) ─▶ replace
 *
 * One turn applies a limited amount, so an entry that changes millions of keys takes many turns. In between readers see the
 * revision before it, and storage, compactions and watchers wait.
 *
 * Invariants:
 *  - all replicated state hangs on one AppliedState. Code that lives longer than a turn asks here again instead of keeping a part
 *    of it;
 *  - after `abandon` nothing of the old state is written. Callers that wait for a flush go on waiting until `replace`;
 *  - the hub stays when the state is replaced, and with it all watchers.
 */

import { AlarmType } from "@quorate/api";
import type { AuthStore } from "@quorate/auth";
import type { Lessor } from "@quorate/lease";
import type { Membership } from "@quorate/membership";
import { type Backend, type StorageCorruptError, type StorageFullError, type Store, WatchHub } from "@quorate/mvcc";
import { WorkBudget } from "@quorate/platform";
import type { ConfState, Entry, HardState, SnapshotMetadata } from "@quorate/raft";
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

/** Told what the entries say (ApplierOwner), and asked for what storage and log need. */
export interface StateMachineCallbacks extends ApplierCallbacks {
  /** The hard state to write with a mark in the log. */
  hardStateForMarker(): HardState;
  /** Followers still need the entries after this index, so they stay in memory; Infinity if none does. */
  neededIndex(): number;
  /** This member leads, and has not heard from some other lately: more entries stay in memory then. */
  isFollowerInactive(): boolean;
  /** A flush has ended, and those who waited for it were called. */
  flushed(): void;
  /** Bytes of entries that may enter the WAL at a time; finite if a volume has little room. */
  windowBytes(): number;
  /** False while the volume has no space to spare for the checkpoint of the key index. */
  hasSpaceForCaches(): boolean;
  /** The volume had no space for a flush. Returns true if some was freed. */
  flushRejected(error: StorageFullError): boolean;
  /** Storage or log could not be written; the process must end. */
  failed(error: Error): void;
  /** See {@link CorruptionTracker}. */
  corruptionFound(error: StorageCorruptError): void;
  /** A snapshot has taken the place of a database that was known to be damaged, or a compaction has dropped all corrupt records. */
  corruptionCleared(): void;
}

/** Called with null when the compactions are carried out and durable, with an error if their store was replaced or is damaged. */
export type CompactedDone = (error: "LeaderChanged" | StorageCorruptError | null) => void;

const APPLY_BUDGET = 4096;

/**
 * After this long without a write, storage ends its thread. That comes well before the member rests, because V8 keeps a thread's
 * memory for some seconds.
 */
const STORAGE_IDLE_AFTER_MS = 4000;
/** After this long without a write, the process may release the memory that only writes need. */
const IDLE_AFTER_MS = 10_000;

export class StateMachine {
  readonly hub: WatchHub;
  readonly corruption: CorruptionTracker;
  readonly #deps: StateMachineDeps;
  readonly #options: StateMachineOptions;
  readonly #callbacks: StateMachineCallbacks;
  readonly #compactionWaits = new Set<CompactedDone>();
  /** This and the next three are replaced together when a snapshot is installed. */
  #state: AppliedState;
  #applier: Applier;
  #writeBehind: WriteBehind;
  #compaction: CompactionDriver;
  /** What the last compaction that got stuck has met; null if none did. */
  #compactionError: StorageCorruptError | null = null;
  /** Null unless a corrupt database is being read once more. */
  #corruptionRecheck: CorruptionRecheck | null = null;
  /** Time of the flush after which the member last rested. */
  #idleSinceMs = -1;
  #isStopped = false;
  /** A snapshot is being installed, and the old state is not written any more. */
  #isAbandoned = false;
  readonly #budget = new WorkBudget(0);
  /** Time that earlier turns have spent on the entry that is applied in part. */
  #inProgressMs = 0;

  /** `state` is the state at the start. It is let go when a snapshot replaces it. */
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
      // A check may have passed this place already.
      this.#corruptionRecheck?.cancel();
      // With a checkpoint of the key index the next start need not read the corrupt records.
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

  /** The present state. Ask again in every turn: a snapshot may replace it. */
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

  /** The configuration in force at the applied index. */
  get confState(): ConfState {
    return this.#state.confState;
  }

  /** Term of the last entry applied since the start. Response headers show it. */
  get appliedTerm(): number {
    return this.#applier.term;
  }

  /** Storage is too far behind: the log should take nothing more until the owner's `flushed` is called. */
  get isStorageLagging(): boolean {
    return this.#writeBehind.isLagging;
  }

  /** The volume had no space for the last flush, so the applied state waits in memory. */
  get isStorageFull(): boolean {
    return this.#writeBehind.isFull;
  }

  /** The monotonic time at which the flush under way began; null if there is none. */
  get flushingSinceMs(): number | null {
    return this.backend.isFlushing ? this.#writeBehind.lastFlushMs : null;
  }

  /**
   * Applies committed entries from `entries[first]` on, as many as one turn has time for, and returns how many of `entries` are
   * applied by now. The next call goes on from there, within an entry if necessary. Every entry must come once, in order.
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

  /** Lets the database's format follow the version that the cluster runs at. Call between entries: when the version changes, and now and then. */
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

  /** Stores the origin of a NOSPACE alarm whose row states none. Does nothing while an entry is applied in part. */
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

  /** Calls back when every compaction accepted so far is carried out and flushed, or its store has been replaced. */
  whenCompacted(done: CompactedDone): void {
    if (this.store.isCompactionStuck) return done(this.#compactionError);
    this.#compactionWaits.add(done);
    this.store.whenCompacted({
      compacted: () => {
        if (this.#compactionWaits.delete(done)) this.whenFlushed(() => done(null));
      },
    });
  }

  /** If the database is known to be corrupt, reads all of it, and forgets the corruption if it is gone. */
  recheckCorruption(): void {
    if (this.corruption.text === null || this.#isStopped || this.#isAbandoned) return;
    this.#corruptionRecheck?.cancel();
    this.#corruptionRecheck = new CorruptionRecheck(this.backend.storage, this.#options.timers, () => {
      this.#options.log.info("the database is intact again");
      if (this.corruption.forget()) this.#callbacks.corruptionCleared();
    });
  }

  /** Ends a reader's hold on a revision. A compaction that waited for it goes on. */
  unpin(revision: number): void {
    this.store.unpin(revision);
    this.#compaction.run();
  }

  /** Call at the start, and when something has ended that held a compaction back. */
  resumeCompaction(): void {
    this.#compaction.run();
  }

  /**
   * Call about twice a second. Does what can wait for a quiet moment, and lets storage release memory after a while without writes. Returns
   * true, once each time, if the process should do so too.
   */
  releaseIdleMemory(nowMs: number): boolean {
    this.#writeBehind.useSpareTime();
    const { lastFlushMs } = this.#writeBehind;
    if (this.#isAbandoned || nowMs - lastFlushMs <= STORAGE_IDLE_AFTER_MS) return false;
    // Storage that is still giving space back does not rest, so it is asked again each time.
    this.backend.storage.releaseIdleResources();
    if (lastFlushMs === this.#idleSinceMs || nowMs - lastFlushMs <= IDLE_AFTER_MS) return false;
    this.#idleSinceMs = lastFlushMs;
    return true;
  }

  /** Stops writing this state, because a snapshot is about to replace it or it cannot go on. {@link replace} or {@link drop} follows. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#corruptionRecheck?.cancel();
    this.#writeBehind.abandon();
    this.#compaction.stop();
  }

  /**
   * Replaces the old state, and everything that works on it, by that of an installed snapshot. The log begins behind the snapshot
   * by now. All of it happens in one step, so that no reader sees half of each state. Callers that waited for a flush of the
   * old state are called: what they waited for is part of the snapshot.
   */
  replace(state: AppliedState, { term }: SnapshotMetadata): void {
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

  /** Flushes what was applied, marks the log and closes both. Must not be called between {@link abandon} and {@link replace}. */
  close(done: (error: Error | null) => void): void {
    this.#writeBehind.close(done);
  }

  /** Closes log and storage as a killed process leaves them. The log must be idle. */
  drop(done: (error: Error | null) => void): void {
    this.abandon();
    this.#deps.wal.close();
    this.backend.storage.close(done);
  }

  #writeBehindOf({ backend, store }: AppliedState): WriteBehind {
    const { wal, logStorage, walWriter, counters } = this.#deps;
    const indexCheckpoint = this.#deps.indexCheckpoint.writerOf(store, {
      whenFlushed: (done) => this.whenFlushed(done),
      released: () => this.#compaction.run(),
    });
    return new WriteBehind({ backend, wal, logStorage, indexCheckpoint, walWriter }, this.#options, {
      confState: () => this.#state.confState,
      hardStateForMarker: () => this.#callbacks.hardStateForMarker(),
      neededIndex: () => this.#callbacks.neededIndex(),
      isFollowerInactive: () => this.#callbacks.isFollowerInactive(),
      windowBytes: () => this.#callbacks.windowBytes(),
      hasSpaceForCaches: () => this.#callbacks.hasSpaceForCaches(),
      rejected: (error) => this.#callbacks.flushRejected(error),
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
      failed: (error) => this.#callbacks.failed(error),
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
        // A start does not use a checkpoint from before the compacted revision.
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
