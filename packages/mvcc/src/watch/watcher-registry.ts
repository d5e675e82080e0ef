/**
 * Tracks the state of every registered watcher. A synced watcher is listed with the other watchers of its key or range,
 * an unsynced watcher is listed in its stream, and a compacted watcher is in no list. State changes take constant time.
 * Deliveries go through this class, because a rejected delivery blocks the stream.
 */
import { assert, Holders } from "@quorate/platform";
import type { WatchBudget } from "./limits.ts";
import { STREAM_WORK, watcherBytes } from "./limits.ts";
import type { SharedEvents } from "./shared-events.ts";
import { WatchedKeyBloomFilter } from "./watched-key-bloom-filter.ts";
import type { Watcher, WatchStream } from "./watcher.ts";
import { LinkedList } from "./watcher.ts";
import { WatcherIndex } from "./watcher-index.ts";

export class WatcherRegistry {
  readonly index: WatcherIndex = new WatcherIndex(new WatchedKeyBloomFilter());
  /** The unblocked streams that have unsynced watchers, in the order in which they are served. */
  readonly ready: LinkedList<WatchStream> = new LinkedList();
  /**
   * The next watcher that `SyncedDelivery` will serve, in the list of synced watchers of the current key or range. The
   * registry advances this cursor if that watcher leaves the list.
   */
  cursor: Watcher | null = null;
  readonly holders: Holders = new Holders();
  usedBytes = 0;
  watcherCount = 0;
  syncedCount = 0;
  unsyncedCount = 0;
  compactedCount = 0;
  readonly #work: WatchBudget;
  #servedStream: WatchStream | null = null;

  constructor(work: WatchBudget) {
    this.#work = work;
  }

  /** Registers a new watcher in its initial state. */
  register(watcher: Watcher): void {
    watcher.stream.watchers.set(watcher.id, watcher);
    watcher.group.watcherCount++;
    this.watcherCount++;
    this.usedBytes += bytesHeldBy(watcher);
    this.holders.add(watcher.stream.holder);
    this.#link(watcher);
  }

  /** Removes a watcher permanently. The caller removes it from its stream's map. */
  unregister(watcher: Watcher): void {
    this.#unlink(watcher);
    watcher.stream.waiting.delete(watcher);
    if (watcher.state !== "compacted") this.#leaveGroup(watcher);
    watcher.state = "cancelled";
    this.watcherCount--;
    this.usedBytes -= bytesHeldBy(watcher);
    this.holders.remove(watcher.stream.holder);
  }

  setHolder(stream: WatchStream, holder: string): void {
    for (let i = 0; i < stream.watchers.size; i++) {
      this.holders.remove(stream.holder);
      this.holders.add(holder);
    }
    stream.holder = holder;
  }

  /** Marks a watcher as synced, because it has caught up or starts at a future revision. */
  sync(watcher: Watcher): void {
    assert(watcher.state === "unsynced", "only an unsynced watcher becomes synced");
    this.#move(watcher, "synced");
  }

  /** Marks a watcher as unsynced, to be replayed from revision `next`. */
  markUnsynced(watcher: Watcher, next: number): void {
    assert(watcher.state === "synced" && next >= watcher.next, "positions never move back");
    watcher.next = next;
    this.#move(watcher, "unsynced");
  }

  compacted(watcher: Watcher): void {
    this.#move(watcher, "compacted");
    this.#leaveGroup(watcher);
  }

  /**
   * Ends a watcher whose events up to `revision` do not fit into the memory. It ends as after a compaction, on which
   * clients read their keys again. After any other error they would come back for the same events.
   */
  overflowed(watcher: Watcher, revision: number): void {
    this.compacted(watcher);
    watcher.stream.sink.compacted(watcher, revision + 1, true);
  }

  /**
   * Moves a watcher that has received replayed events but is still unsynced to the back of its stream's queue. Also
   * moves that stream to the back of the queue of streams.
   */
  toEnd(watcher: Watcher): void {
    const { stream } = watcher;
    stream.unsynced.remove(watcher);
    stream.unsynced.add(watcher);
    if (this.ready.last === stream) return;
    this.ready.remove(stream);
    this.ready.add(stream);
  }

  setBlocked(stream: WatchStream, isBlocked: boolean): void {
    assert(stream.isBlocked !== isBlocked, "a stream alternates between blocked and drained");
    stream.isBlocked = isBlocked;
    if (stream.unsynced.length === 0) return;
    if (isBlocked) this.ready.remove(stream);
    else this.ready.add(stream);
  }

  /**
   * Delivers events to a watcher. Returns false if its stream is full, which blocks the stream until it drains. Hot
   * path.
   */
  offer(watcher: Watcher, revision: number, events: SharedEvents): boolean {
    const { stream } = watcher;
    if (stream !== this.#servedStream) {
      this.#servedStream = stream;
      this.#work.spend(STREAM_WORK);
    }
    this.#work.spend(1);
    if (stream.isBlocked) return false;
    assert(events.firstRevision > watcher.deliveredRevision, "a watcher gets nothing twice");
    assert(events.firstRevision >= watcher.startRevision, "a watcher gets nothing from before its start");
    if (!stream.sink.deliver(watcher, revision, events)) {
      this.setBlocked(stream, true);
      return false;
    }
    watcher.deliveredRevision = events.lastRevision;
    return true;
  }

  assertComplete(): void {
    const placed = this.syncedCount + this.unsyncedCount + this.compactedCount;
    assert(placed === this.watcherCount, "every watcher is in exactly one state");
  }

  #leaveGroup({ group }: Watcher): void {
    group.watcherCount--;
    if (group.watcherCount === 0) this.index.remove(group);
  }

  #move(watcher: Watcher, state: "synced" | "unsynced" | "compacted"): void {
    this.#unlink(watcher);
    watcher.state = state;
    this.#link(watcher);
  }

  #unlink(watcher: Watcher): void {
    const { stream } = watcher;
    switch (watcher.state) {
      case "synced":
        if (this.cursor === watcher) this.cursor = watcher.after;
        if (stream.latestSynced === watcher) stream.latestSynced = null;
        watcher.group.synced.remove(watcher);
        this.syncedCount--;
        break;
      case "unsynced":
        stream.unsynced.remove(watcher);
        if (stream.unsynced.length === 0 && !stream.isBlocked) this.ready.remove(stream);
        this.unsyncedCount--;
        break;
      case "compacted":
        stream.compactedCount--;
        this.compactedCount--;
        break;
      case "cancelled":
        assert(false, "a cancelled watcher stays cancelled");
    }
  }

  #link(watcher: Watcher): void {
    const { stream } = watcher;
    switch (watcher.state) {
      case "synced": {
        const { synced } = watcher.group;
        const neighbor = stream.latestSynced;
        if (neighbor !== null && neighbor.group === watcher.group) synced.addAfter(neighbor, watcher);
        else synced.add(watcher);
        stream.latestSynced = watcher;
        this.syncedCount++;
        break;
      }
      case "unsynced":
        stream.unsynced.add(watcher);
        if (stream.unsynced.length === 1 && !stream.isBlocked) this.ready.add(stream);
        this.unsyncedCount++;
        break;
      case "compacted":
        stream.compactedCount++;
        this.compactedCount++;
        break;
      case "cancelled":
        break;
    }
  }
}

function bytesHeldBy({ group: { key, rangeEnd } }: Watcher): number {
  return watcherBytes(key.length + (rangeEnd instanceof Uint8Array ? rangeEnd.length : 0));
}
