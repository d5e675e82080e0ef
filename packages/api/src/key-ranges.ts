/** Helpers for key ranges as requests express them: a first key and an exclusive end. */

/** The single zero byte. As a range end it means unbounded; as a first key it is the smallest key. */
const ZERO: Buffer = Buffer.from([0]);

/**
 * Returns the range end for `prefix`: the first key after all keys with that prefix, or a zero byte (unbounded) if
 * there is none. The result must not be modified.
 */
export function prefixEnd(prefix: Uint8Array): Buffer {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  if (length === 0) return ZERO;
  const end = Buffer.from(prefix.subarray(0, length));
  end[length - 1]!++;
  return end;
}

/** The smallest key after `key`. */
export function keyAfter(key: Uint8Array): Buffer {
  return Buffer.concat([key, ZERO]);
}
