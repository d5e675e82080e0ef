/**
 * A namespace: a key prefix that is added to requests and removed from results. No request can reach keys outside the
 * namespace. As in the store itself, an empty key name is not allowed. So the key that equals the prefix is visible
 * only from outside the namespace.
 */

import { keyAfter, prefixEnd } from "@quorate/api";
import { asBuffer } from "@quorate/platform/bytes";
import { StoreError } from "../errors.ts";
import { isBytes } from "../realms.ts";
import { checkOptions } from "./unknown-options.ts";

/** A key as a string (stored as UTF-8) or as bytes. */
export type KeyName = string | Uint8Array;

/**
 * A range of keys: one key, all keys with a prefix, or those from `from` (inclusive) to `to` (exclusive; unbounded if
 * omitted). `after` selects only later keys, for pagination.
 */
export type KeyRange =
  | { readonly key: KeyName }
  | { readonly prefix: KeyName; readonly after?: KeyName | undefined }
  | { readonly from: KeyName; readonly to?: KeyName | undefined };

/** The keys that a call selects: a prefix, such as "services/" ("" for all keys), or a {@link KeyRange}. */
export type KeySelection = string | KeyRange;

/**
 * A key range in etcd's encoding. `rangeEnd` is exclusive. An empty `rangeEnd` selects a single key, and a single zero
 * byte means no upper bound.
 */
export interface ByteRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export class KeySpace {
  readonly #prefix: Buffer;

  constructor(prefix: KeyName) {
    this.#prefix = Buffer.from(encodeName(prefix));
  }

  /** Returns the namespace `name` nested in this one. */
  inner(name: KeyName): KeySpace {
    return new KeySpace(this.#join(name));
  }

  /** Returns the full key, with the prefix. Throws StoreError if `name` is empty. */
  key(name: KeyName): Uint8Array {
    const encoded = encodeName(name);
    if (encoded.length === 0) throw invalid("a key must not be empty");
    return this.#inside(encoded);
  }

  /**
   * Converts a selection to a byte range. Throws StoreError if the end is not after the start, which etcd might
   * misinterpret.
   */
  range(selection: KeySelection): ByteRange {
    if (typeof selection === "string") return this.#withPrefix(selection, undefined);
    if (typeof selection !== "object" || selection === null) throw invalid(NO_SELECTION);
    if ("prefix" in selection) {
      checkOptions("a range with a prefix", selection, { prefix: true, after: true });
      return this.#withPrefix(selection.prefix, selection.after);
    }
    if ("key" in selection) return { key: this.key(selection.key), rangeEnd: SINGLE };
    const { from, to } = selection;
    if (from === undefined) throw invalid(NO_SELECTION);
    checkOptions("a range", selection, { from: true, to: true });
    const key = from.length === 0 ? keyAfter(this.#prefix) : this.#join(from);
    if (to === undefined) return { key, rangeEnd: prefixEnd(this.#prefix) };
    const rangeEnd = this.#join(to);
    if (Buffer.compare(key, rangeEnd) >= 0) {
      throw invalid(
        `no key is from ${shown(from)} to ${shown(to)}, which is excluded: the end has to come after the start`,
      );
    }
    return { key, rangeEnd };
  }

  /** Returns the key without the prefix, as a string. Invalid UTF-8 becomes U+FFFD. */
  name(key: Uint8Array): string {
    return asBuffer(key).toString("utf8", this.#prefix.length);
  }

  /** Like {@link name}, but returns a key outside the namespace in full. */
  nameOrFullKey(key: Uint8Array): string {
    const isInside = this.#prefix.equals(key.subarray(0, this.#prefix.length));
    return isInside ? this.name(key) : asBuffer(key).toString("utf8");
  }

  /** Returns the key without the prefix. */
  nameBytes(key: Uint8Array): Uint8Array {
    return this.#prefix.length === 0 ? key : key.subarray(this.#prefix.length);
  }

  #withPrefix(prefix: KeyName, after: KeyName | undefined): ByteRange {
    const begin = this.#join(prefix);
    const rangeEnd = prefixEnd(begin);
    if (after !== undefined) {
      const last = this.#join(after);
      if (last.subarray(0, begin.length).equals(begin)) return { key: keyAfter(last), rangeEnd };
      throw invalid(
        `the key ${shown(after)} does not begin with ${shown(prefix)}, so no list of that prefix has ended there`,
      );
    }
    return { key: prefix.length === 0 ? keyAfter(begin) : begin, rangeEnd };
  }

  #join(name: KeyName): Buffer {
    return this.#inside(encodeName(name));
  }

  #inside(encoded: Buffer): Buffer {
    return this.#prefix.length === 0 ? encoded : Buffer.concat([this.#prefix, encoded]);
  }
}

const NO_SELECTION = "keys are selected by the text they begin with, or by an object with `key`, `prefix` or `from`";
const SINGLE: Uint8Array = Buffer.alloc(0);
const ZERO: Buffer = Buffer.alloc(1);

/** Returns the range of all keys that begin with `prefix`. */
export function prefixRange(prefix: Uint8Array): ByteRange {
  return { key: prefix.length === 0 ? ZERO : prefix, rangeEnd: prefixEnd(prefix) };
}

/**
 * Encodes a key name as bytes. Throws StoreError if the name contains a lone surrogate: UTF-8 cannot encode one, so
 * different names would map to the same key.
 */
function encodeName(name: KeyName): Buffer {
  if (isBytes(name)) return asBuffer(name);
  if (typeof name !== "string") throw invalid(`a key is a string or a Uint8Array, not ${typeof name}`);
  if (!name.isWellFormed()) throw invalid(`the key ${shown(name)} is not valid Unicode`);
  return Buffer.from(name, "utf8");
}

/** Formats a key for an error message. */
export function shown(name: KeyName): string {
  return JSON.stringify(typeof name === "string" ? name : asBuffer(name).toString("utf8"));
}

export function invalid(text: string): StoreError {
  return new StoreError(text, { code: "INVALID_ARGUMENT" });
}
