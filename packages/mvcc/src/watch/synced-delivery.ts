/**
 * Delivers committed changes to synced watchers, over several turns if one is too short.
 *
 *     commit ──▶ groups of the changed keys ──▶ their synced watchers ──▶ Roster.offer
 *                     ▲                             │ the work is spent
 *     next turn: what was committed meanwhile, ◀────┘
 *     read from history as one run
 *
 *     revisions   … settled │ being delivered … revision │ to be read … newest
 *
 * So a watcher that is kept waiting gets fewer and larger deliveries, and only one run is kept in memory for all of
 * them. A synced watcher either needs nothing up to `revision`, or is one of those that the run delivers to.
 *
 * A compaction does not wait for the run and takes nothing from it: history after `settled` stays readable here until
 * it has been delivered.
 */
import { assert } from "@quorate/platform";
import { RecordSpan, type RecordVisitor } from "../backend/storage.ts";
import { withEvent } from "./event-batch.ts";
import { BYTES_PER_WORK, GROUP_WORK, type WatchBudget } from "./limits.ts";
import { type ChangeEvent, NO_EVENTS, type SharedEvents } from "./shared-events.ts";
import type { CommittedChanges, WatchSource } from "./store-interface.ts";
import type { WatchGroup } from "./watcher.ts";
import { ChangeMatcher, type MatchListener, type WatcherIndex } from "./watcher-index.ts";
import type { WatcherRegistry } from "./watcher-registry.ts";

export class SyncedDelivery implements MatchListener {
  /** Every synced watcher has been given everything up to this revision. */
  settled: number;
  /** Everything up to this revision has been delivered or is being delivered. */
  revision: number;
  /** The store's revision. */
  newest: number;
  readonly #registry: WatcherRegistry;
  readonly #work: WatchBudget;
  readonly #revisionCount: number;
  readonly #matcher: ChangeMatcher;
  readonly #scan: HistoryScan;
  #isReading = false;
  /** The revision pinned because a later one was compacted before the changes after it were delivered; 0 if none is. */
  #pinned = 0;
  /** The groups that have events of this run, and the index of the one being served. */
  readonly #touched: WatchGroup[] = [];
  #at = 0;
  // Holds nothing between calls.
  readonly #span = new RecordSpan();

  constructor(registry: WatcherRegistry, limits: ScanLimits, work: WatchBudget, revision: number) {
    this.#registry = registry;
    this.#revisionCount = limits.revisionCount;
    this.#work = work;
    this.#matcher = new ChangeMatcher(registry.index, work, this);
    this.#scan = new HistoryScan(registry.index, limits, work, this);
    this.settled = revision;
    this.revision = revision;
    this.newest = revision;
  }

  /** Whether there are changes that have not been delivered to all synced watchers. */
  get hasPending(): boolean {
    return this.settled < this.newest;
  }

  /**
   * Delivers a newly committed revision. Hot: bench/watch.ts. Per watcher a few comparisons and the call; per change
   * one lookup and one copy of the record.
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

  /** {@link committed} for a revision whose changes are not listed: `step` reads them from history. */
  committedMany(revision: number): void {
    assert(revision > this.newest, "revisions are committed in order");
    const hadPending = this.hasPending;
    this.newest = revision;
    if (hadPending || this.#registry.syncedCount > 0) return;
    this.revision = revision;
    this.settled = revision;
  }

  /** Goes on with what is left to deliver, until the work is spent or the run is over. */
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
      // The run may have ended early. No watcher has been given anything beyond it, because replays go no further than
      // `settled`.
      this.revision = this.#scan.reached;
      this.#begin();
    }
    this.#deliver(source);
  }

  /**
   * A compaction at `revision` is about to remove history. Pins what is still needed for deliveries, previous values
   * included.
   */
  compacting(revision: number, source: WatchSource): void {
    if (!this.hasPending || this.settled >= revision || this.#pinned !== 0) return;
    source.pin(this.settled);
    this.#pinned = this.settled;
  }

  /**
   * Starts anew with another store, at its `revision`; `source` is the old one. All synced watchers have been made
   * unsynced.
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
    group.live = withEvent(group.live, event);
  }

  /**
   * Matches the listed changes; false if the work is spent before, and the whole revision is to be read from history
   * instead.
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

  /** Lets a compaction go on up to the revision delivered last. */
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
  }
}

export interface ScanLimits {
  /** Revisions that one run covers. */
  readonly revisionCount: number;
  /**
   * Sizes of the records read and of the events found. They are checked between revisions, so the first revision is
   * read whatever its size.
   */
  readonly recordsSizeBytes: number;
  readonly eventsSizeBytes: number;
}

/**
 * Reads a run of whole revisions from history and matches each change once for all watchers that wait for it. It may
 * pause within a revision, which may have a million changes.
 */
export class HistoryScan implements RecordVisitor {
  readonly #limits: ScanLimits;
  readonly #work: WatchBudget;
  readonly #matcher: ChangeMatcher;
  /** The next change to read. */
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

  /** The last revision of the run, once `read` has returned true. */
  get reached(): number {
    return this.#last;
  }

  /** The revision from which on the source must still have all changes when `read` is called. */
  get position(): number {
    return this.#main;
  }

  /** Goes on reading; true when the whole run has been read, false if the work is spent before. */
  read(source: WatchSource): boolean {
    this.#isPaused = false;
    source.changesFrom(this.#main, this, this.#sub);
    return !this.#isPaused;
  }

  /** Called by the source for each change. */
  visit(main: number, sub: number, isTombstone: boolean, record: Uint8Array, start: number, end: number): boolean {
    if (main > this.#last) return false;
    if (main !== this.#seen) {
      // A run ends between revisions, because watchers get each revision whole.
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

  /** The next `read` goes on with this change. */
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
