/**
 * All watchers of one member. The hub gives each watcher, through its stream's sink, the events of every change that it
 * asked for: in order, once, and each revision whole.
 *
 *     commit ──▶ committed() ─┬─▶ LiveRun ───▶ synced watchers ───┐
 *                   step() ───┤                                  ├─▶ sink.deliver ──▶ stream
 *     history ────────────────┴─▶ ReplayRun ─▶ unsynced watchers ─┘      │ refused: the watcher keeps its place
 *                   drained() ◀──────────────────────────────────────────┘
 *
 * No call does more than a turn has time for; `step` goes on with the rest. There are no timers here. The owner calls
 * `turnEnded` at the end of each turn in which it has committed anything or opened, closed or drained a stream, and
 * calls `step` once a turn while there is more to do. So history is read at the pace at which streams take it.
 *
 * Invariants, asserted by every method that finds something to do:
 *  - every registered watcher is in exactly one of synced, unsynced, compacted, so that none is forgotten;
 *  - a watcher is offered only events that are newer than all it was given before, and not from before its start;
 *  - sinks do not call back into the hub.
 *
 * Callers: the store (`committed`, `compacting`), the watch service, and the member's loop, all on one thread.
 * `restored` is called when the installation of a snapshot has replaced the store.
 */
import { assert, Rejection } from "@quorate/platform";
import { compareKey } from "./key-bytes.ts";
import {
  REMOVE_RANGE_WORK,
  REMOVE_WORK,
  REPLAY_EVENTS_SIZE_BYTES,
  REPLAY_REVISION_COUNT,
  REPLAY_SIZE_BYTES,
  REPLAY_WATCHER_COUNT,
  TURN_WORK,
  WATCHER_COUNT,
  WatchBudget,
} from "./limits.ts";
import { variantOf } from "./shared-events.ts";
import type { CommittedChanges, WatchSource } from "./store-interface.ts";
import { SyncedDelivery } from "./synced-delivery.ts";
import { UnsyncedReplay } from "./unsynced-replay.ts";
import { Watcher, type WatcherOptions, type WatchSink, WatchStream } from "./watcher.ts";
import { WatcherRegistry } from "./watcher-registry.ts";

/** `undeliveredRevisions` looks at this many watchers that are behind, and takes the others to be like them. */
const COUNTED_WATCHERS_MAX = 10_000;

export interface WatchHubOptions {
  readonly source: WatchSource;
  /** Revisions read from history at a time. Default 1000. */
  readonly replayRevisionCount?: number;
  /** Bytes of records read from history at a time, but at least one revision. Default 1 MiB. */
  readonly replaySizeBytes?: number;
  /** Bytes of events found in history at a time, but at least one revision. Default 64 KiB. */
  readonly replayEventsSizeBytes?: number;
  /** Watchers served by one reading of history. Default 1000. */
  readonly replayWatcherCount?: number;
  /** Work of one turn, in events given to watchers. Default 20,000. */
  readonly turnWork?: number;
  /** Default 1,000,000. */
  readonly maxWatchers?: number;
}

export class WatchHub {
  #source: WatchSource;
  readonly #turnWork: number;
  readonly #maxWatchers: number;
  readonly #work = new WatchBudget();
  readonly #registry = new WatcherRegistry(this.#work);
  readonly #live: SyncedDelivery;
  readonly #replay: UnsyncedReplay;
  readonly #streams = new Set<WatchStream>();
  /** Watchers of closed streams that are still to be removed, stream by stream. */
  readonly #leaving: Iterator<Watcher>[] = [];
  #isBusy = false;

  constructor(options: WatchHubOptions) {
    this.#source = options.source;
    this.#turnWork = options.turnWork ?? TURN_WORK;
    this.#maxWatchers = options.maxWatchers ?? WATCHER_COUNT;
    const limits = {
      revisionCount: options.replayRevisionCount ?? REPLAY_REVISION_COUNT,
      watcherCount: options.replayWatcherCount ?? REPLAY_WATCHER_COUNT,
      recordsSizeBytes: options.replaySizeBytes ?? REPLAY_SIZE_BYTES,
      eventsSizeBytes: options.replayEventsSizeBytes ?? REPLAY_EVENTS_SIZE_BYTES,
    };
    assert(limits.revisionCount >= 1 && limits.watcherCount >= 1 && this.#turnWork >= 1, "a step does something");
    this.#live = new SyncedDelivery(this.#registry, limits, this.#work, options.source.revision);
    this.#replay = new UnsyncedReplay(this.#registry, this.#live, limits, this.#work);
    this.#work.renew(this.#turnWork);
  }

  /** Watchers that are not cancelled, compacted ones included. */
  get watcherCount(): number {
    return this.#registry.watcherCount;
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** Watchers that are behind: etcd's slow watchers. */
  get slowWatcherCount(): number {
    return this.#registry.unsyncedCount;
  }

  /**
   * Revisions that have not been delivered to watchers, or not been searched for their events, counted once for every
   * watcher that is behind. An estimate if very many are.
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

  /** Distinct keys and ranges watched. */
  get groupCount(): number {
    return this.#registry.index.groupCount;
  }

  /** Whether {@link step} has something to do. Streams that are full do not count. */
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

  /** Closes a stream and cancels its watchers. Its sink is not called again. Closing twice changes nothing. */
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
   * Adds a watcher; nothing is delivered to it before this returns. One that starts at a compacted revision is created
   * all the same, and its sink is told in the next step. Throws EmptyWatcherRangeError, DuplicateWatchIdError,
   * TooManyWatchersError, in that order.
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
    if (this.#registry.watcherCount >= this.#maxWatchers) throw new TooManyWatchersError(this.#maxWatchers);
    this.#enter();
    const { revision, newest } = this.#live;
    const next = startRevision === 0 ? newest + 1 : startRevision;
    const watcher = new Watcher(
      stream,
      options.id === 0n ? freeId(stream) : options.id,
      startRevision,
      variantOf(options.filters, options.prevKv),
      this.#registry.index.groupOf(key, rangeEnd),
      // A watcher that starts below the compacted revision is told so, even if that history is still pinned for others.
      next > revision && next >= this.#source.compactRevision ? "synced" : "unsynced",
      next,
    );
    this.#registry.register(watcher);
    if (!this.#hasBegun(watcher)) stream.waiting.add(watcher);
    this.#leave();
    return watcher;
  }

  /** Ends a watcher; its sink is not called for it again, and its id is free. Cancelling twice changes nothing. */
  cancel(watcher: Watcher): void {
    if (watcher.state === "cancelled" || watcher.stream.isClosed) return;
    this.#enter();
    this.#registry.unregister(watcher);
    watcher.stream.watchers.delete(watcher.id);
    this.#leave();
  }

  /** The revision up to which the watcher has been given everything; 0 if it is behind or has not begun. */
  watcherProgress(watcher: Watcher): number {
    this.#enter();
    const { settled, revision } = this.#live;
    const isUpToDate = settled === revision && watcher.state === "synced" && this.#hasBegun(watcher);
    this.#leave();
    return isUpToDate ? settled : 0;
  }

  /**
   * The revision up to which *every* watcher of the stream has been given everything; 0 if one of them has not, or if
   * there are none. A progress notification with this revision must be sent after everything that the sink has taken so
   * far, or it would overtake events. It counts the revisions searched, so a watcher that never matched an event makes
   * progress too.
   */
  streamProgress(stream: WatchStream): number {
    this.#enter();
    const isUpToDate = this.#isUpToDate(stream);
    this.#leave();
    return isUpToDate ? this.#live.settled : 0;
  }

  /** Delivers a committed revision: each synced watcher that it concerns gets all its events of it in one delivery. */
  committed(revision: number, changes: CommittedChanges): void {
    this.#enter();
    this.#live.committed(revision, changes, this.#source);
    this.#leave();
  }

  /** {@link committed} for a revision with more changes than are listed, which `step` reads from history. */
  committedMany(revision: number): void {
    this.#enter();
    this.#live.committedMany(revision);
    this.#leave();
  }

  /**
   * A compaction at `revision` is about to remove earlier history, and with it the previous values for changes at
   * `revision`. Synced watchers that have not been given their events yet get them all the same: a watcher that waits
   * only because others are served first must lose neither its place nor a prev_kv. The source is pinned until then.
   */
  compacting(revision: number): void {
    this.#enter();
    this.#live.compacting(revision, this.#source);
    this.#leave();
  }

  /** Renews the work that a turn may do. True if there is something left for `step`. */
  turnEnded(): boolean {
    this.#enter();
    this.#work.renew(this.#turnWork);
    this.#leave();
    return this.needsStep;
  }

  /**
   * Does a turn's worth of what is left: delivers to synced watchers what there was no time for, reads a run of history
   * for those that are behind, tells those whose position is compacted, and syncs those that have caught up. True if
   * there is more to do now; streams that are full wait for `drained`.
   */
  step(): boolean {
    this.#enter();
    const work = this.#work;
    work.renew(this.#turnWork);
    this.#live.step(this.#source);
    // Each of the three gets some time, even if the one before has used up the turn's.
    if (work.isSpent) work.renew(this.#turnWork / 4);
    this.#replay.step(this.#source);
    if (work.isSpent) work.renew(this.#turnWork / 4);
    while (this.#leaving.length > 0 && this.#removeWatchers(this.#leaving.at(-1)!)) this.#leaving.pop();
    if (!this.needsStep) work.renew(this.#turnWork);
    this.#leave();
    return this.needsStep;
  }

  /** Delivers nothing more to the stream until {@link drained}, as if its sink had refused a delivery. */
  hold(stream: WatchStream): void {
    if (stream.isClosed || stream.isBlocked) return;
    this.#enter();
    this.#registry.setBlocked(stream, true);
    this.#leave();
  }

  /** The stream's sink has room again after it refused a delivery. The next steps deliver what it has missed. */
  drained(stream: WatchStream): void {
    if (stream.isClosed || !stream.isBlocked) return;
    this.#enter();
    this.#registry.setBlocked(stream, false);
    this.#leave();
  }

  /**
   * The installation of a snapshot has replaced the store. Every watcher goes on from where it was: new changes are
   * read from history, nothing is delivered twice, and a watcher that starts at a future revision still starts there.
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

  /** Whether the watcher's start has been reached: one that starts in the future makes no progress before. */
  #hasBegun({ startRevision, next }: Watcher): boolean {
    return Math.max(startRevision, next - 1) <= this.#live.revision;
  }

  /** Removes watchers until there are no more, which returns true, or until the work is spent. */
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
 * The reasons for which a watcher is not created. The server then answers created and canceled in one response, with
 * etcd's text for the reason.
 *
 * The range ends at or before its start, so that nothing could ever match.
 */
export class EmptyWatcherRangeError extends Rejection {
  readonly kind = "EmptyWatcherRange";
  constructor() {
    super("watch create: the range's end is not above its start");
    this.name = "EmptyWatcherRangeError";
  }
}

/** The id asked for belongs to another watcher of the stream. */
export class DuplicateWatchIdError extends Rejection {
  readonly kind = "DuplicateWatchId";
  constructor(id: bigint) {
    super(`watch create: id ${id} is taken on this stream`);
    this.name = "DuplicateWatchIdError";
  }
}

/** The member has as many watchers as it may have. */
export class TooManyWatchersError extends Rejection {
  readonly kind = "TooManyWatchers";
  constructor(limit: number) {
    super(`watch create: the member has ${limit} watchers, which is its limit`);
    this.name = "TooManyWatchersError";
  }
}
