/** The keys attached to one lease, as strings with one character per byte, which are compact and sort like the bytes. */
import { type Ascending, SortedStringSet } from "@quorate/platform";
import { lowerBound } from "@quorate/platform/binary-search";
import { latin1Text } from "@quorate/platform/bytes";

/** Up to this many keys are kept in an array of their exact size. */
export const FEW_KEYS_MAX = 32;
const NO_KEYS: readonly string[] = [];

/**
 * Most leases have one key or a few (a lock, a session, a registered service), and a sorted set would take several
 * hundred bytes for each of those leases. So the keys are stored in the smallest form that holds them.
 */
export class KeySet implements Ascending {
  /** The only key, or a sorted array that is replaced and never changed, or a set that once had more than a few keys. */
  #keys: string | readonly string[] | SortedStringSet = NO_KEYS;

  get size(): number {
    const keys = this.#keys;
    if (typeof keys === "string") return 1;
    return keys instanceof SortedStringSet ? keys.size : keys.length;
  }

  /** Adds a copy of the key, and returns true, unless it is already present. */
  add(key: Uint8Array): boolean {
    const text = latin1Text(key);
    if (this.#keys instanceof SortedStringSet) return this.#keys.add(text);

    const texts = arrayOf(this.#keys);
    const at = lowerBound(texts, text);
    if (texts[at] === text) return false;

    this.#store(texts.toSpliced(at, 0, text));
    return true;
  }

  /** Removes the key and returns true, if it is present. */
  remove(key: Uint8Array): boolean {
    const text = latin1Text(key);
    if (this.#keys instanceof SortedStringSet) {
      const isRemoved = this.#keys.delete(text);
      if (this.#keys.size === 0) this.#keys = NO_KEYS;
      return isRemoved;
    }

    const texts = arrayOf(this.#keys);
    const at = lowerBound(texts, text);
    if (texts[at] !== text) return false;

    this.#store(texts.toSpliced(at, 1));
    return true;
  }

  atOrAfter(text: string): string | undefined {
    if (this.#keys instanceof SortedStringSet) return this.#keys.atOrAfter(text);

    const texts = arrayOf(this.#keys);
    return texts[lowerBound(texts, text)];
  }

  /** Returns the current keys in ascending order. Changes during the iteration are not visible. */
  texts(): Iterable<string> {
    return this.#keys instanceof SortedStringSet ? this.#keys.view() : arrayOf(this.#keys);
  }

  /** Returns copies of the keys in ascending order. */
  sorted(): Uint8Array[] {
    return Array.from(this.texts(), (text) => Buffer.from(text, "latin1"));
  }

  #store(texts: readonly string[]): void {
    if (texts.length <= 1) this.#keys = texts[0] ?? NO_KEYS;
    else if (texts.length <= FEW_KEYS_MAX) this.#keys = texts;
    else this.#keys = setOf(texts);
  }
}

function arrayOf(keys: string | readonly string[]): readonly string[] {
  return typeof keys === "string" ? [keys] : keys;
}

function setOf(texts: readonly string[]): SortedStringSet {
  const set = new SortedStringSet();
  for (const text of texts) set.add(text);
  return set;
}
