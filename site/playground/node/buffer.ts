/** Replaces node:buffer. Node's methods accept any Uint8Array where the library's insist on a Buffer. */
import { Buffer as LibraryBuffer } from "buffer/index.js";

export const Buffer = LibraryBuffer as unknown as BufferConstructor;

for (const name of ["copy", "equals", "indexOf", "lastIndexOf"]) {
  const original = Buffer.prototype[name];
  Buffer.prototype[name] = function (other: unknown, ...rest: unknown[]): unknown {
    const isPlain = other instanceof Uint8Array && !Buffer.isBuffer(other);
    return original.call(this, isPlain ? Buffer.from(other.buffer, other.byteOffset, other.length) : other, ...rest);
  };
}

export function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}
