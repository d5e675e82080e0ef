/**
 * Finds the watch groups that a changed key matches: by a map for single keys and a tree for ranges. Either costs
 * nothing while it is empty.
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

  /** `filter` is empty. An index that is small and short-lived does better without one. */
  constructor(filter: WatchedKeyBloomFilter | null) {
    this.#filter = filter;
  }

  get groupCount(): number {
    return this.#keys.size + this.#ranges.size;
  }

  /** The group of exactly this key or range; a new one if there is none. Copies what it keeps. */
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

  /** Adds a group, which another index may have made. */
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
   * Fills `into`, which must be empty, with groups that match the key, at most `limit`. A search that found so many
   * goes on with `last`, the last group found; else that is null.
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

/** The range's end in the form that the tree takes. */
function boundOf(rangeEnd: Uint8Array | "open"): Uint8Array | null {
  return rangeEnd === "open" ? null : rangeEnd;
}

function copyOf(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

export interface MatchListener {
  /** Whether a watcher of the group waits for a change of that revision. */
  wants(group: WatchGroup, revision: number): boolean;
  /** The event matches the group. It is the same object for all groups. */
  found(group: WatchGroup, event: ChangeEvent): void;
}

/**
 * Gives a change to every watched key or range that it matches. One key may lie in a million watched ranges, so it can
 * pause within a change.
 */
export class ChangeMatcher {
  readonly #index: WatcherIndex;
  readonly #listener: MatchListener;
  readonly #work: WatchBudget;
  readonly #key = new KeyView();
  readonly #found: WatchGroup[] = [];
  /** The last group that was given the change under way; null if none was. */
  #last: WatchGroup | null = null;
  /** The event of the change under way; null while no group wants it. */
  #event: ChangeEvent | null = null;
  /** Size of the last change's event; 0 if no group wanted it. */
  eventSizeBytes = 0;

  constructor(index: WatcherIndex, work: WatchBudget, listener: MatchListener) {
    this.#index = index;
    this.#work = work;
    this.#listener = listener;
  }

  /** Gives up the change under way. */
  reset(): void {
    this.#last = null;
    this.#event = null;
  }

  /**
   * Gives a change to its groups. The record is borrowed until return. False if the work is spent before all groups
   * have it: the next call, with the same change, goes on. Hot: bench/watch.ts.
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
