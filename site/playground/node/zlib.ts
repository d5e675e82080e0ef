/** Replaces the checksum of node:zlib. */
import library from "crc-32";

export function crc32(bytes: Uint8Array, seed = 0): number {
  return library.buf(bytes, seed) >>> 0;
}
