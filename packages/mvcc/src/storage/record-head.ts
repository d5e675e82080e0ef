/**
 * Finds where a record's value begins, so that a scan that needs no values can stop decompressing there. A record is an
 * encoded KeyValue (store/key-value.ts). Its head is everything before the bytes of its value.
 */

const KEY = 0x0a;
const CREATE_REVISION = 0x10;
const MOD_REVISION = 0x18;
const VERSION = 0x20;
const VALUE = 0x2a;

/**
 * Returns the size of the head of the record `bytes[start, end)`, looking only at the bytes before `knownEnd`. Returns
 * -1 if those do not hold the whole head, or if the record does not end with its value, as one with a lease does not.
 */
export function headBytesOf(bytes: Uint8Array, start: number, knownEnd: number, end: number): number {
  for (let at = start; at < knownEnd; ) {
    const tag = bytes[at++]!;
    let number = 0;
    for (let factor = 1, byte = 0x80; byte >= 0x80; factor *= 0x80) {
      if (at === knownEnd) return -1;
      byte = bytes[at++]!;
      number += (byte & 0x7f) * factor;
    }
    if (tag === VALUE) return at + number === end ? at - start : -1;
    if (tag === KEY) at += number;
    else if (tag !== CREATE_REVISION && tag !== MOD_REVISION && tag !== VERSION) return -1;
  }
  return -1;
}
