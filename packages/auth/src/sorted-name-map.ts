/** A map of users or roles by name, which lists them as etcd does, in the order of their names' bytes. */
import { compareBytes, ShardedMap, SortedStringSet } from "@quorate/platform";

/** Compares keys and names by their bytes, as etcd does. JavaScript compares strings differently. */
export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return compareBytes(a, 0, a.length, b, 0, b.length) === 0;
}

/** Compares names by the bytes of their UTF-8, for sorting. */
export function compareNames(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

/** A list whose length is known and that can be iterated, such as an array, without being copied. */
export interface Listing<Item> extends Iterable<Item> {
  readonly length: number;
}

export class SortedNameMap<Entry> {
  readonly #entries = new ShardedMap<string, Entry>();
  /** The names in order, as UTF-8 with one character per byte. Sorting a hundred thousand for each list would take too long. */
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

  /** False if there was none. */
  delete(name: string): boolean {
    this.#order.delete(Buffer.from(name).toString("latin1"));
    return this.#entries.delete(name);
  }

  entries(): Iterable<Entry> {
    return this.#entries.values();
  }

  /** The present names, to be iterated once. Later changes do not show. */
  names(): Listing<string> {
    return new Names(this.#order.size, this.#order.view());
  }
}

class Names implements Listing<string> {
  readonly length: number;
  readonly #texts: Iterable<string>;

  constructor(length: number, texts: Iterable<string>) {
    this.length = length;
    this.#texts = texts;
  }

  *[Symbol.iterator](): Generator<string, void> {
    for (const text of this.#texts) yield Buffer.from(text, "latin1").toString();
  }
}
