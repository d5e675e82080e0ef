/**
 * Finds the watch groups (the watchers of one key or range) that match a changed key. Uses a map for single keys and an
 * interval tree for ranges, and skips whichever of the two is empty.
 */
import { ShardedMap } from "@quorate/platform";
import { IntervalTree } from "./interval-tree.ts";
import { KeyView, keyText } from "./key-bytes.ts";
import { FOUND_WORK, FRESH_BYTES_PER_WORK, GROUPS_AT_ONCE, type WatchBudget } from "./limits.ts";
import { ChangeEvent } from "./shared-events.ts";
import type { WatchedKeyBloomFilter } from "./watched-key-bloom-filter.ts";
import { WatchGroup } from "./watcher.ts";

export class WatcherIndex {
  readonly #keys = new ShardedMap<string, WatchGroup>();
  readonly #ranges = new IntervalTree<WatchGroup>();
  readonly #filter: WatchedKeyBloomFilter | null;

  /**
   * `filter` is a Bloom filter that quickly rules out unwatched keys, and must be empty. Pass null for a small,
   * short-lived index, which is faster without one.
   */
  constructor(filter: WatchedKeyBloomFilter | null) {
    this.#filter = filter;
  }

  get groupCount(): number {
    return this.#keys.size + this.#ranges.size;
  }

  /**
   * Returns the group of watchers for exactly this key or range, creating it if necessary. The arguments are copied.
   */
  groupOf(key: Uint8Array, rangeEnd: Uint8Array | "open" | null): WatchGroup {
    if (rangeEnd === null) {
      const text = keyText(key, 0, key.length);
      let group = this.#keys.get(text);
      if (group === undefined) {
        group = new WatchGroup(copyOf(key), null);
        this.#keys.set(text, group);
        this.#filter?.count(key, null, 1);
      }
      return group;
    }
    const end = rangeEnd === "open" ? null : copyOf(rangeEnd);
    let group = this.#ranges.get(key, end);
    if (group === undefined) {
      group = new WatchGroup(copyOf(key), rangeEnd === "open" ? "open" : end);
      this.add(group);
    }
    return group;
  }

  /** Adds an existing group (the watchers of one key or range), which may have been created by another index. */
  add(group: WatchGroup): void {
    const { key, rangeEnd } = group;
    if (rangeEnd === null) this.#keys.set(keyText(key, 0, key.length), group);
    else this.#ranges.set(key, boundOf(rangeEnd), group);
    this.#filter?.count(key, rangeEnd, 1);
  }

  clear(): void {
    this.#keys.clear();
    this.#ranges.clear();
    this.#filter?.clear();
  }

  /** Removes a group that has no watchers left. */
  remove(group: WatchGroup): void {
    const { key, rangeEnd } = group;
    if (rangeEnd === null) this.#keys.delete(keyText(key, 0, key.length));
    else this.#ranges.remove(key, boundOf(rangeEnd));
    this.#filter?.count(key, rangeEnd, -1);
  }

  /**
   * Fills the empty array `into` with at most `limit` watch groups (the watchers of one key or range) that match the
   * key. Pass null as `last` for a new search, or the last group found to continue a search that reached the limit.
   */
  find(
    buffer: Uint8Array,
    keyStart: number,
    keyEnd: number,
    into: WatchGroup[],
    limit: number,
    last: WatchGroup | null,
  ): void {
    const filter = this.#filter;
    if (last === null && this.#keys.size > 0 && filter?.mayHaveKey(buffer, keyStart, keyEnd) !== false) {
      const group = this.#keys.get(keyText(buffer, keyStart, keyEnd));
      if (group !== undefined) into.push(group);
    }
    if (this.#ranges.size === 0 || filter?.mayHaveRange(buffer, keyStart, keyEnd) === false) return;
    if (last === null || last.rangeEnd === null) this.#ranges.stab(buffer, keyStart, keyEnd, into, limit);
    else this.#ranges.stabAfter(last.key, boundOf(last.rangeEnd), buffer, keyStart, keyEnd, into, limit);
  }
}

/** Converts a range end to the interval tree's form, in which null means unbounded. */
function boundOf(rangeEnd: Uint8Array | "open"): Uint8Array | null {
  return rangeEnd === "open" ? null : rangeEnd;
}

function copyOf(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

export interface MatchListener {
  /** True if some watcher in the group needs changes at this revision. */
  wants(group: WatchGroup, revision: number): boolean;
  /**
   * Called for each group (the watchers of one key or range) that an event matches. All groups receive the same event
   * object.
   */
  found(group: WatchGroup, event: ChangeEvent): void;
}

/**
 * Matches a change against all watched keys and ranges. One key may be in a million watched ranges, so matching can
 * pause in the middle of a change.
 */
export class ChangeMatcher {
  readonly #index: WatcherIndex;
  readonly #listener: MatchListener;
  readonly #work: WatchBudget;
  readonly #key = new KeyView();
  readonly #found: WatchGroup[] = [];
  /**
   * If matching paused partway through a change, the last watcher group matched, after which matching resumes. Null at
   * the start of a change.
   */
  #last: WatchGroup | null = null;
  /** The watch event for the change being matched; null until some watcher group needs the event. */
  #event: ChangeEvent | null = null;
  /** The encoded size of the watch event for the last change matched; 0 if no watcher needed the event. */
  eventSizeBytes = 0;

  constructor(index: WatcherIndex, work: WatchBudget, listener: MatchListener) {
    this.#index = index;
    this.#work = work;
    this.#listener = listener;
  }

  /** Abandons the current change. */
  reset(): void {
    this.#last = null;
    this.#event = null;
  }

  /**
   * Reports a change to all watcher groups whose key or range matches. The record is borrowed until return. Returns
   * false if this event-loop turn's work limit is reached first; the next call with the same change resumes the
   * matching. Hot path: see bench/watch.ts.
   */
  match(revision: number, isDelete: boolean, record: Uint8Array, start: number, end: number): boolean {
    const key = this.#key;
    const found = this.#found;
    key.parse(record, start);
    for (;;) {
      found.length = 0;
      this.#index.find(record, key.start, key.end, found, GROUPS_AT_ONCE, this.#last);
      for (let i = 0; i < found.length; i++) {
        const group = found[i]!;
        if (!this.#listener.wants(group, revision)) continue;
        if (this.#event === null) {
          this.#event = new ChangeEvent(revision, isDelete, record, start, end);
          this.#work.spend(1 + (end - start) / FRESH_BYTES_PER_WORK);
        }
        this.#listener.found(group, this.#event);
      }
      this.#work.spend(1 + found.length * FOUND_WORK);
      if (found.length < GROUPS_AT_ONCE) break;
      this.#last = found.at(-1)!;
      if (this.#work.isSpent) return false;
    }
    this.eventSizeBytes = this.#event === null ? 0 : this.#event.plain.length;
    this.reset();
    return true;
  }
}
