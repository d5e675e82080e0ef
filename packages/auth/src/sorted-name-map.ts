/** A map of users or roles by name. It lists the names sorted by their bytes, as etcd does. */
import { compareBytes, ShardedMap, SortedStringSet } from "@quorate/platform";

/** True if two keys or names have the same bytes. */
export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return compareBytes(a, 0, a.length, b, 0, b.length) === 0;
}

/** Compares names by their UTF-8 bytes, as etcd does. JavaScript's own string order is different. */
export function compareNames(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

/** An iterable of known length, such as an array, that can be listed without copying it. */
export interface Listing<Item> extends Iterable<Item> {
  readonly length: number;
}

export class SortedNameMap<Entry> {
  readonly #entries = new ShardedMap<string, Entry>();
  /**
   * The sorted names, as UTF-8 with one character per byte. Sorting a hundred thousand names for each listing would
   * take too long.
   */
  readonly #order = new SortedStringSet();

  get(name: string): Entry | undefined {
    return this.#entries.get(name);
  }

  has(name: string): boolean {
    return this.#entries.has(name);
  }

  set(name: string, entry: Entry): void {
    this.#entries.set(name, entry);
    this.#order.add(Buffer.from(name).toString("latin1"));
  }

  /** Deletes an entry. Returns false if it did not exist. */
  delete(name: string): boolean {
    this.#order.delete(Buffer.from(name).toString("latin1"));
    return this.#entries.delete(name);
  }

  entries(): Iterable<Entry> {
    return this.#entries.values();
  }

  /** Returns the current names. The result can be iterated once, and does not reflect later changes. */
  names(): Listing<string> {
    const texts = this.#order.view();
    return {
      length: this.#order.size,
      *[Symbol.iterator]() {
        for (const text of texts) yield Buffer.from(text, "latin1").toString();
      },
    };
  }
}
