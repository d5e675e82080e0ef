/**
 * Fair-share eviction: decides whose items to drop when a limit is reached. A limit applies to all clients together,
 * and one client may use all the capacity that no other client needs. When another client needs capacity, it is taken
 * from the client that uses the most (the "heaviest holder").
 */

/** Returns the key that identifies the holder of an item, such as its user or connection. */
export type HolderOf<Item> = (item: Item) => unknown;

/**
 * Returns the items of the holder (such as a user or a connection) that uses the most. Several `holders` narrow the
 * result in order: given user and connection, the result is the items of the heaviest user's heaviest connection. On a
 * tie, the items of all tied holders are returned. The order of the items is preserved, and the result is empty only if
 * `items` is empty.
 */
export function itemsOfHeaviestHolder<Item>(
  items: Iterable<Item>,
  holders: readonly HolderOf<Item>[],
  weightOf: (item: Item) => number = () => 1,
): readonly Item[] {
  let heaviest = [...items];
  for (const holderOf of holders) heaviest = heaviestOf(heaviest, holderOf, weightOf);
  return heaviest;
}

function heaviestOf<Item>(items: readonly Item[], holderOf: HolderOf<Item>, weightOf: (item: Item) => number): Item[] {
  const weights = new Map<unknown, number>();
  for (const item of items) weights.set(holderOf(item), (weights.get(holderOf(item)) ?? 0) + weightOf(item));
  let most = Number.NEGATIVE_INFINITY;
  for (const weight of weights.values()) most = Math.max(most, weight);
  return items.filter((item) => weights.get(holderOf(item)) === most);
}

/**
 * Keeps a running usage total for each holder (such as a user or a connection), to find the holder that uses the most
 * without scanning all items. Use it for limits that untrusted clients can hit thousands of times per second.
 */
export class UsageTally {
  /** The nonzero totals by holder, in order of arrival. */
  readonly #held = new Map<unknown, number>();

  get holderCount(): number {
    return this.#held.size;
  }

  change(holder: unknown, by: number): void {
    const held = this.of(holder) + by;
    if (held === 0) this.#held.delete(holder);
    else this.#held.set(holder, held);
  }

  /** Returns this holder's total. */
  of(holder: unknown): number {
    return this.#held.get(holder) ?? 0;
  }

  /** Returns the holder with the largest total, the earliest on a tie; undefined if there is none. */
  heaviestHolder(): unknown {
    let first: unknown;
    let heaviestHolder = 0;
    for (const [holder, held] of this.#held) if (held > heaviestHolder) [first, heaviestHolder] = [holder, held];
    return first;
  }
}
