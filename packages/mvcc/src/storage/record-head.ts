/**
 * Decodes the fields that precede a record's value, so that a scan that needs no values can stop decompressing there. A
 * record is an encoded KeyValue (store/key-value.ts). Its head is everything before the bytes of its value.
 *
 *     0a key   10 create_revision   18 mod_revision   20 version   2a length of the value │ value
 */
import { NO_BYTES } from "@quorate/platform";
import type { RecordHead } from "../backend/storage.ts";

const KEY = 0x0a;
const CREATE_REVISION = 0x10;
const MOD_REVISION = 0x18;
const VERSION = 0x20;
const VALUE = 0x2a;
/** A varint of this many bytes is exact as a number. */
const VARINT_BYTES_MAX = 7;

/** The fields describe the record that was last decoded successfully. Hot path: see bench/cluster-catch-up.ts. */
export class RecordHeadDecoder implements RecordHead {
  bytes: Uint8Array = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  createRevision = 0;
  version = 0;
  sizeBytes = 0;
  #at = 0;

  /**
   * Decodes the head of the record `bytes[start, end)`, and returns the head's size. Only the bytes before `knownEnd`
   * need to be valid. Returns -1 if those do not hold the whole head, or if the record has other fields than the ones
   * above, as one with a lease or without a value has.
   */
  decode(bytes: Uint8Array, start: number, knownEnd: number, end: number): number {
    this.#at = start;
    const keyBytes = this.#field(bytes, KEY);
    if (keyBytes <= 0 || keyBytes >= knownEnd - this.#at) return -1;
    this.bytes = bytes;
    this.sizeBytes = end - start;
    this.keyStart = this.#at;
    this.keyEnd = this.#at += keyBytes | 0;
    this.createRevision = this.#field(bytes, CREATE_REVISION);
    const modRevision = this.#field(bytes, MOD_REVISION);
    this.version = this.#field(bytes, VERSION);
    const valueBytes = this.#field(bytes, VALUE);
    const hasAllFields = this.createRevision >= 0 && modRevision >= 0 && this.version >= 0 && valueBytes >= 0;
    return hasAllFields && this.#at <= knownEnd && this.#at + valueBytes === end ? this.#at - start : -1;
  }

  /** Reads a tag and its varint. Returns -1 if the tag is not `tag`, or the varint is too long. */
  #field(bytes: Uint8Array, tag: number): number {
    let at = this.#at;
    if (bytes[at++] !== tag) return -1;
    const limit = Math.min(at + VARINT_BYTES_MAX, bytes.length);
    for (let value = 0, factor = 1; at < limit; factor *= 0x80) {
      const byte = bytes[at++]!;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      this.#at = at;
      return value;
    }
    return -1;
  }
}
