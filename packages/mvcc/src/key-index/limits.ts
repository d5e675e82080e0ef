/**
 * Capacity limits of the key index, and the error for exceeding them. The limits follow from the packed layouts in
 * key-slab.ts and revision-nodes.ts. No Raft entry can exceed them, which matters because an entry that cannot be
 * applied would crash every member on every start.
 */

/**
 * The null value for the IDs of keys (slots), revision nodes and B+tree pages: the one 32-bit number that is never a
 * valid ID.
 */
export const NONE = 0xffff_ffff;

/** The maximum key length. A Raft entry may be 512 MiB, and a key may take up nearly all of it. */
export const KEY_BYTES_MAX: number = 512 * 1024 * 1024;

/** The largest revision that is exact in a double. */
export const REVISION_MAX: number = Number.MAX_SAFE_INTEGER;

/** The largest version of a key, 43 bits. Reaching it takes two years of 100,000 puts per second to one key. */
export const VERSION_MAX: number = 2 ** 43 - 1;

/**
 * The key index has reached a limit. An oversized key is rejected before anything changes. The other limits (32 GiB of
 * keys, 2^32 revisions) are equivalent to running out of memory: the index may be partly modified, and the caller
 * handles the error like an out-of-memory error.
 */
export class KeyIndexLimitError extends Error {
  readonly kind = "KeyIndexLimit";
  constructor(message: string) {
    super(message);
    this.name = "KeyIndexLimitError";
  }
}
