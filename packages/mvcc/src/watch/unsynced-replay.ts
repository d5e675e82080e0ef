/**
 * Catches up unsynced watchers from history. Each replay selects watchers that need the same revisions, reads those
 * revisions once for all of them, and advances the watchers. Events that a full stream rejects are not buffered: the
 * watcher keeps its position, and the events are read again once the stream has drained.
 */

import type { MemoryMeter } from "@quorate/platform";
import { withEvent } from "./event-batch.ts";
import type { WatchBudget } from "./limits.ts";
import { BYTES_PER_WORK } from "./limits.ts";
import { type ChangeEvent, NO_EVENTS, type SharedEvents, TOO_MANY_EVENTS, wantsPrevious } from "./shared-events.ts";
import type { WatchSource } from "./store-interface.ts";
import type { SyncedDelivery } from "./synced-delivery.ts";
import { HistoryScan, type ScanLimits } from "./synced-delivery.ts";
import type { Watcher, WatchGroup } from "./watcher.ts";
import type { MatchListener } from "./watcher-index.ts";
import { WatcherIndex } from "./watcher-index.ts";
import type { WatcherRegistry } from "./watcher-registry.ts";

interface ReplayLimits extends ScanLimits {
  /** The maximum number of unsynced watchers that one history replay serves. */
  readonly watcherCount: number;
}

export class UnsyncedReplay implements MatchListener {
  readonly #registry: WatcherRegistry;
  readonly #live: SyncedDelivery;
  readonly #limits: ReplayLimits;
  readonly #work: WatchBudget;
  readonly #memory: MemoryMeter;
  /** The keys and ranges of the watchers that the current history replay serves. */
  readonly #index = new WatcherIndex(null);
  readonly #scan: HistoryScan;
  #isReading = false;
  /**
   * `#chosen` holds the watchers selected for the current history replay. `#at` is the index of the next watcher in
   * `#chosen` to receive its events.
   */
  readonly #chosen: Watcher[] = [];
  #at = 0;
  /** The store's revision at the last step, or 0 if that step left no watcher to serve. */
  #newestBefore = 0;

  constructor(
    registry: WatcherRegistry,
    live: SyncedDelivery,
    limits: ReplayLimits,
    work: WatchBudget,
    memory: MemoryMeter,
  ) {
    this.#registry = registry;
    this.#live = live;
    this.#limits = limits;
    this.#work = work;
    this.#memory = memory;
    this.#scan = new HistoryScan(this.#index, limits, work, this);
  }

  /**
   * Continues replaying history to unsynced watchers, within this event-loop turn's work limit. One replay is short, so
   * more follow until they have covered twice the revisions that were committed since the last step. Otherwise the
   * watchers of a busy member, whose turns are few and long, would fall ever further behind.
   */
  step(source: WatchSource): void {
    const { ready } = this.#registry;
    const { newest } = this.#live;
    let owedRevisions = this.#newestBefore === 0 ? 0 : 2 * (newest - this.#newestBefore) * ready.length;
    let advanced: number;
    do {
      advanced = this.#replay(source);
      owedRevisions -= advanced;
    } while (advanced > 0 && owedRevisions > 0 && !this.#work.isSpent);
    this.#newestBefore = ready.length === 0 ? 0 : newest;
  }

  /** Starts or continues one replay. Returns the number of revisions by which it has advanced its watchers, in sum. */
  #replay(source: WatchSource): number {
    if (this.#chosen.length === 0) this.#choose(source);
    if (this.#chosen.length === 0) return 0;
    if (this.#isReading) {
      if (this.#scan.position < source.compactRevision) {
        // A compaction has removed the history being replayed, so abandon this replay. The next replay reports the
        // compaction to the watchers that needed that history.
        this.abandon();
        return 0;
      }
      if (!this.#scan.read(source)) return 0;
      this.#isReading = false;
    }
    return this.#serve(source);
  }

  /** Discards the current history replay. Its watchers stay at the revisions that they had reached. */
  abandon(): void {
    for (const { group } of this.#chosen) {
      group.replay = null;
      group.replayFrom = 0;
    }
    this.#index.clear();
    this.#chosen.length = 0;
    this.#at = 0;
    this.#isReading = false;
    this.#memory.passEnded();
  }

  wants(group: WatchGroup, revision: number): boolean {
    return revision >= group.replayFrom;
  }

  found(group: WatchGroup, event: ChangeEvent): void {
    group.replay = withEvent(group.replay, event, this.#memory);
  }

  /**
   * Selects the watchers for the next history replay from the front of the queue of unsynced watchers. A watcher that
   * has caught up, or whose next revision is compacted, leaves the queue. Any other watcher is selected if it needs the
   * same revision range as the first selected watcher.
   */
  #choose({ compactRevision }: WatchSource): void {
    const { revisionCount, watcherCount } = this.#limits;
    const { settled, revision } = this.#live;
    const registry = this.#registry;
    let lookedAt = 0;
    let first = 0;
    let last = 0;
    for (let stream = registry.ready.first; stream !== null && lookedAt < watcherCount;) {
      const nextStream = stream.after;
      for (let watcher = stream.unsynced.first; watcher !== null && lookedAt < watcherCount; lookedAt++) {
        const nextWatcher = watcher.after;
        if (watcher.next < compactRevision) {
          registry.compacted(watcher);
          stream.sink.compacted(watcher, compactRevision);
        } else if (watcher.next > revision) {
          registry.sync(watcher);
        } else if (watcher.next <= settled) {
          if (first === 0) {
            first = watcher.next;
            last = Math.min(settled, first + revisionCount - 1);
          }
          if (watcher.next >= first && watcher.next <= last) this.#enlist(watcher);
        }
        watcher = nextWatcher;
      }
      stream = nextStream;
    }
    this.#work.spend(lookedAt);
    if (first === 0) return;
    this.#scan.begin(first, last);
    this.#isReading = true;
  }

  #enlist(watcher: Watcher): void {
    const { group } = watcher;
    if (group.replayFrom === 0) {
      group.replayFrom = watcher.next;
      this.#index.add(group);
    } else group.replayFrom = Math.min(group.replayFrom, watcher.next);
    this.#chosen.push(watcher);
  }

  #serve(source: WatchSource): number {
    const registry = this.#registry;
    const chosen = this.#chosen;
    const { reached } = this.#scan;
    let composed: SharedEvents | null = null;
    let advanced = 0;
    while (this.#at < chosen.length) {
      if (this.#work.isSpent) return advanced;
      const watcher = chosen[this.#at]!;
      // Skip a watcher that was cancelled meanwhile, whose stream is full, or that starts after the last revision read.
      const isServed = watcher.state === "unsynced" && !watcher.stream.isBlocked && watcher.next <= reached;
      // Also skip a prev_kv watcher if the previous values that it needs were compacted meanwhile. The next replay
      // reports the compaction to that watcher, which is better than sending it deletes without prev_kv.
      if (!isServed || (watcher.next < source.compactRevision && wantsPrevious(watcher.variant))) {
        this.#at++;
        continue;
      }
      const { replay } = watcher.group;
      const events = replay === null ? NO_EVENTS : replay.compose(watcher.next, watcher.variant, source, this.#work);
      if (events === null) return advanced;
      this.#at++;
      if (events === TOO_MANY_EVENTS) {
        registry.overflowed(watcher, reached);
        continue;
      }

      if (events !== composed) {
        composed = events;
        this.#work.spend(events.sizeBytes / BYTES_PER_WORK);
      }
      // As in etcd, the header carries the current revision, even though older events may still follow.
      if (events.count > 0 && !registry.offer(watcher, this.#live.newest, events)) continue;
      advanced += reached + 1 - watcher.next;
      watcher.next = reached + 1;
      if (watcher.next > this.#live.revision) registry.sync(watcher);
      else registry.toEnd(watcher);
    }
    this.abandon();
    return advanced;
  }
}
