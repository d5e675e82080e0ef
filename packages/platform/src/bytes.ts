/**
 * What every room does with bytes: it has none, copies some, or compares them.
 */

/** The empty value that all fields and messages without bytes share. */
export const NO_BYTES: Buffer = Buffer.alloc(0);

/** From this many bytes on, a call into the engine is faster than a loop. */
const NATIVE_BYTES_MIN = 48;
/**
 * From this many on, Buffer's fill() copies, with the source as its pattern. set(), and copy() in older Nodes, go byte by byte if
 * either side is shared memory, as the record log is, and take ten times as long for 12 kB.
 */
const LONG_BYTES_MIN = 512;

/** Both work on any Uint8Array. They are taken once, because the global `Buffer` is a getter. */
const { copy, fill } = Buffer.prototype;

/** Copies `from[start, end)` to `into[at, …)`; returns the position after it. The caller makes sure that there is room. */
export function copyBytes(from: Uint8Array, start: number, end: number, into: Uint8Array, at: number): number {
  const length = end - start;
  // fill() does not allow for an overlap.
  if (length >= LONG_BYTES_MIN && end <= from.length && from.buffer !== into.buffer) {
    fill.call(into, from.subarray(start, end), at, at + length);
  } else if (length >= NATIVE_BYTES_MIN) {
    // Unlike set(), copy() needs no view of the source. But it would cut off what does not fit.
    if (at + length > into.length) throw new RangeError("the target is too small for the bytes to be copied");
    copy.call(from, into, at, start, end);
  } else for (let i = 0; i < length; i++) into[at + i] = from[start + i]!;
  return at + length;
}

/**
 * The order of keys and names, by their unsigned bytes, a prefix first, as in etcd. Compares a[aStart, aEnd) with b[bStart, bEnd): below 0 if a comes first, 0 if they are equal, above 0 if b comes first. A
 * plain loop, since keys are short.
 */
export function compareBytes(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number {
  const length = Math.min(aEnd - aStart, bEnd - bStart);
  for (let i = 0; i < length; i++) {
    const difference = a[aStart + i]! - b[bStart + i]!;
    if (difference !== 0) return difference;
  }
  return aEnd - aStart - (bEnd - bStart);
}
