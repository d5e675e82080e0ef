/**
 * A fair queue for the work of many clients, so that a heavy client does not delay the others. Each item has an owner,
 * such as the user whose password is verified (server/src/auth/passwords.ts), and a source, the connection on which it
 * arrived. `next()` alternates between a round-robin over owners and one over sources:
 *
 *   an owner's turn     among its items, the one whose source has waited longest
 *   a source's turn     among its items, the one whose owner has waited longest
 *
 * So a client gains nothing from a thousand connections under one name, or a thousand names on one connection.
 *
 * When the queue is full, a new item evicts an item of the client that has the most. With `random` the victim is chosen
 * randomly: otherwise an attacker could fill a user's queue with bogus logins and lock that user out. Without `random`
 * the victim is the newest item, on which the least work was done.
 */
import { itemsOfHeaviestHolder, type Random } from "@quorate/platform";

export interface FairQueueOptions<Item> {
  /** The maximum total number of items. Default: no limit. */
  readonly max?: number;
  /** The maximum number of items per owner, such as a user. Items whose owner is null are exempt. Default: no limit. */
  readonly maxPerOwner?: number;
  readonly random?: Random;
  /**
   * Returns the source of an item, such as the connection on which it arrived. Items with the same source count as one
   * client's.
   */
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
  /** All entries, in arrival order. */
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

  /** Yields the items in arrival order. */
  *items(): Generator<Item, void> {
    for (const { item } of this.#entries) yield item;
  }

  isFullFor(owner: string | null): boolean {
    return this.#entries.length >= this.#max || this.#isOwnFull(owner);
  }

  /**
   * Adds an item. Returns the item that was evicted to stay within the limits, which might be the new item itself.
   * Returns null if nothing was evicted.
   */
  add(owner: string | null, item: Item): Item | null {
    let displaced: Entry<Item> | null = null;
    if (this.#isOwnFull(owner)) {
      displaced = this.#pickVictim(itemsOfHeaviestHolder(this.#owners.of(owner), [({ source }) => source]));
    } else if (this.#entries.length >= this.#max) {
      // If an item must be evicted, choose by connection first and by owner name second: a client can make up any
      // number of names, but has to open each connection.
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

  /** Adds an item, ignoring the limits. */
  put(owner: string | null, item: Item): void {
    const source = this.#sourceOf(item);
    const entry = { item, owner, source };
    this.#entries.push(entry);
    this.#owners.add(owner, entry);
    this.#sources.add(source, entry);
  }

  /** Removes and returns the next item; undefined if the queue is empty. */
  next(): Item | undefined {
    // Alternate between a round-robin over owners (users) and a round-robin over sources (connections). If all items
    // share one owner, rotate only the sources, and vice versa.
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

/**
 * One queue of items per key (an owner or a source), served round-robin. A new key joins at the end of the rotation.
 */
class RoundRobinQueues<Each> {
  /** The queues, in the order in which they will be served. */
  readonly #queues = new Map<unknown, { readonly items: Each[]; readonly since: number }>();
  #now = 0;

  get count(): number {
    return this.#queues.size;
  }

  of(key: unknown): readonly Each[] {
    return this.#queues.get(key)?.items ?? [];
  }

  /** Returns the queue to be served next; undefined if there is none. */
  first(): readonly Each[] | undefined {
    return this.#queues.values().next().value?.items;
  }

  /**
   * Returns the one of `items` whose queue has waited longest to be served. If several of the items are in that queue,
   * returns the first.
   */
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

  /**
   * Returns the longest queue, assuming that `added` has joined the queue of `key`. In a tie, returns the queue of
   * `key`.
   */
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
