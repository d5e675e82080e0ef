/**
 * Manages all watchers of one member. The hub delivers every matching change to each watcher in order, exactly once,
 * and without splitting a revision. Events leave the hub through a sink: the callback object of the watcher's stream.
 *
 *     commit ──▶ committed() ─┬─▶ SyncedDelivery ─▶ synced watchers ───┐
 *                   step() ───┤                                        ├─▶ sink.deliver ──▶ stream
 *     history ────────────────┴─▶ UnsyncedReplay ─▶ unsynced watchers ─┘      │ rejected: the watcher keeps its position
 *                   drained() ◀───────────────────────────────────────────────┘
 *
 * No call does more work than one event-loop turn allows; `step` continues the remaining work. The hub has no timers.
 * The caller calls `turnEnded` after each turn in which it committed something or opened, closed or drained a stream,
 * and calls `step` once per turn while work remains. History is therefore read only as fast as the streams accept it.
 *
 * Invariants, asserted by every method that does work:
 * - Every registered watcher is in exactly one of the states synced, unsynced and compacted, so none can be lost.
 * - A watcher is offered only events that are newer than all its previous events and not before its start revision.
 * - Sinks do not call back into the hub.
 *
 * The callers are the store (`committed`, `compacting`), the watch service, and the member's loop, all on one thread.
 * `restored` is called when installing a snapshot has replaced the store.
 */
import { assert, type Holders, MemoryMeter, Rejection } from "@quorate/platform";
import { compareKey } from "./key-bytes.ts";
import {
  REMOVE_RANGE_WORK,
  REMOVE_WORK,
  REPLAY_EVENTS_SIZE_BYTES,
  REPLAY_REVISION_COUNT,
  REPLAY_SIZE_BYTES,
  REPLAY_WATCHER_COUNT,
  TURN_WORK,
  WatchBudget,
} from "./limits.ts";
import { variantOf } from "./shared-events.ts";
import type { CommittedChanges, WatchSource } from "./store-interface.ts";
import { SyncedDelivery } from "./synced-delivery.ts";
import { UnsyncedReplay } from "./unsynced-replay.ts";
import { Watcher, type WatcherOptions, type WatchSink, WatchStream } from "./watcher.ts";
import { WatcherRegistry } from "./watcher-registry.ts";

/** `undeliveredRevisions` samples at most this many unsynced watchers and extrapolates to the rest. */
const COUNTED_WATCHERS_MAX = 10_000;

export interface WatchHubOptions {
  readonly source: WatchSource;
  /** The maximum number of revisions per history read. Default 1000. */
  readonly replayRevisionCount?: number;
  /** The maximum bytes of records per history read, which always covers at least one revision. Default 1 MiB. */
  readonly replaySizeBytes?: number;
  /** The maximum bytes of events per history read, which always covers at least one revision. Default 64 KiB. */
  readonly replayEventsSizeBytes?: number;
  /** The maximum number of watchers served by one history read. Default 1000. */
  readonly replayWatcherCount?: number;
  /**
   * How much work event delivery may do in one event-loop turn, where delivering one event to one watcher counts as 1.
   * Default 20,000.
   */
  readonly turnWork?: number;
  /** Measures the free memory. Watchers whose events would use it up are cancelled. Default: unlimited. */
  readonly freeBytes?: () => number;
}

export class WatchHub {
  #source: WatchSource;
  readonly #turnWork: number;
  readonly #work: WatchBudget;
  readonly #registry: WatcherRegistry;
  readonly #live: SyncedDelivery;
  readonly #replay: UnsyncedReplay;
  readonly #streams = new Set<WatchStream>();
  /** The watchers of closed streams that still have to be removed, one iterator per stream. */
  readonly #leaving: Iterator<Watcher>[] = [];
  #isBusy = false;

  constructor(options: WatchHubOptions) {
    this.#source = options.source;
    this.#work = new WatchBudget();
    this.#registry = new WatcherRegistry(this.#work);
    this.#turnWork = options.turnWork ?? TURN_WORK;
    const limits = {
      revisionCount: options.replayRevisionCount ?? REPLAY_REVISION_COUNT,
      watcherCount: options.replayWatcherCount ?? REPLAY_WATCHER_COUNT,
      recordsSizeBytes: options.replaySizeBytes ?? REPLAY_SIZE_BYTES,
      eventsSizeBytes: options.replayEventsSizeBytes ?? REPLAY_EVENTS_SIZE_BYTES,
    };
    assert(limits.revisionCount >= 1 && limits.watcherCount >= 1 && this.#turnWork >= 1, "a step does something");

    const { source, freeBytes = () => Number.POSITIVE_INFINITY } = options;
    this.#live = new SyncedDelivery(this.#registry, limits, this.#work, new MemoryMeter(freeBytes), source.revision);
    this.#replay = new UnsyncedReplay(this.#registry, this.#live, limits, this.#work, new MemoryMeter(freeBytes));
    this.#work.renew(this.#turnWork);
  }

  /** The number of watchers that are not cancelled, including compacted ones. */
  get watcherCount(): number {
    return this.#registry.watcherCount;
  }

  /** Estimates the memory of those watchers. */
  get usedBytes(): number {
    return this.#registry.usedBytes;
  }

  /** How many of those watchers each client holds. */
  get holders(): Holders {
    return this.#registry.holders;
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** The number of unsynced watchers, which etcd calls slow watchers. */
  get slowWatcherCount(): number {
    return this.#registry.unsyncedCount;
  }

  /**
   * The watch backlog: the number of revisions that have not yet been checked for events and delivered. A revision
   * counts once for each unsynced watcher that still needs it. The result is an estimate if there are very many
   * unsynced watchers.
   */
  get undeliveredRevisions(): number {
    const { settled, newest } = this.#live;
    const { unsyncedCount } = this.#registry;
    if (unsyncedCount === 0) return newest - settled;
    let seen = 0;
    let undelivered = 0;
    for (const { unsynced } of this.#streams) {
      for (let each = unsynced.first; each !== null && seen < COUNTED_WATCHERS_MAX; each = each.after) {
        undelivered += Math.max(0, newest + 1 - each.next);
        seen++;
      }
      if (seen === COUNTED_WATCHERS_MAX) break;
    }
    return newest - settled + Math.round((undelivered * unsyncedCount) / Math.max(1, seen));
  }

  /** The number of distinct keys and ranges being watched. */
  get groupCount(): number {
    return this.#registry.index.groupCount;
  }

  /** True if {@link step} has work to do. Events waiting for a blocked stream do not count as work. */
  get needsStep(): boolean {
    return this.#live.hasPending || this.#registry.ready.length > 0 || this.#leaving.length > 0;
  }

  openStream(sink: WatchSink): WatchStream {
    this.#enter();
    const stream = new WatchStream(sink);
    this.#streams.add(stream);
    this.#leave();
    return stream;
  }

  /** Names the client of a stream, under which its present and future watchers count in {@link holders}. */
  setHolder(stream: WatchStream, holder: string): void {
    if (holder !== stream.holder) this.#registry.setHolder(stream, holder);
  }

  /**
   * Closes a stream and cancels its watchers. The stream's callbacks (its sink) are not called again. Closing twice
   * changes nothing.
   */
  closeStream(stream: WatchStream): void {
    if (stream.isClosed) return;
    this.#enter();
    stream.isClosed = true;
    if (!stream.isBlocked) this.#registry.setBlocked(stream, true);
    this.#streams.delete(stream);
    const watchers = stream.watchers.values();
    if (!this.#removeWatchers(watchers)) this.#leaving.push(watchers);
    this.#leave();
  }

  /**
   * Adds a watcher. No event is delivered to the watcher before this call returns. A watcher that starts at a compacted
   * revision is still created, and the next call to `step` reports the compaction to its stream. Throws
   * EmptyWatcherRangeError or DuplicateWatchIdError, checked in that order.
   */
  create(stream: WatchStream, options: WatcherOptions): Watcher {
    const { key, rangeEnd, startRevision } = options;
    assert(!stream.isClosed, "watchers are created on open streams");
    assert(key.length > 0, "a watched key is not empty");
    assert(startRevision >= 0, "a start revision is not negative");
    if (rangeEnd instanceof Uint8Array && compareKey(key, 0, key.length, rangeEnd) >= 0) {
      throw new EmptyWatcherRangeError();
    }
    if (options.id !== 0n && stream.watchers.has(options.id)) throw new DuplicateWatchIdError(options.id);
    this.#enter();
    const { revision, newest } = this.#live;
    const next = startRevision === 0 ? newest + 1 : startRevision;
    const watcher = new Watcher(
      stream,
      options.id === 0n ? freeId(stream) : options.id,
      startRevision,
      variantOf(options.filters, options.prevKv),
      this.#registry.index.groupOf(key, rangeEnd),
      // A watcher that starts below the compact revision must be reported as compacted, even if that history is still
      // being retained for other watchers.
      next > revision && next >= this.#source.compactRevision ? "synced" : "unsynced",
      next,
    );
    this.#registry.register(watcher);
    if (!this.#hasBegun(watcher)) stream.waiting.add(watcher);
    this.#leave();
    return watcher;
  }

  /**
   * Cancels a watcher and frees its ID. Nothing more is delivered or reported for the watcher. Cancelling twice has no
   * effect.
   */
  cancel(watcher: Watcher): void {
    if (watcher.state === "cancelled" || watcher.stream.isClosed) return;
    this.#enter();
    this.#registry.unregister(watcher);
    watcher.stream.watchers.delete(watcher.id);
    this.#leave();
  }

  /** Returns the revision up to which the watcher has received all events; 0 if it is lagging or has not started. */
  watcherProgress(watcher: Watcher): number {
    this.#enter();
    const { settled, revision } = this.#live;
    const isUpToDate = settled === revision && watcher.state === "synced" && this.#hasBegun(watcher);
    this.#leave();
    return isUpToDate ? settled : 0;
  }

  /**
   * Returns the revision up to which *every* watcher of the stream has received all events. Returns 0 if any watcher is
   * lagging, or if the stream has no watchers. The result also advances past revisions that have no matching event, so
   * it advances even for a watcher that never receives an event.
   *
   * A progress notification with this revision must be sent after all events that the stream has accepted so far.
   * Otherwise the notification would overtake those events.
   */
  streamProgress(stream: WatchStream): number {
    this.#enter();
    const isUpToDate = this.#isUpToDate(stream);
    this.#leave();
    return isUpToDate ? this.#live.settled : 0;
  }

  /**
   * Delivers a committed revision. Each matching synced watcher receives all its events for that revision in one
   * delivery.
   */
  committed(revision: number, changes: CommittedChanges): void {
    this.#enter();
    this.#live.committed(revision, changes, this.#source);
    this.#leave();
  }

  /**
   * Like {@link committed}, for a revision with too many changes to pass as a list. `step` reads the changes from the
   * store's history instead.
   */
  committedMany(revision: number): void {
    this.#enter();
    this.#live.committedMany(revision);
    this.#leave();
  }

  /**
   * Called before a compaction at `revision` removes earlier history, including the previous values of changes at
   * `revision`. Makes the store retain that history until all synced watchers have received their pending events.
   * Otherwise a watcher that is only waiting to be served could be reported as compacted or lose a prev_kv.
   */
  compacting(revision: number): void {
    this.#enter();
    this.#live.compacting(revision, this.#source);
    this.#leave();
  }

  /**
   * Resets the work budget (how much work one event-loop turn may do) for the next turn. Returns true if `step` has
   * work to do.
   */
  turnEnded(): boolean {
    this.#enter();
    this.#work.renew(this.#turnWork);
    this.#leave();
    return this.needsStep;
  }

  /**
   * Does one event-loop turn's worth of pending work: continues deliveries to synced watchers, replays history for
   * unsynced watchers, notifies compacted watchers, and syncs those that have caught up. Returns true if more work can
   * be done now. Blocked streams wait for `drained`.
   */
  step(): boolean {
    this.#enter();
    const work = this.#work;
    work.renew(this.#turnWork);
    this.#live.step(this.#source);
    // Let each of this method's three phases do a minimum amount of work, even if the previous phase has used up all
    // the work allowed in this event-loop turn.
    if (work.isSpent) work.renew(this.#turnWork / 4);
    this.#replay.step(this.#source);
    if (work.isSpent) work.renew(this.#turnWork / 4);
    while (this.#leaving.length > 0 && this.#removeWatchers(this.#leaving.at(-1)!)) this.#leaving.pop();
    if (!this.needsStep) work.renew(this.#turnWork);
    this.#leave();
    return this.needsStep;
  }

  /** Stops deliveries to the stream until {@link drained} is called, as if the stream were full. */
  hold(stream: WatchStream): void {
    if (stream.isClosed || stream.isBlocked) return;
    this.#enter();
    this.#registry.setBlocked(stream, true);
    this.#leave();
  }

  /**
   * Unblocks a stream that was full and can accept events again. The following calls to `step` deliver the events that
   * the stream's watchers missed.
   */
  drained(stream: WatchStream): void {
    if (stream.isClosed || !stream.isBlocked) return;
    this.#enter();
    this.#registry.setBlocked(stream, false);
    this.#leave();
  }

  /**
   * Switches to the store installed from a snapshot. Every watcher resumes at its position: new changes are read from
   * history, nothing is delivered twice, and a future start revision is preserved.
   */
  restored(source: WatchSource): void {
    this.#enter();
    const next = this.#live.settled + 1;
    for (const stream of this.#streams) {
      for (const watcher of stream.watchers.values()) {
        if (watcher.state === "synced") this.#registry.markUnsynced(watcher, Math.max(watcher.next, next));
      }
    }
    this.#replay.abandon();
    this.#live.restart(source.revision, this.#source);
    this.#source = source;
    this.#leave();
  }

  #isUpToDate({ watchers, unsynced, compactedCount, waiting }: WatchStream): boolean {
    const { settled, revision } = this.#live;
    if (settled < revision || watchers.size === 0 || unsynced.length > 0 || compactedCount > 0) return false;
    for (const watcher of waiting) {
      if (!this.#hasBegun(watcher)) return false;
      waiting.delete(watcher);
    }
    return true;
  }

  /**
   * True if the watcher's start revision has been reached. A watcher that starts in the future reports no progress
   * until then.
   */
  #hasBegun({ startRevision, next }: Watcher): boolean {
    return Math.max(startRevision, next - 1) <= this.#live.revision;
  }

  /**
   * Removes watchers until this event-loop turn's work limit is reached. Returns true if all watchers have been
   * removed.
   */
  #removeWatchers(watchers: Iterator<Watcher>): boolean {
    while (!this.#work.isSpent) {
      const { done, value } = watchers.next();
      if (done === true) return true;
      this.#registry.unregister(value);
      const { watcherCount, rangeEnd } = value.group;
      this.#work.spend(watcherCount === 0 && rangeEnd !== null ? REMOVE_WORK + REMOVE_RANGE_WORK : REMOVE_WORK);
    }
    return false;
  }

  #enter(): void {
    assert(!this.#isBusy, "sinks and sources do not call the hub back");
    this.#isBusy = true;
  }

  #leave(): void {
    this.#registry.assertComplete();
    this.#isBusy = false;
  }
}

function freeId(stream: WatchStream): bigint {
  while (stream.watchers.has(stream.nextId)) stream.nextId++;
  return stream.nextId++;
}

/**
 * The range's end is not after its start, so no key could match.
 *
 * This and the following class are the reasons for which a watcher is not created. The server then sends one response
 * with both `created` and `canceled` set, and etcd's text as the reason.
 */
export class EmptyWatcherRangeError extends Rejection {
  readonly kind = "EmptyWatcherRange";
  constructor() {
    super("watch create: the range's end is not above its start");
    this.name = "EmptyWatcherRangeError";
  }
}

/** The requested watch ID belongs to another watcher on the same stream. */
export class DuplicateWatchIdError extends Rejection {
  readonly kind = "DuplicateWatchId";
  constructor(id: bigint) {
    super(`watch create: id ${id} is taken on this stream`);
    this.name = "DuplicateWatchIdError";
  }
}
