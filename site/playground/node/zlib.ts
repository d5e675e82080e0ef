/** Replaces the checksum of node:zlib. */
import library from "crc-32";

export function crc32(bytes: Uint8Array, seed = 0): number {
  return library.buf(bytes, seed) >>> 0;
}

/** Without this function, `@quorate/crc32c` computes the checksum itself. */
export const crc32c = undefined;
