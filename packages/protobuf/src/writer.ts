/**
 * Writes protobuf into a buffer that grows.
 *
 * A Writer is meant to be reused: the server keeps one and calls `reset` for each answer, so in the long run nothing is
 * allocated. `bytes()` is valid until the next call on the Writer; `copy()` belongs to the caller.
 *
 * A message inside a message is written without knowing its length first: `begin` leaves one byte for it, `finish`
 * fills it in and, when the length needs more than one byte, moves the message up to make room.
 *
 *     const start = writer.begin(tag);      tag │ ? │
 *     ... the message's fields ...          tag │ ? │ fields
 *     writer.finish(start);                 tag │ length │ fields
 *
 * Fields are written in the order of the calls, zero or not: the encoders decide on the order and leave out zero values.
 */

import { copyBytes } from "@quorate/platform";
import { MessageTooLarge } from "./errors.ts";
import { VARINT_SIZE_MAX, varintSize, writeBound, writeVarint, writeVarintBig } from "./varint.ts";

/** gRPC frames state their length in 32 bits and etcd sends at most this much in one. */
export const MESSAGE_SIZE_MAX = 0x7fff_ffff;

export class Writer {
  buffer: Buffer;
  /** Where the next byte goes, which is also how many bytes were written. */
  position = 0;

  constructor(initialSizeBytes = 512) {
    this.buffer = Buffer.allocUnsafe(initialSizeBytes);
  }

  /** Starts over in the same buffer. */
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

  /** Makes room for `sizeBytes` more. Throws {@link MessageTooLarge} past 2^31 - 1 bytes in all. */
  ensure(sizeBytes: number): void {
    if (this.position + sizeBytes > this.buffer.length) this.#grow(sizeBytes);
  }

  /** One byte, or any tag that is a single byte (field numbers up to 15). */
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

  /** The bytes themselves, without tag or length. */
  raw(from: Uint8Array, start: number, end: number): void {
    this.ensure(end - start);
    this.position = copyBytes(from, start, end, this.buffer, this.position);
  }

  /** Length, then the bytes. */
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

  /** Opens an embedded message, which {@link finish} closes with the number this returns. */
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
