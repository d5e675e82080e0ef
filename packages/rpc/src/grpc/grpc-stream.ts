/**
 * An HTTP/2 stream that carries gRPC messages, on a server or a client. Splits received DATA into messages and frames
 * outgoing messages as DATA.
 *
 *    │ compressed? (1) │ length (4) │ message ... │ compressed? │ length │ message ...
 *
 * A message contained in one DATA frame is delivered without copying. Only a message that spans frames is reassembled
 * in a buffer. The buffer grows with the bytes received, not by the length prefix; otherwise a peer could make the
 * server allocate memory by announcing messages that it never sends.
 */

import type { gunzipSync } from "node:zlib";
import { copyBytes } from "@quorate/platform";
import { asBuffer } from "@quorate/platform/bytes";
import type { Connection } from "../http2/connection.ts";
import { LARGE_MESSAGE_BYTES } from "../http2/connection-set.ts";
import { FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameType, writeFrameHeader, writeUint32 } from "../http2/frames.ts";
import { type BodySource, SHARED_PIECE_BYTES } from "../http2/output-buffer.ts";
import { Stream } from "../http2/streams.ts";
import { quoted } from "./headers.ts";
import { StatusCode } from "./status.ts";

export const MESSAGE_PREFIX_BYTES = 5;
export const TOO_MANY_INCOMPLETE = "grpc: too many incomplete messages are buffered";

/** A partially received message. */
interface PartialMessage {
  /** The bytes of the length prefix and message received so far, in [0, filled). */
  bytes: Buffer;
  filled: number;
  /** The total length of prefix and message; 0 while the prefix is incomplete. */
  whole: number;
}

export abstract class GrpcStream extends Stream {
  readonly connection: Connection;
  /** The peer's grpc-encoding. "" and "identity" mean no compression. */
  protected peerEncoding = "";
  #partial: PartialMessage | null = null;

  constructor(connection: Connection, id: number, sendWindow: number, nowMs: number) {
    super(id, sendWindow, connection.limits.streamWindowBytes, nowMs);
    this.connection = connection;
  }

  /**
   * Handles a received message. The buffer is valid only until this method returns, unless `isOwned` says that it was
   * allocated for this message alone. `isLast` is true if the peer half-closed the stream together with this message.
   */
  protected abstract message(buffer: Buffer, start: number, end: number, isLast: boolean, isOwned: boolean): void;
  /** Handles an unacceptable message from the peer. Must fail the call. */
  protected abstract messageRejected(code: StatusCode, text: string): void;

  /** True if a message has been partially received. */
  protected get hasPartialMessage(): boolean {
    return this.#partial !== null;
  }
  protected dropPartial(): void {
    if (this.#partial === null) return;
    this.connection.torn.change(-this.#partial.bytes.length);
    this.#partial = null;
    this.missingBytes = 0;
  }

  override gone(): void {
    this.dropPartial();
  }

  override shed(): void {
    if (this.#partial !== null) this.#reject(StatusCode.Unavailable, TOO_MANY_INCOMPLETE);
  }

  receive(buffer: Buffer, start: number, end: number): void {
    let at = start;
    if (this.#partial !== null) {
      at = this.#appendToPartial(this.#partial, buffer, at, end);
    }
    while (at < end && !this.isGone) {
      const left = end - at;
      if (left < MESSAGE_PREFIX_BYTES) {
        this.#keep(buffer, at, end, 0);
        return;
      }
      const length = this.#prefix(buffer, at);
      if (length < 0) return;
      const next = at + MESSAGE_PREFIX_BYTES + length;
      if (next > end) {
        this.#keep(buffer, at, end, MESSAGE_PREFIX_BYTES + length);
        return;
      }
      this.#deliver(buffer, at, next, next === end, false);
      at = next;
    }
  }

  /** Returns the length from a message's prefix, or -1 if the message was rejected. */
  #prefix(buffer: Buffer, at: number): number {
    const flag = buffer[at]!;
    const length = buffer[at + 1]! * 0x100_0000 + ((buffer[at + 2]! << 16) | (buffer[at + 3]! << 8) | buffer[at + 4]!);
    if (flag > 1) {
      this.#reject(StatusCode.Internal, `grpc: received unexpected payload format ${flag}`);
      return -1;
    }
    const limit = this.connection.limits.maxMessageBytes;
    if (length > limit) {
      this.#reject(StatusCode.ResourceExhausted, `grpc: received message larger than max (${length} vs. ${limit})`);
      return -1;
    }
    return length;
  }

  #reject(code: StatusCode, text: string): void {
    this.dropPartial();
    this.messageRejected(code, text);
  }

  #deliver(buffer: Buffer, start: number, end: number, endsFrame: boolean, isOwned: boolean): void {
    const isLast = endsFrame && this.isRemoteClosed;
    if (buffer[start] === 0) {
      this.message(buffer, start + MESSAGE_PREFIX_BYTES, end, isLast, isOwned);
      return;
    }
    if (this.peerEncoding === "" || this.peerEncoding === "identity") {
      this.#reject(StatusCode.Internal, "grpc: compressed flag set with identity or empty encoding");
      return;
    }
    if (this.peerEncoding !== "gzip") {
      const encoding = quoted(this.peerEncoding);
      this.#reject(StatusCode.Unimplemented, `grpc: Decompressor is not installed for grpc-encoding ${encoding}`);
      return;
    }
    const limit = this.connection.limits.maxMessageBytes;
    let inflated: Buffer;
    try {
      inflated = gunzip(buffer.subarray(start + MESSAGE_PREFIX_BYTES, end), Math.max(1, limit));
    } catch (error) {
      if (error instanceof RangeError) {
        this.#reject(
          StatusCode.ResourceExhausted,
          `grpc: received message after decompression larger than max ${limit}`,
        );
      } else this.#reject(StatusCode.Internal, "grpc: failed to decompress the received message");
      return;
    }
    this.message(inflated, 0, inflated.length, isLast, false);
  }

  /** Starts buffering a partial message with `buffer[start, end)`. */
  #keep(buffer: Buffer, start: number, end: number, whole: number): void {
    const filled = end - start;
    const size = partialBufferBytes(filled, Math.max(whole, MESSAGE_PREFIX_BYTES));
    const bytes = this.#allocate(size, 0, whole);
    if (bytes === null) return;
    buffer.copy(bytes, 0, start, end);
    this.#partial = { bytes, filled, whole };
    this.missingBytes = Math.max(whole - filled, 0);
  }

  /**
   * Allocates a buffer of `bytes` for a partially received message of `wholeBytes`, to replace a buffer of `oldBytes`.
   * Returns null if {@link reserve} fails.
   */
  #allocate(bytes: number, oldBytes: number, wholeBytes: number): Buffer | null {
    return this.reserve(bytes - oldBytes, wholeBytes) ? Buffer.allocUnsafeSlow(bytes) : null;
  }

  /**
   * Counts `bytes` more of a message of `wholeBytes` against the memory limit for incomplete messages. If that limit is
   * reached, fails the call and returns false.
   */
  protected reserve(bytes: number, wholeBytes: number): boolean {
    const { torn, limits } = this.connection;
    const isLarge = wholeBytes > limits.streamWindowBytes;
    if (!(isLarge ? torn.ensureCapacityForLarge(bytes, wholeBytes) : torn.ensureCapacity(bytes))) {
      this.#reject(StatusCode.Unavailable, TOO_MANY_INCOMPLETE);
      return false;
    }
    torn.change(bytes);
    return true;
  }

  /** Appends received bytes to the partial message. Returns the offset of the next message. */
  #appendToPartial(partial: PartialMessage, buffer: Buffer, start: number, end: number): number {
    let at = start;
    if (partial.whole === 0) {
      const take = Math.min(MESSAGE_PREFIX_BYTES - partial.filled, end - at);
      buffer.copy(partial.bytes, partial.filled, at, at + take);
      partial.filled += take;
      at += take;
      if (partial.filled < MESSAGE_PREFIX_BYTES) return at;
      const length = this.#prefix(partial.bytes, 0);
      if (length < 0) return end;
      partial.whole = MESSAGE_PREFIX_BYTES + length;
    }
    const take = Math.min(partial.whole - partial.filled, end - at);
    const filled = partial.filled + take;
    if (filled > partial.bytes.length) {
      const size = partialBufferBytes(filled, partial.whole);
      const grown = this.#allocate(size, partial.bytes.length, partial.whole);
      if (grown === null) return end;
      partial.bytes.copy(grown, 0, 0, partial.filled);
      partial.bytes = grown;
    }
    buffer.copy(partial.bytes, partial.filled, at, at + take);
    partial.filled = filled;
    at += take;
    this.missingBytes = partial.whole - filled;
    if (this.missingBytes > 0) return at;
    this.dropPartial();
    this.#deliver(partial.bytes, 0, partial.whole, at === end, true);
    return at;
  }

  /** True if a DATA frame of `bytes` can be written directly to the output buffer, without queuing. */
  protected canSendNow(bytes: number): boolean {
    return (
      this.sending === null && bytes <= FRAME_BYTES_MAX && bytes <= this.sendWindow && this.connection.canSendNow(bytes)
    );
  }

  /** Sends one message made of two parts, which are copied. */
  protected writeMessage(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: Uint8Array,
    tailStart: number,
    tailEnd: number,
    flags: number,
  ): void {
    const length = headEnd - headStart + tailEnd - tailStart;
    const framed = MESSAGE_PREFIX_BYTES + length;
    const connection = this.connection;
    if (this.canSendNow(framed)) {
      const output = connection.output;
      output.reserve(FRAME_HEADER_BYTES + framed);
      const slab = output.slab;
      let at = writeFrameHeader(slab, output.used, framed, FrameType.Data, flags, this.id);
      slab[at] = 0;
      at = writeUint32(slab, at + 1, length);
      copyBytes(head, headStart, headEnd, slab, at);
      at += headEnd - headStart;
      if (tailEnd > tailStart) copyBytes(tail, tailStart, tailEnd, slab, at);
      output.used = at + tailEnd - tailStart;
      this.#sent(framed);
      return;
    }
    const isBulk = length >= LARGE_MESSAGE_BYTES && flags === 0 && tailEnd === tailStart;
    if (isBulk && this.#writeFrames(head, headStart, headEnd)) return;
    const queue = connection.scheduler.queueOf(this);
    queue.append(writePrefix(length), 0, MESSAGE_PREFIX_BYTES);
    queue.append(head, headStart, headEnd);
    if (tailEnd > tailStart) queue.append(tail, tailStart, tailEnd);
    this.#queued(framed);
  }

  /**
   * Writes a large message directly to the output buffer, which saves the queue's copy. Returns false if the
   * message has to be queued. Hot path: see bench/control-plane.ts, RangeStream.
   */
  #writeFrames(bytes: Uint8Array, start: number, end: number): boolean {
    const { connection } = this;
    const { output } = connection;
    const framed = MESSAGE_PREFIX_BYTES + end - start;
    const fits = framed <= this.sendWindow && output.bytes + framed <= connection.limits.turnBytes;
    if (this.sending !== null || !fits || !connection.canSendNow(framed)) return false;
    output.expect(framed);
    for (let at = start - MESSAGE_PREFIX_BYTES; at < end; at += FRAME_BYTES_MAX) {
      const length = Math.min(end - at, FRAME_BYTES_MAX);
      output.reserve(FRAME_HEADER_BYTES + length);
      output.used = writeFrameHeader(output.slab, output.used, length, FrameType.Data, 0, this.id);
      if (at < start) output.append(writePrefix(end - start), 0, MESSAGE_PREFIX_BYTES);
      output.append(bytes, Math.max(at, start), at + length);
      this.#sent(length);
    }
    return true;
  }

  /** Sends one message that consists of two byte ranges, `head` followed by `tail`. A large `tail` is not copied. */
  protected writeShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): void {
    const headLength = headEnd - headStart;
    const length = headLength + tail.length;
    const framed = MESSAGE_PREFIX_BYTES + length;
    if (tail.length < SHARED_PIECE_BYTES) {
      this.writeMessage(head, headStart, headEnd, tail, 0, tail.length, 0);
      return;
    }
    const shared = asBuffer(tail);
    const connection = this.connection;
    if (this.canSendNow(framed)) {
      const output = connection.output;
      output.reserve(FRAME_HEADER_BYTES + MESSAGE_PREFIX_BYTES + headLength);
      let at = writeFrameHeader(output.slab, output.used, framed, FrameType.Data, 0, this.id);
      output.slab[at] = 0;
      at = writeUint32(output.slab, at + 1, length);
      copyBytes(head, headStart, headEnd, output.slab, at);
      output.used = at + headLength;
      output.appendShared(shared);
      this.#sent(framed);
      return;
    }
    const queue = connection.scheduler.queueOf(this);
    queue.append(writePrefix(length), 0, MESSAGE_PREFIX_BYTES);
    queue.append(head, headStart, headEnd);
    queue.appendShared(shared);
    this.#queued(framed, shared.length);
  }

  /**
   * Sends one message that consists of `head` followed by several more buffers, which total `tailBytes`. Those further
   * buffers are not copied.
   */
  protected writePieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): void {
    const length = headEnd - headStart + tailBytes;
    const queue = this.connection.scheduler.queueOf(this);
    queue.append(writePrefix(length), 0, MESSAGE_PREFIX_BYTES);
    queue.append(head, headStart, headEnd);
    for (let i = 0; i < tail.length; i++) queue.appendShared(asBuffer(tail[i]!));
    this.#queued(MESSAGE_PREFIX_BYTES + length, tailBytes);
  }

  /** Sends one message of `totalBytes`, which `source` produces while it is being sent. */
  protected writeFrom(totalBytes: number, source: BodySource): void {
    const connection = this.connection;
    const queue = connection.scheduler.queueOf(this);
    queue.append(writePrefix(totalBytes), 0, MESSAGE_PREFIX_BYTES);
    connection.scheduler.sourced(this, source, totalBytes);
    this.#queued(MESSAGE_PREFIX_BYTES);
  }

  /**
   * Resumes sending a message that is produced incrementally. Call this when a `BodySource` that had returned null has
   * data again.
   */
  protected sourceReady(): void {
    if (this.sending === null || !this.sending.isSourceWaiting) return;
    this.sending.isSourceWaiting = false;
    this.connection.scheduler.wake(this);
    this.connection.touched();
  }

  #sent(framed: number): void {
    this.sendWindow -= framed;
    const scheduler = this.connection.scheduler;
    scheduler.window -= framed;
    scheduler.framesSent++;
    this.connection.touched();
  }

  #queued(framed: number, sharedBytes = 0): void {
    const connection = this.connection;
    connection.scheduler.queued(this, framed, sharedBytes);
    connection.touched();
  }
}

/** Returns a message's length prefix, in a buffer that is valid until the next call. */
function writePrefix(length: number): Buffer {
  prefix[0] = 0;
  writeUint32(prefix, 1, length);
  return prefix;
}

const prefix: Buffer = Buffer.alloc(MESSAGE_PREFIX_BYTES);
const FIRST_PARTIAL_BYTES = 1024;

/**
 * Returns the size of the buffer for a message of which `filledBytes` have arrived: at most twice that, or
 * {@link FIRST_PARTIAL_BYTES}. The sizes are the message's half, its quarter and so on, so all its buffers together
 * take about twice its size. Doubling from a fixed size would take up to three times.
 */
export function partialBufferBytes(filledBytes: number, wholeBytes: number): number {
  const sizeBytesMax = Math.max(2 * filledBytes, FIRST_PARTIAL_BYTES);

  let sizeBytes = wholeBytes;
  while (sizeBytes > sizeBytesMax) sizeBytes = Math.ceil(sizeBytes / 2);
  return sizeBytes;
}

const LOADED: { gunzip: typeof gunzipSync | null } = { gunzip: null };

/**
 * Decompresses gzip. `node:zlib` is loaded lazily, because most programs never receive a compressed message.
 *
 * Throws RangeError if the result exceeds `maxBytes`, and another error for invalid gzip data.
 */
function gunzip(bytes: Uint8Array, maxBytes: number): Buffer {
  // biome-ignore lint/style/noRestrictedGlobals: Decompressing is a computation; only its loading is put off.
  LOADED.gunzip ??= process.getBuiltinModule("node:zlib").gunzipSync;
  return LOADED.gunzip(bytes, { maxOutputLength: maxBytes });
}
