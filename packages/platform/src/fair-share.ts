/**
 * Says who has to make room when a limit is reached. A limit is for all clients together, and one client may have everything
 * that nobody else wants. When another one comes, room is made by whoever holds the most.
 */

/** What two items have in common if the same client holds them, such as its connection. */
export type HolderOf<Item> = (item: Item) => unknown;

/**
 * The items of whoever holds the most. With several kinds of holders the first counts most: by user and connection, these are
 * the items on the connection with the most, among those of the user with the most. If several hold as much, it is the items of
 * all of them. They stay in their order, and there are none only if `items` has none.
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

/** Knows who holds the most without looking at every item, for limits that strangers reach thousands of times in a second. */
export class UsageTally {
  /** Those who hold anything, in the order in which they came. */
  readonly #held = new Map<unknown, number>();

  change(holder: unknown, by: number): void {
    const held = this.of(holder) + by;
    if (held === 0) this.#held.delete(holder);
    else this.#held.set(holder, held);
  }

  /** What this one holds. */
  of(holder: unknown): number {
    return this.#held.get(holder) ?? 0;
  }

  /** Whoever holds the most; of several the one who came first. Undefined if nobody holds anything. */
  heaviestHolder(): unknown {
    let first: unknown;
    let heaviestHolder = 0;
    for (const [holder, held] of this.#held) if (held > heaviestHolder) [first, heaviestHolder] = [holder, held];
    return first;
  }
}
