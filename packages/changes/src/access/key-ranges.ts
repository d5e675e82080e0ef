/** Ranges of keys, and sets of them. A key is a string with one character for each byte, so that `<` compares keys. */
import { prefixEnd } from "@quorate/api";

/** The keys from `from` up to, but without, `to`. It is never empty. */
export interface KeyRange {
  readonly from: string;
  readonly to: string;
}

/** The smallest key. */
export const FIRST_KEY = "\0";
/** The `to` of a range without an end. It sorts after every key. */
export const NO_END = "\u0100";

export function keyFromBytes(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("latin1");
}

export function keyToBytes(key: string): Buffer {
  return Buffer.from(key, "latin1");
}

/** Converts a range of etcd's API. Returns null if it has no keys, as a permission that an old etcd stored may. */
export function decodeRange(key: Uint8Array, rangeEnd: Uint8Array): KeyRange | null {
  const from = keyFromBytes(key);
  const end = keyFromBytes(rangeEnd);
  if (from === "") return null;
  if (end === "") return singleKeyRange(from);
  if (end === "\0") return { from, to: NO_END };
  return from < end ? { from, to: end } : null;
}

export function singleKeyRange(key: string): KeyRange {
  return { from: key, to: `${key}\0` };
}

/** The empty prefix has all keys. */
export function prefixRange(prefix: string): KeyRange {
  return decodeRange(keyToBytes(prefix || FIRST_KEY), prefixEnd(keyToBytes(prefix)))!;
}

/** Returns the same keys as ascending ranges with gaps between them, which is the form that the functions below take. */
export function mergeRanges(ranges: Iterable<KeyRange>): KeyRange[] {
  const merged: KeyRange[] = [];
  for (const { from, to } of [...ranges].sort(compareRanges)) {
    const last = merged.at(-1);
    if (last === undefined || last.to < from) merged.push({ from, to });
    else if (last.to < to) merged[merged.length - 1] = { from: last.from, to };
  }
  return merged;
}

export function intersectRanges(a: readonly KeyRange[], b: readonly KeyRange[]): KeyRange[] {
  const shared: KeyRange[] = [];
  for (let i = 0, j = 0; i < a.length && j < b.length;) {
    const one = a[i]!;
    const other = b[j]!;
    const { from } = one.from > other.from ? one : other;
    const { to } = one.to < other.to ? one : other;
    if (from < to) shared.push({ from, to });

    if (one.to === to) i++;
    else j++;
  }
  return shared;
}

/** True if every key of `inner` is in `outer`. */
export function includesRanges(outer: readonly KeyRange[], inner: readonly KeyRange[]): boolean {
  const shared = intersectRanges(outer, inner);
  return shared.length === inner.length && shared.every((range, i) => compareRanges(range, inner[i]!) === 0);
}

export function compareRanges(a: KeyRange, b: KeyRange): number {
  if (a.from !== b.from) return a.from < b.from ? -1 : 1;
  if (a.to !== b.to) return a.to < b.to ? -1 : 1;
  return 0;
}
