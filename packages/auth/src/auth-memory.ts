/** Estimates the memory of users and roles, and keeps their bytes from holding more. */

/** The objects of a user, a role or a permission, with its share of the maps and of the cached permissions. */
const OBJECT_BYTES = 1024;
/** The store keeps up to three copies of a name, and the database's two threads several more of its row, which has it twice. */
const COPY_COUNT = 16;

/** Estimates the memory of `objectCount` users, roles or permissions whose names, keys and hashes have `textBytes` in all. */
export function authBytes(objectCount: number, textBytes: number): number {
  return objectCount * OBJECT_BYTES + COPY_COUNT * textBytes;
}

/** Returns the bytes in a buffer of their own. A small Buffer is a slice of a pool, all 64 KiB of which it keeps alive. */
export function unpooled(bytes: Uint8Array): Uint8Array {
  if (bytes.length === bytes.buffer.byteLength) return bytes;

  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
