/**
 * Queues work of many clients, so that much work of one does not delay the others. Each item has an owner, such as the user whose
 * password is checked (server/src/auth/passwords.ts), and a source, the connection that it came by. Owners and sources take turns in
 * being served:
 *
 *   next()   an owner's turn     of its items, that of the source that has waited longest
 *   next()   a source's turn     of its items, that of the owner that has waited longest
 *
 * So it helps nobody to come by a thousand connections in one name, or in a thousand names by one connection.
 *
 * When the queue is full, an item of whoever has the most there loses its place to a new one. With `random` it is drawn by lot:
 * otherwise an attacker could fill a user's queue with false log-ins and lock that user out. Without, it is the newest, on which
 * least work was done.
 */
import { itemsOfHeaviestHolder, type Random } from "@quorate/platform";

export interface FairQueueOptions<Item> {
  /** The most items in all. Default: no limit. */
  readonly max?: number;
  /** The most items of one owner. Items without an owner (null) have no limit of their own. Default: no limit. */
  readonly maxPerOwner?: number;
  readonly random?: Random;
  /** The source an item came from. Items of one source are taken to be one client's. */
  readonly sourceOf: (item: Item) => unknown;
}

interface Entry<Item> {
  readonly item: Item;
  readonly owner: string | null;
  readonly source: unknown;
}

export class FairQueue<Item> {
  readonly #max: number;
  readonly #maxPerOwner: number;
  readonly #random: Random | null;
  readonly #sourceOf: (item: Item) => unknown;
  /** In the order they came. */
  #entries: Entry<Item>[] = [];
  readonly #owners = new RoundRobinQueues<Entry<Item>>();
  readonly #sources = new RoundRobinQueues<Entry<Item>>();
  #isOwnersTurn = true;

  constructor({
    max = Number.POSITIVE_INFINITY,
    maxPerOwner = Number.POSITIVE_INFINITY,
    random,
    sourceOf,
  }: FairQueueOptions<Item>) {
    this.#max = max;
    this.#maxPerOwner = maxPerOwner;
    this.#random = random ?? null;
    this.#sourceOf = sourceOf;
  }

  get size(): number {
    return this.#entries.length;
  }

  /** In the order they came. */
  *items(): Generator<Item, void> {
    for (const { item } of this.#entries) yield item;
  }

  isFullFor(owner: string | null): boolean {
    return this.#entries.length >= this.#max || this.#isOwnFull(owner);
  }

  /** Adds an item. Returns the item that lost its place for it, or null. That may be the new item itself. */
  add(owner: string | null, item: Item): Item | null {
    let displaced: Entry<Item> | null = null;
    if (this.#isOwnFull(owner)) {
      displaced = this.#pickVictim(itemsOfHeaviestHolder(this.#owners.of(owner), [({ source }) => source]));
    } else if (this.#entries.length >= this.#max) {
      // An owner's name may be made up, the connection is not.
      const added = { item, owner, source: this.#sourceOf(item) };
      const ofSource = this.#sources.longestWith(added.source, added);
      const ofBoth = this.#owners.longestWith(owner, added).filter(({ source }) => source === ofSource[0]!.source);
      displaced = this.#pickVictim(ofBoth.length > 0 ? ofBoth : ofSource);
      if (displaced === added) return item;
    }
    if (displaced !== null) this.#remove(displaced, false);
    this.put(owner, item);
    return displaced?.item ?? null;
  }

  /** Adds an item whatever the limits say. */
  put(owner: string | null, item: Item): void {
    const source = this.#sourceOf(item);
    const entry = { item, owner, source };
    this.#entries.push(entry);
    this.#owners.add(owner, entry);
    this.#sources.add(source, entry);
  }

  /** Takes the next item; undefined if there is none. */
  next(): Item | undefined {
    // With a single owner, or a single source, only the others can take turns.
    const isOwnersTurn = this.#sources.count === 1 || (this.#isOwnersTurn && this.#owners.count > 1);
    const queue = (isOwnersTurn ? this.#owners : this.#sources).first();
    if (queue === undefined) return undefined;
    this.#isOwnersTurn = !isOwnersTurn;
    const next = isOwnersTurn
      ? this.#sources.longestWaiting(queue, ({ source }) => source)
      : this.#owners.longestWaiting(queue, ({ owner }) => owner);
    this.#remove(next, true);
    return next.item;
  }

  /** Removes the unwanted items and returns them. */
  removeIf(isUnwanted: (item: Item) => boolean): Item[] {
    const unwanted = this.#entries.filter(({ item }) => isUnwanted(item));
    if (unwanted.length === 0) return [];
    const left = new Set(unwanted);
    this.#entries = this.#entries.filter((entry) => !left.has(entry));
    for (const entry of unwanted) this.#unlink(entry, false);
    return unwanted.map(({ item }) => item);
  }

  #remove(entry: Entry<Item>, isServed: boolean): void {
    this.#entries.splice(this.#entries.indexOf(entry), 1);
    this.#unlink(entry, isServed);
  }

  #unlink(entry: Entry<Item>, isServed: boolean): void {
    this.#owners.remove(entry.owner, entry, isServed);
    this.#sources.remove(entry.source, entry, isServed);
  }

  #isOwnFull(owner: string | null): boolean {
    return owner !== null && this.#owners.of(owner).length >= this.#maxPerOwner;
  }

  #pickVictim(heaviest: readonly Entry<Item>[]): Entry<Item> {
    return heaviest[this.#random === null ? heaviest.length - 1 : this.#random.below(heaviest.length)]!;
  }
}

/** The items by their owners, or by their sources. Each has a line, and whoever comes new waits for a turn behind the others. */
class RoundRobinQueues<Each> {
  /** In the order of their next turns. */
  readonly #queues = new Map<unknown, { readonly items: Each[]; readonly since: number }>();
  #now = 0;

  get count(): number {
    return this.#queues.size;
  }

  of(key: unknown): readonly Each[] {
    return this.#queues.get(key)?.items ?? [];
  }

  /** The line whose turn has come; undefined if there is none. */
  first(): readonly Each[] | undefined {
    return this.#queues.values().next().value?.items;
  }

  /** The one of these items whose line here has waited longest for a turn; of those in one line the first. */
  longestWaiting(items: readonly Each[], keyOf: (item: Each) => unknown): Each {
    let longest = items[0] as Each;
    if (this.#queues.size === 1) return longest;
    let since = Number.POSITIVE_INFINITY;
    for (const item of items) {
      const queue = this.#queues.get(keyOf(item))!;
      if (queue.since < since) [longest, since] = [item, queue.since];
    }
    return longest;
  }

  /** The longest line if `added` joins the line of this key; of several the one that came last. */
  longestWith(key: unknown, added: Each): readonly Each[] {
    let longest: readonly Each[] = [...this.of(key), added];
    for (const { items } of this.#queues.values()) if (items.length > longest.length) longest = items;
    return longest;
  }

  add(key: unknown, item: Each): void {
    const queue = this.#queues.get(key);
    if (queue === undefined) this.#queues.set(key, { items: [item], since: this.#now++ });
    else queue.items.push(item);
  }

  remove(key: unknown, item: Each, isServed: boolean): void {
    const { items } = this.#queues.get(key)!;
    items.splice(items.indexOf(item), 1);
    if (items.length > 0 && !isServed) return;
    this.#queues.delete(key);
    if (items.length > 0) this.#queues.set(key, { items, since: this.#now++ });
  }
}
