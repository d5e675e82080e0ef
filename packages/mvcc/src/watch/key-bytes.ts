/**
 * Helpers for keys that are embedded in larger buffers. They locate a record's key, compare keys, and convert a key to
 * a string for use in a Map.
 */

import { assert, compareBytes } from "@quorate/platform";

const KEY_TAG = 0x0a;

/** A reusable holder for the start and end offsets of a record's key. */
export class KeyView {
  start = 0;
  end = 0;

  /** Locates the key, which is the first field of every put and tombstone record. */
  parse(record: Uint8Array, start: number): void {
    assert(record[start] === KEY_TAG, "a record begins with its key");
    let at = start + 1;
    let length = 0;
    let shift = 0;
    let byte = 0x80;
    while (byte >= 0x80) {
      byte = record[at++]!;
      length |= (byte & 0x7f) << shift;
      shift += 7;
    }
    this.start = at;
    this.end = at + length;
  }
}

/** Compares a[aStart, aEnd) with b, bytewise, unsigned, a prefix first: negative, 0 or positive. */
export function compareKey(a: Uint8Array, aStart: number, aEnd: number, b: Uint8Array): number {
  return compareBytes(a, aStart, aEnd, b, 0, b.length);
}

/** Returns the key as a latin1 string, so that equal keys give equal strings. */
export function keyText(buffer: Uint8Array, start: number, end: number): string {
  return Buffer.from(buffer.buffer, buffer.byteOffset + start, end - start).toString("latin1");
}
