/**
 * Decodes a header block that spans several frames: HEADERS, then CONTINUATIONs. A connection has at most one such
 * block at a time.
 *
 * Fields are decoded as each frame arrives, so at most one incomplete field is buffered, however large the block is. A
 * value larger than the header list limit is skipped and replaced with a placeholder. The dynamic table then stays in
 * sync with the peer's, so only the request is rejected and the connection stays open.
 */
import { NO_BYTES } from "@quorate/platform";
import { type FieldSink, type HpackDecoder, HpackError } from "../hpack/decoder.ts";
import type { RpcLimits } from "../limits.ts";

export class HeaderBlock {
  /** The stream of the current block; 0 if no block is in progress. */
  streamId = 0;
  endsStream = false;
  /** The monotonic time at which the HEADERS frame arrived. */
  sinceMs = 0;
  /** The number of CONTINUATION frames received. */
  frames = 0;
  /** The size of the header list decoded so far. A skipped (oversized) value counts with its encoded length. */
  listBytes = 0;
  readonly #decoder: HpackDecoder;
  readonly #maxListBytes: number;
  readonly #maxFieldBytes: number;
  #sink: FieldSink | null = null;
  /** The bytes received so far of an incomplete header field, in `#buffer[0, #length)`. */
  #buffer: Buffer = NO_BYTES;
  #length = 0;
  /** The remaining bytes of a value that is being skipped. */
  #bytesToSkip = 0;

  constructor(decoder: HpackDecoder, limits: RpcLimits) {
    this.#decoder = decoder;
    this.#maxListBytes = limits.maxHeaderBlockBytes;
    this.#maxFieldBytes = limits.maxHeaderListBytes * MOST_ENCODED_PER_BYTE;
  }

  /**
   * The bytes of memory buffered for this header block, excluding the fields that were already decoded and passed on.
   */
  get heldBytes(): number {
    return this.#buffer.length;
  }

  begin(streamId: number, endsStream: boolean, nowMs: number, sink: FieldSink): void {
    this.streamId = streamId;
    this.endsStream = endsStream;
    this.sinceMs = nowMs;
    this.frames = 0;
    this.listBytes = 0;
    this.#sink = sink;
  }

  /**
   * Decodes the next fragment, which is not retained. Throws HpackError if it is malformed. Returns false if the header
   * list exceeds `maxHeaderBlockBytes`, or a name exceeds the header list limit. In both cases the dynamic table is out
   * of sync, so the connection must close.
   */
  receive(piece: Buffer, start: number, end: number): boolean {
    const passedBytes = Math.min(this.#bytesToSkip, end - start);
    this.#bytesToSkip -= passedBytes;
    const from = start + passedBytes;
    if (from === end) return true;
    if (this.#length === 0) return this.#decode(piece, from, end);
    this.#keep(piece, from, end);
    return this.#decode(this.#buffer, 0, this.#length);
  }

  /** Completes the block after its last fragment. Throws HpackError if a field is incomplete. */
  finish(): void {
    if (this.#bytesToSkip > 0) throw new HpackError("string cut short");
    // The bytes still buffered at the end of the block may be dynamic table size updates. Anything else is an error.
    this.#decodeWhole(this.#buffer, 0, this.#length);
  }

  /** Discards the block's state, whether or not the block is complete. */
  end(): void {
    this.streamId = 0;
    this.#sink = null;
    this.#buffer = NO_BYTES;
    this.#length = 0;
    this.#bytesToSkip = 0;
  }

  #decode(buffer: Buffer, start: number, end: number): boolean {
    let whole = start;
    let extent = fieldExtent(buffer, start, end);
    while (extent !== null && extent.end <= end) {
      whole = extent.end;
      extent = fieldExtent(buffer, whole, end);
    }
    if (!this.#decodeWhole(buffer, start, whole)) return false;
    this.#length = 0;
    if (extent === null || extent.end - whole <= this.#maxFieldBytes) {
      this.#keep(buffer, whole, end);
      return true;
    }
    if (extent.valueAt === null) return false;
    this.#decodeWhole(buffer, whole, extent.at);
    const field = this.#decoder.skipValue(buffer, extent.at, extent.valueAt);
    this.listBytes += field.sizeBytes - field.value.length + extent.end - extent.valueAt;
    this.#bytesToSkip = extent.end - end;
    if (this.listBytes > this.#maxListBytes) return false;
    this.#sink!.field(field, this.listBytes);
    return true;
  }

  #decodeWhole(buffer: Buffer, start: number, end: number): boolean {
    this.listBytes = this.#decoder.decode(buffer, start, end, this.#sink!, this.#maxListBytes, this.listBytes);
    return this.listBytes <= this.#maxListBytes;
  }

  /** Appends a copy of `from[start, end)` to the incomplete field. `from` may be the buffer itself. */
  #keep(from: Buffer, start: number, end: number): void {
    const length = this.#length + end - start;
    if (this.#buffer.length < length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(2 * this.#buffer.length, length, LEAST_BYTES));
      this.#buffer.copy(grown, 0, 0, this.#length);
      this.#buffer = grown;
    }
    from.copy(this.#buffer, this.#length, start, end);
    this.#length = length;
  }
}

/**
 * The maximum ratio of a string's Huffman-encoded length to its decoded length: a code has at most 30 bits, under four
 * bytes. A string whose encoding exceeds four times the header list limit therefore cannot fit in the list.
 */
const MOST_ENCODED_PER_BYTE = 4;
const LEAST_BYTES = 1024;

/** The position of a field within a header block. */
interface FieldExtent {
  /** The offset of the field, after any table size updates. */
  readonly at: number;
  /**
   * The offset at which the bytes of the field's value begin. Null if the field is only a table index, or if its name
   * is incomplete.
   */
  readonly valueAt: number | null;
  /**
   * The end offset of the field, or of the part of the field whose length is known so far. May lie beyond the bytes
   * that have arrived.
   */
  readonly end: number;
}

/**
 * Finds the end of the field at `start` without decoding it. Strings are skipped by their length, so this takes
 * constant time. Table size updates may precede the field. Returns null if too little of the field has arrived.
 * `buffer` is not retained. Throws {@link HpackError} if the field is already known to be malformed.
 */
function fieldExtent(buffer: Buffer, start: number, end: number): FieldExtent | null {
  const cursor = new Cursor(buffer, start, end);
  for (let updates = 0; cursor.first >= 0x20 && cursor.first < 0x40; updates++) {
    if (updates === 2) throw new HpackError("more than two table size updates in a block");
    if (cursor.integer(0x1f) < 0) return null;
  }
  const { first, at } = cursor;
  if (first < 0) return null;
  if (first >= 0x80) return cursor.integer(0x7f) < 0 ? null : { at, valueAt: null, end: cursor.at };
  const index = cursor.integer(first >= 0x40 ? 0x3f : 0x0f);
  if (index < 0) return null;
  if (index === 0) {
    const nameBytes = cursor.integer(0x7f);
    if (nameBytes < 0) return null;
    cursor.at += nameBytes;
    if (cursor.at >= end) return { at, valueAt: null, end: cursor.at + 1 };
  }
  const valueBytes = cursor.integer(0x7f);
  return valueBytes < 0 ? null : { at, valueAt: cursor.at, end: cursor.at + valueBytes };
}

class Cursor {
  at: number;
  readonly #buffer: Buffer;
  readonly #end: number;

  constructor(buffer: Buffer, at: number, end: number) {
    this.#buffer = buffer;
    this.at = at;
    this.#end = end;
  }

  /** The next byte; -1 at the end. */
  get first(): number {
    return this.at < this.#end ? this.#buffer[this.at]! : -1;
  }

  /** Reads an integer (RFC 7541, section 5.1) with the decoder's limits; -1 if it is incomplete. */
  integer(prefixMask: number): number {
    if (this.at >= this.#end) return -1;
    let value = this.#buffer[this.at++]! & prefixMask;
    if (value < prefixMask) return value;
    for (let i = 0, scale = 1; i < 5; i++, scale *= 128) {
      if (this.at >= this.#end) return -1;
      const byte = this.#buffer[this.at++]!;
      value += (byte & 0x7f) * scale;
      if (byte >= 0x80) continue;
      if (value > 0x7fff_ffff) throw new HpackError("integer above 2147483647");
      return value;
    }
    throw new HpackError("integer longer than five bytes");
  }
}
