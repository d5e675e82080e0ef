/**
 * Keeps the state of every registered watcher: it is in exactly one of synced (in a chain of its group), unsynced (in a
 * chain of its stream) and compacted (in no chain). A move costs the same however many watchers there are. Deliveries
 * are made here, because a refused one changes the state of the stream.
 */
import { assert } from "@quorate/platform";
import type { WatchBudget } from "./limits.ts";
import { STREAM_WORK } from "./limits.ts";
import type { SharedEvents } from "./shared-events.ts";
import { WatchedKeyBloomFilter } from "./watched-key-bloom-filter.ts";
import type { Watcher, WatchStream } from "./watcher.ts";
import { LinkedList } from "./watcher.ts";
import { WatcherIndex } from "./watcher-index.ts";

export class WatcherRegistry {
  readonly index: WatcherIndex = new WatcherIndex(new WatchedKeyBloomFilter());
  /** Streams that take deliveries and have unsynced watchers, in the order in which they are served. */
  readonly ready: LinkedList<WatchStream> = new LinkedList();
  /** The watcher that `LiveRun` serves next within its group; moved on here when that watcher leaves the chain. */
  cursor: Watcher | null = null;
  watcherCount = 0;
  syncedCount = 0;
  unsyncedCount = 0;
  compactedCount = 0;
  readonly #work: WatchBudget;
  #servedStream: WatchStream | null = null;

  constructor(work: WatchBudget) {
    this.#work = work;
  }

  /** Adds a new watcher in the state that it has. */
  register(watcher: Watcher): void {
    watcher.stream.watchers.set(watcher.id, watcher);
    watcher.group.watcherCount++;
    this.watcherCount++;
    this.#link(watcher);
  }

  /** Removes a watcher for good. The caller removes it from its stream's map. */
  unregister(watcher: Watcher): void {
    this.#unlink(watcher);
    watcher.stream.waiting.delete(watcher);
    if (watcher.state !== "compacted") this.#leaveGroup(watcher);
    watcher.state = "cancelled";
    this.watcherCount--;
  }

  /** The watcher has caught up with the synced ones, or wants nothing before a future revision. */
  sync(watcher: Watcher): void {
    assert(watcher.state === "unsynced", "only an unsynced watcher becomes synced");
    this.#move(watcher, "synced");
  }

  /** The watcher is to go on from `next` in history. */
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
   * Moves an unsynced watcher that was served and is still behind to the end of the line, after its stream's others and
   * after other streams.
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
   * Delivers events to a watcher; false if its stream takes nothing now, and it is not offered anything again until it
   * has drained. Hot.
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
