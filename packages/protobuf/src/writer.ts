/**
 * Writes protobuf into a growable buffer.
 *
 * A Writer is meant to be reused: the server keeps one and calls `reset` for each response, so in steady state nothing
 * is allocated. `bytes()` is valid until the next call on the Writer; the result of `copy()` belongs to the caller.
 *
 * An embedded message is written without knowing its length first: `begin` reserves one byte for the length, and
 * `finish` fills it in, shifting the message if the length needs more than one byte.
 *
 *     const start = writer.begin(tag);      tag │ ? │
 *     ... the message's fields ...          tag │ ? │ fields
 *     writer.finish(start);                 tag │ length │ fields
 *
 * Fields are written in call order, even if zero: the encoders choose the order and omit zero values.
 */

import { copyBytes } from "@quorate/platform";
import { MessageTooLarge } from "./errors.ts";
import { VARINT_SIZE_MAX, varintSize, writeBound, writeVarint, writeVarintBig } from "./varint.ts";

/** The largest message that etcd sends in one gRPC frame, whose length field has 32 bits. */
export const MESSAGE_SIZE_MAX = 0x7fff_ffff;

export class Writer {
  buffer: Buffer;
  /** The offset of the next byte, which equals the number of bytes written. */
  position = 0;

  constructor(initialSizeBytes = 512) {
    this.buffer = Buffer.allocUnsafe(initialSizeBytes);
  }

  /** Discards the written bytes and keeps the buffer. */
  reset(): void {
    this.position = 0;
  }

  /** The bytes written so far, borrowed until the next call. */
  bytes(): Uint8Array {
    return this.buffer.subarray(0, this.position);
  }

  /** The bytes written so far, copied into a buffer of exactly their size. */
  copy(): Uint8Array {
    const out = Buffer.allocUnsafe(this.position);
    out.set(this.bytes());
    return out;
  }

  /** Ensures capacity for `sizeBytes` more. Throws {@link MessageTooLarge} if the total would exceed 2^31 - 1 bytes. */
  ensure(sizeBytes: number): void {
    if (this.position + sizeBytes > this.buffer.length) this.#grow(sizeBytes);
  }

  /** Writes one byte, such as a single-byte tag (field numbers up to 15). */
  byte(value: number): void {
    this.ensure(1);
    this.buffer[this.position++] = value;
  }

  varint(value: number): void {
    this.ensure(VARINT_SIZE_MAX);
    this.position = writeVarint(this.buffer, this.position, value);
  }

  bound(value: number): void {
    this.ensure(VARINT_SIZE_MAX);
    this.position = writeBound(this.buffer, this.position, value);
  }

  varintBig(value: bigint): void {
    this.ensure(VARINT_SIZE_MAX);
    this.position = writeVarintBig(this.buffer, this.position, value);
  }

  /** Writes the bytes without a tag or length. */
  raw(from: Uint8Array, start: number, end: number): void {
    this.ensure(end - start);
    this.position = copyBytes(from, start, end, this.buffer, this.position);
  }

  /** Writes the tag, the length and the bytes. */
  bytesField(tag: number, from: Uint8Array, start: number, end: number): void {
    this.ensure(end - start + 2 * VARINT_SIZE_MAX);
    let at = writeVarint(this.buffer, this.position, tag);
    at = writeVarint(this.buffer, at, end - start);
    this.position = copyBytes(from, start, end, this.buffer, at);
  }

  stringField(tag: number, text: string): void {
    const sizeBytes = Buffer.byteLength(text);
    this.ensure(sizeBytes + 2 * VARINT_SIZE_MAX);
    let at = writeVarint(this.buffer, this.position, tag);
    at = writeVarint(this.buffer, at, sizeBytes);
    if (sizeBytes > 0) this.buffer.write(text, at, sizeBytes, "utf8");
    this.position = at + sizeBytes;
  }

  /** Opens an embedded message. Pass the returned position to {@link finish} to close it. */
  begin(tag: number): number {
    this.ensure(VARINT_SIZE_MAX + 1);
    this.position = writeVarint(this.buffer, this.position, tag) + 1;
    return this.position;
  }

  /** Closes the embedded message that {@link begin} opened. The innermost must be closed first. */
  finish(start: number): void {
    const sizeBytes = this.position - start;
    if (sizeBytes < 0x80) {
      this.buffer[start - 1] = sizeBytes;
      return;
    }
    const more = varintSize(sizeBytes) - 1;
    this.ensure(more);
    this.buffer.copyWithin(start + more, start, this.position);
    writeVarint(this.buffer, start - 1, sizeBytes);
    this.position += more;
  }

  #grow(sizeBytes: number): void {
    const needed = this.position + sizeBytes;
    if (needed > MESSAGE_SIZE_MAX) throw new MessageTooLarge(needed, MESSAGE_SIZE_MAX);
    const larger = Buffer.allocUnsafeSlow(Math.min(MESSAGE_SIZE_MAX, Math.max(needed, this.buffer.length * 2)));
    larger.set(this.buffer.subarray(0, this.position));
    this.buffer = larger;
  }
}
