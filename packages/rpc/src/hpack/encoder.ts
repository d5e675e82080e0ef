/**
 * Encodes header blocks (HPACK, RFC 7541) in two ways. {@link literalBlock} uses no dynamic table, so a server can send
 * the same bytes on any connection. {@link HpackEncoder} uses a dynamic table, which shortens the headers that a client
 * repeats in every request.
 */

import { STATIC_FIELD_INDEX, STATIC_NAME_INDEX, STATIC_TABLE_SIZE } from "./header-field.ts";
import { huffmanEncode, huffmanLength } from "./huffman.ts";

/**
 * Encodes a header block that uses only the static table and literals "without indexing". Such a block decodes to the
 * same fields on every connection, whatever the connection's dynamic table holds. Values have one character per byte.
 */
export function literalBlock(fields: readonly (readonly [name: string, value: string])[]): Buffer {
  let size = 0;
  for (const [name, value] of fields) size += name.length + value.length + 12;
  const block = Buffer.allocUnsafeSlow(size);
  let at = 0;
  for (const [name, value] of fields) {
    const exact = STATIC_FIELD_INDEX.get(`${name}\0${value}`);
    at =
      exact === undefined
        ? writeLiteral(block, at, name, value, 0x00, 0x0f)
        : writeInteger(block, at, exact, 0x80, 0x7f);
  }
  return block.subarray(0, at);
}

/** The maximum size of the encoder's dynamic table, even if the peer allows a larger table. */
const TABLE_BYTES_MAX = 4096;

export class HpackEncoder {
  /** Incremented whenever the dynamic table changes. At the same table version, equal fields encode to equal bytes. */
  tableVersion = 0;
  #limitBytes = TABLE_BYTES_MAX;
  /**
   * The lowest size limit that the dynamic table has had since the last header block, or -1 if the limit has not
   * changed. The next block must begin with a size update to this value (RFC 7541, section 4.2).
   */
  #lowestBytes = -1;
  #sizeBytes = 0;
  /**
   * The number of entries ever inserted into the dynamic table. Entries are numbered in insertion order: the newest has
   * the number #inserted - 1, and the index 62 on the wire.
   */
  #inserted = 0;
  #evicted = 0;
  readonly #byField = new Map<string, number>();
  readonly #entries = new Map<number, { key: string; sizeBytes: number }>();

  /** Applies the peer's SETTINGS_HEADER_TABLE_SIZE, starting with the next header block. */
  setPeerTableSize(bytes: number): void {
    const limit = Math.min(bytes, TABLE_BYTES_MAX);
    if (limit === this.#limitBytes) return;
    this.#lowestBytes = this.#lowestBytes < 0 ? limit : Math.min(this.#lowestBytes, limit);
    this.#limitBytes = limit;
    this.tableVersion++;
    this.#evictTo(limit);
  }

  get tableSizeBytes(): number {
    return this.#sizeBytes;
  }

  /**
   * Encodes `fields` as one complete header block at `into[at]`, and returns the offset after the block. `into` must
   * have space for 12 bytes, plus name length + value length + 12 for each field.
   *
   * Sensitive fields, such as tokens, are sent as "never indexed". Headers in `UNINDEXED_NAMES` are not added to the
   * dynamic table either: their value differs in each request, so they would only evict other fields.
   */
  encode(fields: readonly EncodableField[], into: Buffer, at: number): number {
    let position = at;
    if (this.#lowestBytes >= 0) {
      if (this.#lowestBytes < this.#limitBytes) position = writeInteger(into, position, this.#lowestBytes, 0x20, 0x1f);
      position = writeInteger(into, position, this.#limitBytes, 0x20, 0x1f);
      this.#lowestBytes = -1;
      this.tableVersion++;
    }
    for (let i = 0; i < fields.length; i++) position = this.#field(fields[i]!, into, position);
    return position;
  }

  #field(field: EncodableField, into: Buffer, at: number): number {
    const key = `${field.name}\0${field.value}`;
    const exact = STATIC_FIELD_INDEX.get(key);
    if (exact !== undefined) return writeInteger(into, at, exact, 0x80, 0x7f);
    const sequence = this.#byField.get(key);
    if (sequence !== undefined) return writeInteger(into, at, this.#wireIndex(sequence), 0x80, 0x7f);
    if (field.sensitive === true) return writeLiteral(into, at, field.name, field.value, 0x10, 0x0f);
    const sizeBytes = field.name.length + field.value.length + 32;
    // Keep large fields out of the HPACK dynamic table, because they would only evict fields that are used more often.
    if (UNINDEXED_NAMES.has(field.name) || sizeBytes > this.#limitBytes / 2) {
      return writeLiteral(into, at, field.name, field.value, 0x00, 0x0f);
    }
    const end = writeLiteral(into, at, field.name, field.value, 0x40, 0x3f);
    this.#evictTo(this.#limitBytes - sizeBytes);
    this.#byField.set(key, this.#inserted);
    this.#entries.set(this.#inserted, { key, sizeBytes });
    this.#inserted++;
    this.tableVersion++;
    this.#sizeBytes += sizeBytes;
    return end;
  }

  #wireIndex(sequence: number): number {
    return STATIC_TABLE_SIZE + (this.#inserted - sequence);
  }

  #evictTo(bytes: number): void {
    while (this.#sizeBytes > bytes) {
      const entry = this.#entries.get(this.#evicted)!;
      this.#entries.delete(this.#evicted);
      this.#byField.delete(entry.key);
      this.#sizeBytes -= entry.sizeBytes;
      this.#evicted++;
    }
  }
}

export interface EncodableField {
  readonly name: string;
  /** The header's value, with one character per byte. */
  readonly value: string;
  readonly sensitive?: boolean;
}

const UNINDEXED_NAMES: ReadonlySet<string> = new Set(["grpc-timeout", "content-length", "grpc-status", "grpc-message"]);

function writeLiteral(
  into: Buffer,
  at: number,
  name: string,
  value: string,
  pattern: number,
  prefixMask: number,
): number {
  const index = STATIC_NAME_INDEX.get(name);
  let position = at;
  if (index === undefined) {
    into[position++] = pattern;
    position = writeString(into, position, name);
  } else position = writeInteger(into, position, index, pattern, prefixMask);
  return writeString(into, position, value);
}

/**
 * Writes an HPACK integer (RFC 7541, section 5.1). `pattern` holds the first byte's high bits, which are not part of
 * the integer's prefix.
 */
export function writeInteger(into: Uint8Array, at: number, value: number, pattern: number, prefixMask: number): number {
  if (value < prefixMask) {
    into[at] = pattern | value;
    return at + 1;
  }
  into[at] = pattern | prefixMask;
  let rest = value - prefixMask;
  let position = at + 1;
  while (rest >= 0x80) {
    into[position++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  into[position++] = rest;
  return position;
}

/** Writes a string (section 5.2), Huffman-coded if that is shorter. */
function writeString(into: Buffer, at: number, text: string): number {
  const packed = huffmanLength(text);
  if (packed < text.length) return huffmanEncode(text, into, writeInteger(into, at, packed, 0x80, 0x7f));
  const from = writeInteger(into, at, text.length, 0x00, 0x7f);
  return from + into.write(text, from, text.length, "latin1");
}
