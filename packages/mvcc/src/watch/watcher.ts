/**
 * The watcher, the stream it belongs to, and the group of watchers of the same key or range. They are plain records:
 * only the hub changes them, all others only read.
 *
 *      start in the past                       start now or later
 *            │                                         │
 *       ┌────▼─────┐ ────────── caught up ───────▶┌────▼───┐
 *       │ unsynced │                              │ synced │
 *       └────┬─────┘◀─ the stream is full, ───────└────────┘
 *            │         or a snapshot was installed
 *            │ next is compacted
 *       ┌────▼──────┐
 *       │ compacted │                   any ── cancel, close ──▶ cancelled
 *       └───────────┘
 *
 * For a slow reader no events are kept, only a place in history: `next`, the first revision not delivered yet. A synced
 * watcher has everything that `LiveRun` has settled, so its `next` matters only while it lies in the future. `next`
 * never moves back. It moves forward only by a delivery, or past changes that the watcher does not match: otherwise a
 * slow watcher would lose events without an error.
 */
import { ShardedMap } from "@quorate/platform";
import type { FoundEvents } from "./event-batch.ts";
import type { SharedEvents } from "./shared-events.ts";

export interface Linked<Item> {
  before: Item | null;
  after: Item | null;
}

/**
 * A doubly linked list whose links are fields of its items, so that adding to it and taking out of its middle cost the
 * same however long it is. An item is in one chain at most.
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

  /** Adds the item right after `anchor`, which is in this chain. */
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
  /** 0n: the stream's next free number, counted from 0. Any other id must be free. */
  readonly id: bigint;
  /** Not empty. Copied. */
  readonly key: Uint8Array;
  /** null: the key alone; "open": all keys from it on; otherwise the first key past the range, copied. */
  readonly rangeEnd: Uint8Array | "open" | null;
  /** The first revision wanted; 0: the next one. Not negative. */
  readonly startRevision: number;
  readonly filters: number;
  readonly prevKv: boolean;
}

/** Takes the deliveries of one stream; the server implements it. It must not call the hub from within these methods. */
export interface WatchSink {
  /**
   * Takes all of `events`, to be sent after what it took before, with `revision` in the header. The events are shared
   * and never change. Returns false if there is no room: then nothing was taken, and the owner calls `WatchHub.drained`
   * when there is room again. A sink that holds nothing must take anything.
   */
  deliver(watcher: Watcher, revision: number, events: SharedEvents): boolean;
  /**
   * The watcher gets nothing more, because the revision that it needed next is compacted. Called once per watcher, when
   * its stream has room.
   */
  compacted(watcher: Watcher, compactRevision: number): void;
}

export class WatchStream implements Linked<WatchStream> {
  readonly sink: WatchSink;
  readonly watchers: ShardedMap<bigint, Watcher> = new ShardedMap();
  /** Watchers that are behind, in the order in which they are served; a served one goes to the end. */
  readonly unsynced: LinkedList<Watcher> = new LinkedList();
  /** Synced watchers that may not have begun: they started in the future when they were created, and may still. */
  readonly waiting: Set<Watcher> = new Set();
  compactedCount = 0;
  /** The watcher that was synced last, if it still is. The next one of the same group is put beside it. */
  latestSynced: Watcher | null = null;
  /** The sink refused a delivery and has not drained since, or the owner holds the stream. */
  isBlocked = false;
  isClosed = false;
  nextId = 0n;
  /** Its neighbours in the chain of streams that have watchers to be served from history. */
  before: WatchStream | null = null;
  after: WatchStream | null = null;

  constructor(sink: WatchSink) {
    this.sink = sink;
  }
}

/** All watchers of one key or one range. A change is matched against groups, not against watchers. */
export class WatchGroup {
  readonly key: Uint8Array;
  /** null: the key alone; "open": all keys from it on; otherwise the first key past the range. */
  readonly rangeEnd: Uint8Array | "open" | null;
  /** Its synced watchers. Those of one stream mostly stand together, so that each connection is written to once. */
  readonly synced: LinkedList<Watcher> = new LinkedList();
  /** Watchers of any state that may still get events. */
  watcherCount = 0;
  /** Events that `LiveRun` has found for the synced watchers; null outside a run. */
  live: FoundEvents | null = null;
  /** The first revision that `ReplayRun` reads for unsynced watchers of this group; 0 if it reads for none. */
  replayFrom = 0;
  /** Events that `ReplayRun` has found for them. */
  replay: FoundEvents | null = null;

  constructor(key: Uint8Array, rangeEnd: Uint8Array | "open" | null) {
    this.key = key;
    this.rangeEnd = rangeEnd;
  }
}

/** V8 keeps numbers up to this one within the object. */
const SMALL_ID_MAX = 2n ** 30n - 1n;

export class Watcher implements Linked<Watcher> {
  readonly stream: WatchStream;
  readonly id: bigint;
  /** The id as a number, which is far cheaper to encode; 0 if it is negative or large. */
  readonly smallId: number;
  /** The start revision that the client asked for. */
  readonly startRevision: number;
  /** The form in which it gets events (shared-events.ts). */
  readonly variant: number;
  readonly group: WatchGroup;
  state: WatcherState;
  next: number;
  /** For the sink to keep a number in; the hub does not use it. */
  sinkFlags = 0;
  /**
   * The newest revision of which its sink has taken events. It is kept apart from `next` so that an assertion can check
   * one against the other.
   */
  deliveredRevision = 0;
  /** Its neighbours in the chain of its group while it is synced, or of its stream while it is behind. */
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
