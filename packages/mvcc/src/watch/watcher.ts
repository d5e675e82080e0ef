/**
 * The data structures for a watcher, its stream, and a group of watchers on the same key or range. Only WatchHub
 * modifies them. A watcher has these states:
 *
 *      start in the past                       start now or later
 *            │                                         │
 *       ┌────▼─────┐ ────────── caught up ───────▶┌────▼───┐
 *       │ unsynced │                              │ synced │
 *       └────┬─────┘◀─ the stream is full, ───────└────────┘
 *            │         or a snapshot was installed
 *            │ the next revision that the watcher needs is compacted
 *       ┌────▼──────┐
 *       │ compacted │                   any state ── cancel, close ──▶ cancelled
 *       └───────────┘
 *
 * A synced or unsynced watcher whose events do not fit into the memory becomes compacted too.
 *
 * No events are buffered for a slow watcher. Only its position in history is kept: `next`, the first undelivered
 * revision. A synced watcher has received everything up to `SyncedDelivery.settled`, so its `next` matters only while
 * that revision is in the future. `next` never decreases, and advances only after a delivery or past changes that the
 * watcher does not match. Otherwise a slow watcher would silently lose events.
 */
import { ShardedMap } from "@quorate/platform";
import type { FoundEvents } from "./event-batch.ts";
import type { SharedEvents } from "./shared-events.ts";

export interface Linked<Item> {
  before: Item | null;
  after: Item | null;
}

/**
 * An intrusive doubly linked list, with constant-time insertion and removal. An item can be in only one list at a time.
 */
export class LinkedList<Item extends Linked<Item>> {
  first: Item | null = null;
  last: Item | null = null;
  length = 0;

  /** Adds the item at the end. */
  add(item: Item): void {
    item.before = this.last;
    item.after = null;
    if (this.last === null) this.first = item;
    else this.last.after = item;
    this.last = item;
    this.length++;
  }

  /** Inserts the item directly after `anchor`, which must be in this list. */
  addAfter(anchor: Item, item: Item): void {
    const { after } = anchor;
    if (after === null) {
      this.add(item);
      return;
    }
    item.before = anchor;
    item.after = after;
    anchor.after = item;
    after.before = item;
    this.length++;
  }

  remove(item: Item): void {
    const { before, after } = item;
    if (before === null) this.first = after;
    else before.after = after;
    if (after === null) this.last = before;
    else after.before = before;
    item.before = null;
    item.after = null;
    this.length--;
  }
}

export type WatcherState = "synced" | "unsynced" | "compacted" | "cancelled";

/** Bits of {@link WatcherOptions.filters}. */
export const WatchFilter = { NoPut: 1, NoDelete: 2 } as const;

export interface WatcherOptions {
  /** The watch ID, which must be unused on the stream. 0n assigns the stream's next free ID, starting from 0. */
  readonly id: bigint;
  /** The key to watch, or the start of the range. Must not be empty. Copied. */
  readonly key: Uint8Array;
  /**
   * The end of the watched range. Null watches only `key`, and "open" watches all keys from `key` on. Otherwise it is
   * the first key past the range, and is copied.
   */
  readonly rangeEnd: Uint8Array | "open" | null;
  /** The first revision to deliver; 0 means the next revision. Must not be negative. */
  readonly startRevision: number;
  readonly filters: number;
  readonly prevKv: boolean;
}

/**
 * The callbacks that receive the events of one watch stream. The server implements them, and must not call WatchHub
 * from within them.
 */
export interface WatchSink {
  /**
   * Queues all of `events` for the watcher, after the events delivered earlier, with `revision` in the response header.
   * The events are shared and immutable. Returns false, accepting nothing, if the stream's send queue is full; the
   * server then calls `WatchHub.drained` once there is space. An empty queue must accept events of any size.
   */
  deliver(watcher: Watcher, revision: number, events: SharedEvents): boolean;
  /**
   * Reports that the watcher's next revision is compacted, so it receives no more events. Called once per watcher, when
   * its stream is not blocked. With `isOverflow`, the revisions before `compactRevision` exist but cannot be delivered,
   * and the stream may be blocked.
   */
  compacted(watcher: Watcher, compactRevision: number, isOverflow?: boolean): void;
}

export class WatchStream implements Linked<WatchStream> {
  readonly sink: WatchSink;
  /** The name of the client that holds the watchers. Only the registry changes it. */
  holder = "";
  readonly watchers: ShardedMap<bigint, Watcher> = new ShardedMap();
  /** The queue of unsynced watchers. A served watcher moves to the back. */
  readonly unsynced: LinkedList<Watcher> = new LinkedList();
  /** Synced watchers whose start revision was in the future when they were created, and may still be. */
  readonly waiting: Set<Watcher> = new Set();
  compactedCount = 0;
  /**
   * The stream's most recently synced watcher, if it is still synced. When another of the stream's watchers on the same
   * key or range becomes synced, it is inserted beside this one. That keeps a stream's watchers adjacent in the list of
   * watchers for that key or range.
   */
  latestSynced: Watcher | null = null;
  /**
   * True if deliveries to this stream are paused, because the stream was full or `WatchHub.hold` was called. Cleared
   * when the stream drains.
   */
  isBlocked = false;
  isClosed = false;
  nextId = 0n;
  /** The links in the queue of streams that have unsynced watchers to serve. */
  before: WatchStream | null = null;
  after: WatchStream | null = null;

  constructor(sink: WatchSink) {
    this.sink = sink;
  }
}

/** All watchers of one key or one range. A change is matched against groups, not against watchers. */
export class WatchGroup {
  readonly key: Uint8Array;
  /**
   * The end of the watched range. Null means only `key`, and "open" means all keys from `key` on. Otherwise it is the
   * first key past the range.
   */
  readonly rangeEnd: Uint8Array | "open" | null;
  /**
   * The group's synced watchers. Watchers of the same stream are mostly adjacent in the list, so that delivering an
   * event writes to each connection only once.
   */
  readonly synced: LinkedList<Watcher> = new LinkedList();
  /** The number of synced and unsynced watchers in the group. */
  watcherCount = 0;
  /**
   * The events that `SyncedDelivery` has found for the group's synced watchers; null while no delivery is in progress.
   */
  live: FoundEvents | null = null;
  /**
   * The first revision that `UnsyncedReplay` reads for this group's unsynced watchers; 0 if the current history replay
   * does not include this group.
   */
  replayFrom = 0;
  /** The events that `UnsyncedReplay` has found for the group's unsynced watchers. */
  replay: FoundEvents | null = null;

  constructor(key: Uint8Array, rangeEnd: Uint8Array | "open" | null) {
    this.key = key;
    this.rangeEnd = rangeEnd;
  }
}

/** The largest integer that V8 stores inline as a Smi. */
const SMALL_ID_MAX = 2n ** 30n - 1n;

export class Watcher implements Linked<Watcher> {
  readonly stream: WatchStream;
  readonly id: bigint;
  /**
   * The watch ID as a number, which is much cheaper to encode than a bigint. It is 0 if the ID is negative or above
   * SMALL_ID_MAX, and `id` must then be used instead.
   */
  readonly smallId: number;
  /** The start revision that the client requested. */
  readonly startRevision: number;
  /** The watcher's filters and prev_kv option, packed into one small number (see shared-events.ts). */
  readonly variant: number;
  readonly group: WatchGroup;
  state: WatcherState;
  next: number;
  /** Flags for use by the server code that receives the watcher's events (the WatchSink). WatchHub ignores them. */
  sinkFlags = 0;
  /**
   * The revision of the newest event delivered to this watcher. It is tracked separately from `next` (the first
   * undelivered revision) so that an assertion can check the two fields against each other.
   */
  deliveredRevision = 0;
  /**
   * The watcher's linked-list pointers. A synced watcher is in the list of its watched key or range, and an unsynced
   * watcher is in its stream's list.
   */
  before: Watcher | null = null;
  after: Watcher | null = null;

  constructor(
    stream: WatchStream,
    id: bigint,
    startRevision: number,
    variant: number,
    group: WatchGroup,
    state: WatcherState,
    next: number,
  ) {
    this.stream = stream;
    this.id = id;
    this.smallId = id > 0n && id <= SMALL_ID_MAX ? Number(id) : 0;
    this.startRevision = startRevision;
    this.variant = variant;
    this.group = group;
    this.state = state;
    this.next = next;
  }
}
