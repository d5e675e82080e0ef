/**
 * Reads protobuf from `buffer[position, end)`, with a bounds check for every byte.
 *
 * The reader copies nothing: a caller that keeps bytes for longer than the buffer is valid must copy them. A Reader is
 * meant to be reused: call `reset`, then read.
 *
 *     while (reader.position < reader.end) {
 *       const tag = reader.tag();
 *       if (tag === 0x0a) ... else reader.skip(tag);
 *     }
 *
 * The reader accepts exactly the input that Go's decoder accepts. Accepting more would put entries into the Raft log
 * that an etcd member cannot read. Accepting less would reject entries that etcd wrote. Unknown fields (including
 * groups) and known fields with an unexpected wire type are skipped. {@link MalformedMessage} is thrown for:
 * - a varint of more than 64 bits;
 * - a length beyond the end of the enclosing message;
 * - nesting deeper than {@link DEPTH_MAX};
 * - field number 0, wire types 6 and 7, and an unterminated group.
 *
 * The nesting limit is deeper than the call stack allows. The decoder of a recursive message type must therefore either
 * avoid recursion ({@link Reader.moveTo}), or check {@link Reader.depth} against a lower limit.
 *
 * `isCanonical` tracks whether the bytes are the message's one canonical encoding. It starts as true. The reader clears
 * it when it skips a field, or reads a varint that is longer than necessary. Message decoders clear it for explicit
 * zero values, and for fields that are out of order or duplicated.
 */

import { assert, NO_BYTES } from "@quorate/platform";
import { InexactInteger, MalformedMessage, TooManyValues } from "./errors.ts";
import { BOUND_MAX, int64FromHalves, uint64FromHalves } from "./varint.ts";

/** The maximum nesting depth of messages, including the outermost, and also of groups. */
export const DEPTH_MAX = 10_000;

export const WireType = { Varint: 0, Fixed64: 1, LengthDelimited: 2, GroupStart: 3, GroupEnd: 4, Fixed32: 5 } as const;

/** The largest field number accepted inside a protobuf group. Outside groups, field numbers are limited to 29 bits. */
const GROUP_FIELD_MAX = 0x7fff_ffff;

const TWO_32 = 0x1_0000_0000;

export class Reader {
  buffer: Uint8Array = NO_BYTES;
  position = 0;
  /** The end of the message being read; {@link enter} and {@link leave} move it. */
  end = 0;
  isCanonical = true;
  /**
   * The maximum number of {@link countValue} calls; one more throws {@link TooManyValues}. `reset` removes the limit.
   * Without a limit, a message of two million bytes could hold a million empty values, each of which would become an
   * object.
   */
  valuesMax: number = Number.MAX_SAFE_INTEGER;
  #values = 0;
  #depth = 1;
  // The two halves of the varint read last. They are kept signed, because V8 would store unsigned halves as doubles,
  // and then also every offset that is computed from a length.
  #low = 0;
  #high = 0;

  /** Starts reading `buffer[start, end)`, which is borrowed for as long as the caller reads. */
  reset(buffer: Uint8Array, start: number, end: number): void {
    assert(start >= 0 && start <= end && end <= buffer.length, "a message lies within its buffer");
    this.buffer = buffer;
    this.position = start;
    this.end = end;
    this.isCanonical = true;
    this.valuesMax = Number.MAX_SAFE_INTEGER;
    this.#values = 0;
    this.#depth = 1;
  }

  /** Counts one decoded value against {@link valuesMax}. Decoders call this for each value that they keep. */
  countValue(): void {
    if (++this.#values > this.valuesMax) throw new TooManyValues(this.valuesMax);
  }

  /** The nesting depth of the current message; 1 for the outermost. */
  get depth(): number {
    return this.#depth;
  }

  /**
   * Moves the reader back to an embedded message that was skipped earlier. `[start, end)` are the message's bytes, and
   * `depth` is its nesting {@link depth}.
   */
  moveTo(start: number, end: number, depth: number): void {
    this.position = start;
    this.end = end;
    this.#depth = depth;
  }

  /** Reads the next tag, (field number << 3 | wire type), as an unsigned 32-bit number. */
  tag(): number {
    const at = this.position;
    if (at < this.end) {
      const byte = this.buffer[at]!;
      if (byte < 0x80 && byte >= 8) {
        this.position = at + 1;
        return byte;
      }
    }
    this.#load();
    if (this.#high !== 0) throw new MalformedMessage("field number too large", at);
    if (this.#low >>> 0 < 8) throw new MalformedMessage("field number 0", at);
    return this.#low >>> 0;
  }

  /** Skips the rest of an unknown field, whose tag was read. */
  skip(tag: number): void {
    this.isCanonical = false;
    if ((tag & 7) === WireType.GroupStart) this.#skipGroup(tag >>> 3);
    else this.#skipValue(tag & 7);
  }

  #skipValue(wireType: number): void {
    switch (wireType) {
      case WireType.Varint:
        this.#load();
        return;
      case WireType.LengthDelimited: {
        // Do not write `position += length()`: that would use the value of `position` from before `length()` advanced
        // it.
        const length = this.length();
        this.position += length;
        return;
      }
      case WireType.Fixed64:
        this.#skipFixed(8);
        return;
      case WireType.Fixed32:
        this.#skipFixed(4);
        return;
      default:
        throw new MalformedMessage("unknown wire type, or the end of a group that has not begun", this.position);
    }
  }

  /** Skips the rest of a group whose start was read. */
  #skipGroup(number: number): void {
    // The field numbers of the open groups, innermost last.
    const open = [number];
    while (open.length > 0) {
      const at = this.position;
      this.#load();
      const field = (this.#high >>> 0) * (TWO_32 / 8) + (this.#low >>> 3);
      const wireType = this.#low & 7;
      if (field === 0 || field > GROUP_FIELD_MAX) throw new MalformedMessage("field number out of range", at);
      if (wireType === WireType.GroupStart) {
        if (open.length > DEPTH_MAX) throw new MalformedMessage(`more than ${DEPTH_MAX} groups inside a group`, at);
        open.push(field);
      } else if (wireType === WireType.GroupEnd) {
        if (open.pop() !== field) throw new MalformedMessage("end of a group that has not begun", at);
      } else {
        this.#skipValue(wireType);
      }
    }
  }

  /**
   * Reads the length prefix of a string, bytes or message field, and leaves `position` at its first byte. The field is
   * checked to fit before `end`.
   */
  length(): number {
    const at = this.position;
    this.#load();
    if (this.#high !== 0 || this.#low >>> 0 > this.end - this.position) {
      throw new MalformedMessage("length beyond the end of the message", at);
    }
    return this.#low >>> 0;
  }

  /** Reads a bytes field as a view that is borrowed from the buffer. */
  bytes(): Uint8Array {
    const length = this.length();
    const start = this.position;
    this.position = start + length;
    return this.buffer.subarray(start, start + length);
  }

  /** Enters an embedded message. Pass the result to {@link leave} once it is read to its end. */
  enter(): number {
    const at = this.position;
    const length = this.length();
    if (this.#depth === DEPTH_MAX) throw new MalformedMessage(`nested deeper than ${DEPTH_MAX} messages`, at);
    this.#depth++;
    const outerEnd = this.end;
    this.end = this.position + length;
    return outerEnd;
  }

  leave(outerEnd: number): void {
    assert(this.position === this.end, "an embedded message is read to its end");
    this.#depth--;
    this.end = outerEnd;
  }

  bool(): boolean {
    this.#load();
    if ((this.#low | this.#high) === 0) return false;
    if (this.#low !== 1 || this.#high !== 0) this.isCanonical = false;
    return true;
  }

  /** Reads an enum or int32: the low 32 bits, signed. Unknown enum values are returned unchanged. */
  int32(): number {
    this.#load();
    const value = this.#low;
    if (this.#high !== value >> 31) this.isCanonical = false;
    return value;
  }

  uint32(): number {
    this.#load();
    if (this.#high !== 0) this.isCanonical = false;
    return this.#low >>> 0;
  }

  /** Reads an int64. Throws {@link InexactInteger} outside ±(2^53 - 1). */
  int64(): number {
    const at = this.position;
    this.#load();
    const value = this.#high * TWO_32 + (this.#low >>> 0);
    if (!Number.isSafeInteger(value)) {
      throw new InexactInteger("read", int64FromHalves(this.#high >>> 0, this.#low >>> 0), at);
    }
    return value;
  }

  /** Reads a uint64. Throws {@link InexactInteger} beyond 2^53 - 1. */
  uint64(): number {
    const at = this.position;
    this.#load();
    const value = (this.#high >>> 0) * TWO_32 + (this.#low >>> 0);
    if (value > Number.MAX_SAFE_INTEGER) {
      throw new InexactInteger("read", uint64FromHalves(this.#high >>> 0, this.#low >>> 0), at);
    }
    return value;
  }

  /**
   * Reads an int64 and clamps it to ±BOUND_MAX (2^53 - 1). Use it for values that are only compared with revisions,
   * counts or times. Those never exceed BOUND_MAX, so clamping does not change the comparison. Clients do send the
   * largest int64: etcd's STM in `mod_revision <` comparisons, and etcd's proxy as a watch's start revision.
   */
  bound(): number {
    this.#load();
    const value = this.#high * TWO_32 + (this.#low >>> 0);
    if (value > BOUND_MAX) return BOUND_MAX;
    return Math.max(value, -BOUND_MAX);
  }

  /** Reads an int64 with all 64 bits, for externally chosen IDs. */
  int64Big(): bigint {
    this.#load();
    return int64FromHalves(this.#high >>> 0, this.#low >>> 0);
  }

  /** Reads a uint64 with all 64 bits, for externally chosen IDs. */
  uint64Big(): bigint {
    this.#load();
    return uint64FromHalves(this.#high >>> 0, this.#low >>> 0);
  }

  /**
   * Reads a 64-bit ID without allocating a bigint. Returns the low 32 bits; {@link upperHalf} then returns the high 32
   * bits.
   */
  lowerHalf(): number {
    this.#load();
    return this.#low >>> 0;
  }

  /** Returns the high half of the last varint read. */
  upperHalf(): number {
    return this.#high >>> 0;
  }

  /**
   * Reads a varint. Hot path (packages/api/bench/codec.ts): most varints have one byte, so that case is tested first.
   */
  #load(): void {
    const at = this.position;
    if (at < this.end) {
      const byte = this.buffer[at]!;
      if (byte < 0x80) {
        this.#low = byte;
        this.#high = 0;
        this.position = at + 1;
        return;
      }
      // Two bytes are the next most common case: the length of a value, or a tag from field 16 on.
      const second = at + 1 < this.end ? this.buffer[at + 1]! : 0;
      if (second > 0 && second < 0x80) {
        this.#low = (byte & 0x7f) | (second << 7);
        this.#high = 0;
        this.position = at + 2;
        return;
      }
    }
    this.#loadLong();
  }

  #loadLong(): void {
    const buffer = this.buffer;
    const start = this.position;
    const end = this.end;
    let at = start;
    let low = 0;
    let high = 0;
    let byte = 0x80;
    for (let shift = 0; shift < 70; shift += 7) {
      if (at >= end) throw new MalformedMessage("message ends inside a number", at);
      byte = buffer[at++]!;
      const bits = byte & 0x7f;
      if (shift < 28) {
        low |= bits << shift;
      } else if (shift === 28) {
        low |= bits << 28;
        high = bits >>> 4;
      } else {
        high |= bits << (shift - 32);
      }
      if (byte < 0x80) break;
    }
    // The tenth byte of a varint may hold only bit 63 of the value.
    if (byte >= 0x80 || (at - start === 10 && byte > 1))
      throw new MalformedMessage("number of more than 64 bits", start);
    if (byte === 0 && at - start > 1) this.isCanonical = false;
    this.#low = low;
    this.#high = high;
    this.position = at;
  }

  #skipFixed(sizeBytes: number): void {
    if (this.end - this.position < sizeBytes) {
      throw new MalformedMessage("message ends inside a fixed-width number", this.position);
    }
    this.position += sizeBytes;
  }
}
