/**
 * Decodes the requests of the KV service into views. A view is an object that holds offsets into the caller's buffer
 * instead of copies, and is reused for the next request. Decoding therefore allocates nothing, except a bigint for a
 * lease ID. A view is valid as long as the buffer is unchanged.
 *
 *     PutRequest          key=1, value=2, lease=3, prev_kv=4, ignore_value=5, ignore_lease=6
 *     RangeRequest        key=1, range_end=2, limit=3, revision=4, sort_order=5, sort_target=6, serializable=7, keys_only=8,
 *                         count_only=9, min_mod_revision=10, max_mod_revision=11, min_create_revision=12, max_create_revision=13
 *     DeleteRangeRequest  key=1, range_end=2, prev_kv=3
 */

import { copyBytes, NO_BYTES } from "@quorate/platform";
import { Reader, varintSize, varintSizeBig, writeVarint, writeVarintBig } from "@quorate/protobuf";

/**
 * A decoded PutRequest that holds offsets into the request's buffer, and is reused for each request. Hot path: see
 * "decode PutRequest" in bench/codec.ts.
 */
export class PutView {
  buffer: Uint8Array = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  valueStart = 0;
  valueEnd = 0;
  /** The lease ID, or 0n for no lease. */
  lease = 0n;
  prevKv = false;
  ignoreValue = false;
  ignoreLease = false;
  /**
   * True if the request's bytes are in canonical encoding: fields in order, no explicit zeros and no unknown fields.
   * Only such bytes may be copied into the Raft log, because members of other versions may interpret explicit zeros or
   * unknown fields differently. Other requests are re-encoded by {@link encodePutRequest}.
   */
  isCanonical = true;
  readonly #reader = new Reader();

  /**
   * Decodes `buffer[start, end)` into this object, which keeps referring to the buffer. Throws MalformedMessage, after
   * which the object's fields are invalid.
   */
  decode(buffer: Uint8Array, start: number, end: number): void {
    const reader = this.#reader;
    reader.reset(buffer, start, end);
    this.buffer = buffer;
    this.keyStart = this.keyEnd = this.valueStart = this.valueEnd = start;
    this.lease = 0n;
    this.prevKv = this.ignoreValue = this.ignoreLease = false;
    let isCanonical = true;
    let lastTag = 0;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag <= lastTag) isCanonical = false;
      lastTag = tag;
      switch (tag) {
        case 0x0a: {
          const length = reader.length();
          if (length === 0) isCanonical = false;
          this.keyStart = reader.position;
          this.keyEnd = reader.position += length;
          break;
        }
        case 0x12: {
          const length = reader.length();
          if (length === 0) isCanonical = false;
          this.valueStart = reader.position;
          this.valueEnd = reader.position += length;
          break;
        }
        case 0x18:
          this.lease = reader.int64Big();
          if (this.lease === 0n) isCanonical = false;
          break;
        case 0x20:
          this.prevKv = reader.bool();
          if (!this.prevKv) isCanonical = false;
          break;
        case 0x28:
          this.ignoreValue = reader.bool();
          if (!this.ignoreValue) isCanonical = false;
          break;
        case 0x30:
          this.ignoreLease = reader.bool();
          if (!this.ignoreLease) isCanonical = false;
          break;
        default:
          reader.skip(tag);
      }
    }
    this.isCanonical = isCanonical && reader.isCanonical;
  }
}

/** The fields of a {@link PutView} that {@link encodePutRequest} writes. */
export type PutFields = Pick<
  PutView,
  "buffer" | "keyStart" | "keyEnd" | "valueStart" | "valueEnd" | "lease" | "prevKv" | "ignoreValue" | "ignoreLease"
>;

/** Returns the canonical encoding of a PutRequest, in a new buffer. */
export function encodePutRequest(put: PutFields): Uint8Array {
  const keyLength = put.keyEnd - put.keyStart;
  const valueLength = put.valueEnd - put.valueStart;
  let sizeBytes = (put.prevKv ? 2 : 0) + (put.ignoreValue ? 2 : 0) + (put.ignoreLease ? 2 : 0);
  if (keyLength > 0) sizeBytes += 1 + varintSize(keyLength) + keyLength;
  if (valueLength > 0) sizeBytes += 1 + varintSize(valueLength) + valueLength;
  if (put.lease !== 0n) sizeBytes += 1 + varintSizeBig(put.lease);

  const out = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  if (keyLength > 0) {
    out[at++] = 0x0a;
    at = writeVarint(out, at, keyLength);
    at = copyBytes(put.buffer, put.keyStart, put.keyEnd, out, at);
  }
  if (valueLength > 0) {
    out[at++] = 0x12;
    at = writeVarint(out, at, valueLength);
    at = copyBytes(put.buffer, put.valueStart, put.valueEnd, out, at);
  }
  if (put.lease !== 0n) {
    out[at++] = 0x18;
    at = writeVarintBig(out, at, put.lease);
  }
  if (put.prevKv) at = writeTrue(out, at, 0x20);
  if (put.ignoreValue) at = writeTrue(out, at, 0x28);
  if (put.ignoreLease) writeTrue(out, at, 0x30);
  return out;
}

function writeTrue(out: Uint8Array, at: number, tag: number): number {
  out[at] = tag;
  out[at + 1] = 1;
  return at + 2;
}

/**
 * A decoded RangeRequest that holds offsets into the request's buffer, and is reused for each request. Integers are
 * clamped to ±(2^53 - 1): see {@link Reader.bound}. Hot path: see "decode RangeRequest" in bench/codec.ts.
 */
export class RangeView {
  buffer: Uint8Array = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  rangeEndStart = 0;
  rangeEndEnd = 0;
  limit = 0;
  revision = 0;
  sortOrder = 0;
  sortTarget = 0;
  serializable = false;
  keysOnly = false;
  countOnly = false;
  minModRevision = 0;
  maxModRevision = 0;
  minCreateRevision = 0;
  maxCreateRevision = 0;
  readonly #reader = new Reader();

  /**
   * Decodes `buffer[start, end)` into this object, which keeps referring to the buffer. Throws MalformedMessage, after
   * which the object's fields are invalid.
   */
  decode(buffer: Uint8Array, start: number, end: number): void {
    const reader = this.#reader;
    reader.reset(buffer, start, end);
    this.buffer = buffer;
    this.keyStart = this.keyEnd = this.rangeEndStart = this.rangeEndEnd = start;
    this.limit = this.revision = this.sortOrder = this.sortTarget = 0;
    this.serializable = this.keysOnly = this.countOnly = false;
    this.minModRevision = this.maxModRevision = this.minCreateRevision = this.maxCreateRevision = 0;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      switch (tag) {
        case 0x0a: {
          const length = reader.length();
          this.keyStart = reader.position;
          this.keyEnd = reader.position += length;
          break;
        }
        case 0x12: {
          const length = reader.length();
          this.rangeEndStart = reader.position;
          this.rangeEndEnd = reader.position += length;
          break;
        }
        case 0x18:
          this.limit = reader.bound();
          break;
        case 0x20:
          this.revision = reader.bound();
          break;
        case 0x28:
          this.sortOrder = reader.int32();
          break;
        case 0x30:
          this.sortTarget = reader.int32();
          break;
        case 0x38:
          this.serializable = reader.bool();
          break;
        case 0x40:
          this.keysOnly = reader.bool();
          break;
        case 0x48:
          this.countOnly = reader.bool();
          break;
        case 0x50:
          this.minModRevision = reader.bound();
          break;
        case 0x58:
          this.maxModRevision = reader.bound();
          break;
        case 0x60:
          this.minCreateRevision = reader.bound();
          break;
        case 0x68:
          this.maxCreateRevision = reader.bound();
          break;
        default:
          reader.skip(tag);
      }
    }
  }
}

export class DeleteRangeView {
  buffer: Uint8Array = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  rangeEndStart = 0;
  rangeEndEnd = 0;
  prevKv = false;
  /** True if the bytes are exactly the canonical encoding of this request. See {@link PutView.isCanonical}. */
  isCanonical = true;
  readonly #reader = new Reader();

  /**
   * Decodes `buffer[start, end)` into this object, which keeps referring to the buffer. Throws MalformedMessage, after
   * which the object's fields are invalid.
   */
  decode(buffer: Uint8Array, start: number, end: number): void {
    const reader = this.#reader;
    reader.reset(buffer, start, end);
    this.buffer = buffer;
    this.keyStart = this.keyEnd = this.rangeEndStart = this.rangeEndEnd = start;
    this.prevKv = false;
    let isCanonical = true;
    let lastTag = 0;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag <= lastTag) isCanonical = false;
      lastTag = tag;
      switch (tag) {
        case 0x0a: {
          const length = reader.length();
          if (length === 0) isCanonical = false;
          this.keyStart = reader.position;
          this.keyEnd = reader.position += length;
          break;
        }
        case 0x12: {
          const length = reader.length();
          if (length === 0) isCanonical = false;
          this.rangeEndStart = reader.position;
          this.rangeEndEnd = reader.position += length;
          break;
        }
        case 0x18:
          this.prevKv = reader.bool();
          if (!this.prevKv) isCanonical = false;
          break;
        default:
          reader.skip(tag);
      }
    }
    this.isCanonical = isCanonical && reader.isCanonical;
  }
}

/** The fields of a {@link DeleteRangeView} that {@link encodeDeleteRangeRequest} writes. */
export type DeleteRangeFields = Pick<
  DeleteRangeView,
  "buffer" | "keyStart" | "keyEnd" | "rangeEndStart" | "rangeEndEnd" | "prevKv"
>;

/** Returns the canonical encoding of a DeleteRangeRequest, in a new buffer. */
export function encodeDeleteRangeRequest(request: DeleteRangeFields): Uint8Array {
  const keyLength = request.keyEnd - request.keyStart;
  const rangeEndLength = request.rangeEndEnd - request.rangeEndStart;
  let sizeBytes = request.prevKv ? 2 : 0;
  if (keyLength > 0) sizeBytes += 1 + varintSize(keyLength) + keyLength;
  if (rangeEndLength > 0) sizeBytes += 1 + varintSize(rangeEndLength) + rangeEndLength;

  const out = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  if (keyLength > 0) {
    out[at++] = 0x0a;
    at = writeVarint(out, at, keyLength);
    at = copyBytes(request.buffer, request.keyStart, request.keyEnd, out, at);
  }
  if (rangeEndLength > 0) {
    out[at++] = 0x12;
    at = writeVarint(out, at, rangeEndLength);
    at = copyBytes(request.buffer, request.rangeEndStart, request.rangeEndEnd, out, at);
  }
  if (request.prevKv) {
    out[at] = 0x18;
    out[at + 1] = 1;
  }
  return out;
}
