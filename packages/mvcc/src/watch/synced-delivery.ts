/**
 * Delivers committed changes to synced watchers, over several event-loop turns if necessary. Delivery works in passes.
 * Each pass serves all watchers that a range of revisions affects.
 *
 *     commit ──▶ matching watched keys and ranges ──▶ their synced watchers ──▶ WatcherRegistry.offer
 *                     ▲                                   │ this turn's work limit is reached
 *     later: the commits made meanwhile,           ◀──────┘
 *     read from history and delivered in one pass
 *
 *     revisions   … `settled` │ being delivered … `revision` │ to be read … `newest`
 *
 * A delayed watcher therefore gets fewer, larger deliveries, and only one pass's events are held in memory for all
 * watchers. A synced watcher either needs no events up to `revision`, or is served by the current pass.
 *
 * A compaction is accepted without waiting for the pass, but does not remove its data. The history after `settled` is
 * protected from compaction (pinned) until it has been delivered.
 */

import type { MemoryMeter } from "@quorate/platform";
import { assert } from "@quorate/platform";
import { RecordSpan, type RecordVisitor } from "../backend/storage.ts";
import { withEvent } from "./event-batch.ts";
import { BYTES_PER_WORK, GROUP_WORK, type WatchBudget } from "./limits.ts";
import { type ChangeEvent, NO_EVENTS, type SharedEvents, TOO_MANY_EVENTS } from "./shared-events.ts";
import type { CommittedChanges, WatchSource } from "./store-interface.ts";
import type { WatchGroup } from "./watcher.ts";
import { ChangeMatcher, type MatchListener, type WatcherIndex } from "./watcher-index.ts";
import type { WatcherRegistry } from "./watcher-registry.ts";

export class SyncedDelivery implements MatchListener {
  /** All events up to this revision have been delivered to every synced watcher. */
  settled: number;
  /** The events up to this revision have been delivered to the synced watchers, or are being delivered. */
  revision: number;
  /** The store's current revision. */
  newest: number;
  readonly #registry: WatcherRegistry;
  readonly #work: WatchBudget;
  readonly #memory: MemoryMeter;
  readonly #revisionCount: number;
  readonly #matcher: ChangeMatcher;
  readonly #scan: HistoryScan;
  #isReading = false;
  /** The revision pinned to protect undelivered changes from a compaction; 0 if none is pinned. */
  #pinned = 0;
  /**
   * `#touched` holds the watcher groups (one per watched key or range) that have events waiting to be delivered. `#at`
   * is the index of the group being served.
   */
  readonly #touched: WatchGroup[] = [];
  #at = 0;
  // A reusable holder for the location of a record's bytes. It holds no state between calls.
  readonly #span = new RecordSpan();

  constructor(registry: WatcherRegistry, limits: ScanLimits, work: WatchBudget, memory: MemoryMeter, revision: number) {
    this.#registry = registry;
    this.#revisionCount = limits.revisionCount;
    this.#work = work;
    this.#memory = memory;
    this.#matcher = new ChangeMatcher(registry.index, work, this);
    this.#scan = new HistoryScan(registry.index, limits, work, this);
    this.settled = revision;
    this.revision = revision;
    this.newest = revision;
  }

  /** True if some committed changes have not been delivered to all synced watchers. */
  get hasPending(): boolean {
    return this.settled < this.newest;
  }

  /**
   * Delivers a newly committed revision. Hot path (bench/watch.ts): a few comparisons and one call per watcher, and one
   * lookup and one record copy per change.
   */
  committed(revision: number, changes: CommittedChanges, source: WatchSource): void {
    const hadPending = this.hasPending;
    this.committedMany(revision);
    if (hadPending || !this.hasPending) return;
    if (!this.#collect(revision, changes, source)) {
      this.#release();
      return;
    }
    this.revision = revision;
    this.#begin();
    this.#deliver(source);
  }

  /**
   * Like {@link committed}, for a revision with too many changes to pass as a list. `step` reads the changes from the
   * store's history instead.
   */
  committedMany(revision: number): void {
    assert(revision > this.newest, "revisions are committed in order");
    const hadPending = this.hasPending;
    this.newest = revision;
    if (hadPending || this.#registry.syncedCount > 0) return;
    this.revision = revision;
    this.settled = revision;
  }

  /**
   * Continues delivering pending events, until this event-loop turn's work limit is reached or all watchers affected by
   * the current batch of revisions have been served.
   */
  step(source: WatchSource): void {
    if (!this.hasPending) return;
    if (this.settled === this.revision) {
      const first = this.revision + 1;
      this.revision = Math.min(this.newest, this.revision + this.#revisionCount);
      this.#scan.begin(first, this.revision);
      this.#isReading = true;
    }
    if (this.#isReading) {
      if (!this.#scan.read(source)) return;
      this.#isReading = false;
      // The history scan may have stopped at a size limit before `revision`, so lower `revision` to the last revision
      // read. This is safe because no watcher has received later events yet. Even unsynced watchers catch up only to
      // `settled`, the last fully delivered revision.
      this.revision = this.#scan.reached;
      this.#begin();
    }
    this.#deliver(source);
  }

  /**
   * Called before a compaction at `revision`. Keeps the compaction from removing history that pending deliveries still
   * need, including previous values.
   */
  compacting(revision: number, source: WatchSource): void {
    if (!this.hasPending || this.settled >= revision || this.#pinned !== 0) return;
    source.pin(this.settled);
    this.#pinned = this.settled;
  }

  /**
   * Resets the delivery state for a new store at `revision`. `source` is the old store. The caller has marked all
   * watchers unsynced.
   */
  restart(revision: number, source: WatchSource): void {
    this.#release();
    this.#isReading = false;
    if (this.#pinned !== 0) source.unpin(this.#pinned);
    this.#pinned = 0;
    this.settled = revision;
    this.revision = revision;
    this.newest = revision;
  }

  wants(group: WatchGroup): boolean {
    return group.synced.length > 0;
  }

  found(group: WatchGroup, event: ChangeEvent): void {
    if (group.live === null) this.#touched.push(group);
    group.live = withEvent(group.live, event, this.#memory);
  }

  /**
   * Matches a revision's changes against the watched keys and ranges. Returns false if this event-loop turn's work
   * limit is reached first. In that case the whole revision is later read from the store's history instead.
   */
  #collect(revision: number, changes: CommittedChanges, source: WatchSource): boolean {
    const span = this.#span;
    const matcher = this.#matcher;
    const { length } = changes;
    for (let i = 0; i < length; i++) {
      if (this.#work.isSpent) return false;
      source.read(changes.node(i), span);
      if (matcher.match(revision, changes.isTombstone(i), span.buffer, span.start, span.end)) continue;
      matcher.reset();
      return false;
    }
    return true;
  }

  #begin(): void {
    this.#at = 0;
    this.#registry.cursor = this.#touched.length === 0 ? null : this.#touched[0]!.synced.first;
  }

  #deliver(source: WatchSource): void {
    const registry = this.#registry;
    const work = this.#work;
    const touched = this.#touched;
    const { revision } = this;
    let composed: SharedEvents | null = null;
    while (this.#at < touched.length) {
      const batch = touched[this.#at]!.live!;
      for (let watcher = registry.cursor; watcher !== null; watcher = registry.cursor) {
        if (work.isSpent) return;
        const events = watcher.next > revision ? NO_EVENTS : batch.compose(watcher.next, watcher.variant, source, work);
        if (events === null) return;
        registry.cursor = watcher.after;
        if (events === TOO_MANY_EVENTS) registry.overflowed(watcher, revision);
        if (events.count === 0) continue;
        if (events !== composed) {
          composed = events;
          work.spend(events.sizeBytes / BYTES_PER_WORK);
        }
        if (registry.offer(watcher, revision, events)) watcher.next = revision + 1;
        else registry.markUnsynced(watcher, Math.max(watcher.next, this.settled + 1));
      }
      touched[this.#at++]!.live = null;
      work.spend(GROUP_WORK);
      if (this.#at < touched.length) registry.cursor = touched[this.#at]!.synced.first;
    }
    this.#release();
    this.settled = revision;
    if (this.#pinned !== 0) this.#movePin(source);
  }

  /**
   * Releases the history that has been delivered, so that a waiting compaction can remove it. Moves the pin (the
   * revision from which history is protected against compaction) up to the last delivered revision, or removes the pin.
   */
  #movePin(source: WatchSource): void {
    const before = this.#pinned;
    this.#pinned = this.settled < source.compactRevision ? this.settled : 0;
    if (this.#pinned !== 0) source.pin(this.#pinned);
    source.unpin(before);
  }

  #release(): void {
    const touched = this.#touched;
    for (let i = this.#at; i < touched.length; i++) touched[i]!.live = null;
    touched.length = 0;
    this.#at = 0;
    this.#registry.cursor = null;
    this.#memory.passEnded();
  }
}

export interface ScanLimits {
  /** The maximum number of revisions that one history scan reads. */
  readonly revisionCount: number;
  /**
   * `recordsSizeBytes` limits the total size of the records that one history scan reads. `eventsSizeBytes` limits the
   * total size of the events that the scan finds. The limits are checked between revisions, so the first revision is
   * always read in full.
   */
  readonly recordsSizeBytes: number;
  readonly eventsSizeBytes: number;
}

/**
 * Reads consecutive whole revisions from history, and matches each change once for all watchers that need it. Can pause
 * within a revision, which may have a million changes.
 */
export class HistoryScan implements RecordVisitor {
  readonly #limits: ScanLimits;
  readonly #work: WatchBudget;
  readonly #matcher: ChangeMatcher;
  /** The revision of the next change to read. */
  #main = 0;
  #sub = 0;
  #last = 0;
  #seen = 0;
  #recordsSizeBytes = 0;
  #eventsSizeBytes = 0;
  #isPaused = false;

  constructor(index: WatcherIndex, limits: ScanLimits, work: WatchBudget, listener: MatchListener) {
    this.#limits = limits;
    this.#work = work;
    this.#matcher = new ChangeMatcher(index, work, listener);
  }

  /** Prepares to read the revisions `first` to `last`, or as many of them as the limits allow. */
  begin(first: number, last: number): void {
    this.#main = first;
    this.#sub = 0;
    this.#last = last;
    this.#seen = 0;
    this.#recordsSizeBytes = 0;
    this.#eventsSizeBytes = 0;
    this.#matcher.reset();
  }

  /** The last revision read, valid once `read` has returned true. */
  get reached(): number {
    return this.#last;
  }

  /** The oldest revision that must still be readable at the next `read` call. */
  get position(): number {
    return this.#main;
  }

  /**
   * Continues reading history. Returns true when all revisions have been read, or false if this event-loop turn's work
   * limit was reached first.
   */
  read(source: WatchSource): boolean {
    this.#isPaused = false;
    source.changesFrom(this.#main, this, this.#sub);
    return !this.#isPaused;
  }

  /** Matches one change. Called by the store's history scan. */
  visit(main: number, sub: number, isTombstone: boolean, record: Uint8Array, start: number, end: number): boolean {
    if (main > this.#last) return false;
    if (main !== this.#seen) {
      // Stop only at a revision boundary, because watchers must receive each revision atomically.
      if (this.#seen !== 0 && this.#isFull()) {
        this.#last = main - 1;
        return false;
      }
      this.#seen = main;
    } else if (this.#work.isSpent) return this.#pause(main, sub);
    if (!this.#matcher.match(main, isTombstone, record, start, end)) return this.#pause(main, sub);
    this.#recordsSizeBytes += end - start;
    this.#eventsSizeBytes += this.#matcher.eventSizeBytes;
    return true;
  }

  /** Pauses the scan so that the next `read` resumes at this change. */
  #pause(main: number, sub: number): false {
    this.#main = main;
    this.#sub = sub;
    this.#isPaused = true;
    return false;
  }

  #isFull(): boolean {
    const { recordsSizeBytes, eventsSizeBytes } = this.#limits;
    return this.#recordsSizeBytes >= recordsSizeBytes || this.#eventsSizeBytes >= eventsSizeBytes || this.#work.isSpent;
  }
}
