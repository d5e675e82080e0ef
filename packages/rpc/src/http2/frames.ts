/**
 * The frames of HTTP/2 (RFC 9113): constants, a reader that splits a socket's bytes into frames, and functions that
 * write control frames (those without headers or data).
 *
 *    0       1       2       3       4       5       6       7       8       9
 *   ├───────────────────────┼───────┼───────┼───────────────────────────────┤
 *   │ payload length (24)   │ type  │ flags │ R │ stream identifier (31)     │ payload ...
 *   └───────────────────────┴───────┴───────┴───────────────────────────────┘
 */
import { assert, NO_BYTES } from "@quorate/platform";
import type { Output } from "./output-buffer.ts";

export const FrameType = {
  Data: 0,
  Headers: 1,
  Priority: 2,
  RstStream: 3,
  Settings: 4,
  PushPromise: 5,
  Ping: 6,
  GoAway: 7,
  WindowUpdate: 8,
  Continuation: 9,
} as const;

export const FrameFlag = { EndStream: 0x1, Ack: 0x1, EndHeaders: 0x4, Padded: 0x8, Priority: 0x20 } as const;

/** The HTTP/2 error codes of RST_STREAM and GOAWAY frames (RFC 9113, section 7). */
export const ErrorCode = {
  NoError: 0x0,
  ProtocolError: 0x1,
  InternalError: 0x2,
  FlowControlError: 0x3,
  SettingsTimeout: 0x4,
  StreamClosed: 0x5,
  FrameSizeError: 0x6,
  RefusedStream: 0x7,
  Cancel: 0x8,
  CompressionError: 0x9,
  ConnectError: 0xa,
  EnhanceYourCalm: 0xb,
  InadequateSecurity: 0xc,
  Http11Required: 0xd,
} as const;
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode];

export const SettingId = {
  HeaderTableSize: 1,
  EnablePush: 2,
  MaxConcurrentStreams: 3,
  InitialWindowSize: 4,
  MaxFrameSize: 5,
  MaxHeaderListSize: 6,
} as const;

export const FRAME_HEADER_BYTES = 9;
/**
 * The default of SETTINGS_MAX_FRAME_SIZE. This package never announces a different value, and never sends larger
 * frames.
 */
export const FRAME_BYTES_MAX = 16_384;
/** The size of every flow-control window until a SETTINGS or WINDOW_UPDATE frame changes it. */
export const DEFAULT_WINDOW_BYTES = 65_535;
export const STREAM_ID_MAX = 0x7fff_ffff;

/** The first bytes that a client sends on a connection (RFC 9113, section 3.4). */
export const clientPreface: Buffer = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");

/** Writes a frame header at `at`, which must have enough space. Returns the offset after it. */
export function writeFrameHeader(
  into: Buffer,
  at: number,
  length: number,
  type: number,
  flags: number,
  streamId: number,
): number {
  into[at] = length >>> 16;
  into[at + 1] = length >>> 8;
  into[at + 2] = length;
  into[at + 3] = type;
  into[at + 4] = flags;
  into[at + 5] = streamId >>> 24;
  into[at + 6] = streamId >>> 16;
  into[at + 7] = streamId >>> 8;
  into[at + 8] = streamId;
  return at + FRAME_HEADER_BYTES;
}

export function writeUint32(into: Buffer, at: number, value: number): number {
  into[at] = value >>> 24;
  into[at + 1] = value >>> 16;
  into[at + 2] = value >>> 8;
  into[at + 3] = value;
  return at + 4;
}

/** Reads the 32-bit integer at `at`, without the reserved top bit. */
export function readUint31(from: Uint8Array, at: number): number {
  return ((from[at]! & 0x7f) << 24) | (from[at + 1]! << 16) | (from[at + 2]! << 8) | from[at + 3]!;
}

export function readUint32(from: Uint8Array, at: number): number {
  return ((from[at]! << 24) | (from[at + 1]! << 16) | (from[at + 2]! << 8) | from[at + 3]!) >>> 0;
}

export interface FrameSink {
  /**
   * Receives one complete frame; the payload is valid only during the call. Returning false stops the reader
   * permanently.
   */
  frame(type: number, flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean;
  /** Called when a frame header is invalid. The reader has stopped. */
  frameRejected(code: ErrorCode, reason: string): void;
  /**
   * Called periodically while the frames of a received chunk are being read. If it returns false, the rest of the chunk
   * is read later.
   */
  mayReadOn(): boolean;
}

/**
 * Splits the bytes from a socket into HTTP/2 frames, and passes them to a callback object, the sink. Servers and
 * clients both use it. A frame contained in one chunk is delivered without copying, as (chunk, start, end). Only a
 * frame that spans chunks is copied into a buffer. A frame with an invalid nine-byte header is rejected before its
 * payload arrives.
 *
 * Invariants: frames reach the sink in order, each exactly once. Nothing more is read once the sink or a check has
 * stopped the reader. A chunk that arrives reentrantly, because the sink writes to a synchronous pipe, is queued.
 *
 * This is the server's hottest loop: see bench/echo.ts.
 */
export class FrameReader {
  readonly #sink: FrameSink;
  /** The bytes received so far of a frame that spans several chunks, in [0, #tornBytes). */
  #torn: Buffer = NO_BYTES;
  #tornBytes = 0;
  #stopped = false;
  #isReading = false;
  #waiting: Buffer[] | null = null;

  constructor(sink: FrameSink) {
    this.#sink = sink;
  }

  /** The number of buffered bytes of an incomplete frame. */
  get heldBytes(): number {
    return this.#tornBytes;
  }

  /**
   * Reads frames from `chunk[start, end)` until the `mayReadOn` callback returns false. The chunk is not retained.
   * Returns the offset where reading stopped. The caller must pass the remaining bytes again before any newer bytes.
   */
  read(chunk: Buffer, start: number, end: number): number {
    if (this.#isReading) {
      if (this.#waiting === null) this.#waiting = [];
      this.#waiting.push(Buffer.from(chunk.subarray(start, end)));
      return end;
    }
    this.#isReading = true;
    try {
      const stoppedAt = this.#cut(chunk, start, end, start + BYTES_PER_CLOCK_CHECK);
      if (stoppedAt < end) return stoppedAt;
      while (this.#waiting !== null) {
        const waiting = this.#waiting;
        this.#waiting = null;
        for (let i = 0; i < waiting.length; i++) {
          this.#cut(waiting[i]!, 0, waiting[i]!.length, Number.POSITIVE_INFINITY);
        }
      }
      return end;
    } finally {
      this.#isReading = false;
    }
  }

  stop(): void {
    this.#stopped = true;
    this.#torn = NO_BYTES;
    this.#tornBytes = 0;
    this.#waiting = null;
  }

  /**
   * Reads the frames of a chunk. From offset `lookAt` onward, periodically calls `mayReadOn` and stops if it returns
   * false. Returns the offset at which reading stopped, or `end`.
   */
  #cut(chunk: Buffer, start: number, end: number, lookAt: number): number {
    if (this.#stopped) return end;
    let at = start;
    let nextLookAt = lookAt;
    if (this.#tornBytes > 0) {
      at = this.#completeTorn(chunk, at, end);
      if (at < 0) return end;
    }
    while (end - at >= FRAME_HEADER_BYTES) {
      const length = (chunk[at]! << 16) | (chunk[at + 1]! << 8) | chunk[at + 2]!;
      const type = chunk[at + 3]!;
      const flags = chunk[at + 4]!;
      const streamId =
        ((chunk[at + 5]! & 0x7f) << 24) | (chunk[at + 6]! << 16) | (chunk[at + 7]! << 8) | chunk[at + 8]!;
      if (length > FRAME_BYTES_MAX || type > FrameType.Headers || streamId === 0) {
        if (!this.#headerAllowed(type, flags, streamId, length)) return end;
      }
      const next = at + FRAME_HEADER_BYTES + length;
      if (next > end) break;
      if (!this.#sink.frame(type, flags, streamId, chunk, at + FRAME_HEADER_BYTES, next) || this.#stopped) {
        this.stop();
        return end;
      }
      at = next;
      if (at >= nextLookAt && at < end) {
        nextLookAt = at + BYTES_PER_CLOCK_CHECK;
        // Stop early only if no other chunks are queued. Chunks are queued when they arrive reentrantly during this
        // read, and this chunk must be finished before them.
        if (this.#waiting === null && !this.#sink.mayReadOn()) return at;
      }
    }
    if (at < end) this.#keep(chunk, at, end);
    return end;
  }

  /**
   * Completes the buffered partial frame from the chunk. Returns the offset of the next frame, or -1 if there is none
   * to read.
   */
  #completeTorn(chunk: Buffer, start: number, end: number): number {
    let at = start;
    if (this.#tornBytes < FRAME_HEADER_BYTES) {
      const take = Math.min(FRAME_HEADER_BYTES - this.#tornBytes, end - at);
      chunk.copy(this.#torn, this.#tornBytes, at, at + take);
      this.#tornBytes += take;
      at += take;
      if (this.#tornBytes < FRAME_HEADER_BYTES) return -1;
      const torn = this.#torn;
      const length = (torn[0]! << 16) | (torn[1]! << 8) | torn[2]!;
      const streamId = ((torn[5]! & 0x7f) << 24) | (torn[6]! << 16) | (torn[7]! << 8) | torn[8]!;
      if (!this.#headerAllowed(torn[3]!, torn[4]!, streamId, length)) return -1;
      this.#reserve(FRAME_HEADER_BYTES + length);
    }
    const torn = this.#torn;
    const whole = FRAME_HEADER_BYTES + ((torn[0]! << 16) | (torn[1]! << 8) | torn[2]!);
    const take = Math.min(whole - this.#tornBytes, end - at);
    chunk.copy(torn, this.#tornBytes, at, at + take);
    this.#tornBytes += take;
    at += take;
    if (this.#tornBytes < whole) return -1;
    const streamId = ((torn[5]! & 0x7f) << 24) | (torn[6]! << 16) | (torn[7]! << 8) | torn[8]!;
    this.#tornBytes = 0;
    if (!this.#sink.frame(torn[3]!, torn[4]!, streamId, torn, FRAME_HEADER_BYTES, whole) || this.#stopped) {
      this.stop();
      return -1;
    }
    // An idle connection should not hold a buffer for a whole frame.
    if (torn.length > KEPT_TORN_BYTES) this.#torn = NO_BYTES;
    return at;
  }

  #keep(chunk: Buffer, start: number, end: number): void {
    assert(this.#tornBytes === 0, "a partial frame is delivered before the next is buffered");
    const held = end - start;
    let needed: number = FRAME_HEADER_BYTES;
    if (held >= FRAME_HEADER_BYTES) {
      needed += (chunk[start]! << 16) | (chunk[start + 1]! << 8) | chunk[start + 2]!;
    }
    this.#reserve(needed);
    chunk.copy(this.#torn, 0, start, end);
    this.#tornBytes = held;
  }

  #reserve(bytes: number): void {
    if (this.#torn.length >= bytes) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(bytes, 256));
    this.#torn.copy(grown, 0, 0, this.#tornBytes);
    this.#torn = grown;
  }

  /** Validates a frame's size and stream ID from its header alone (RFC 9113, sections 4.2 and 6). */
  #headerAllowed(type: number, flags: number, streamId: number, length: number): boolean {
    let code: ErrorCode = ErrorCode.FrameSizeError;
    let reason = "";
    if (length > FRAME_BYTES_MAX) reason = "frame larger than SETTINGS_MAX_FRAME_SIZE";
    else {
      switch (type) {
        case FrameType.Data:
        case FrameType.Headers:
        case FrameType.Continuation:
        case FrameType.Priority:
        case FrameType.RstStream:
          if (streamId === 0) {
            code = ErrorCode.ProtocolError;
            reason = "stream frame on stream 0";
          } else if (type === FrameType.RstStream && length !== 4) reason = "RST_STREAM not 4 bytes";
          else if (type === FrameType.Priority && length !== 5) reason = "PRIORITY not 5 bytes";
          break;
        case FrameType.Settings:
        case FrameType.Ping:
        case FrameType.GoAway:
          if (streamId !== 0) {
            code = ErrorCode.ProtocolError;
            reason = "connection frame on a stream";
          } else if (type === FrameType.Ping && length !== 8) reason = "PING not 8 bytes";
          else if (type === FrameType.GoAway && length < 8) reason = "GOAWAY shorter than 8 bytes";
          else if (type === FrameType.Settings && (flags & FrameFlag.Ack) !== 0 && length !== 0) {
            reason = "SETTINGS acknowledgement with a payload";
          } else if (type === FrameType.Settings && length % 6 !== 0) reason = "SETTINGS not a multiple of 6 bytes";
          break;
        case FrameType.WindowUpdate:
          if (length !== 4) reason = "WINDOW_UPDATE not 4 bytes";
          break;
        case FrameType.PushPromise:
          code = ErrorCode.ProtocolError;
          reason = "PUSH_PROMISE though push is off";
          break;
      }
    }
    if (reason === "") return true;
    this.stop();
    this.#sink.frameRejected(code, reason);
    return false;
  }
}

/**
 * The number of bytes read between checks of the clock. At this interval the checks are cheap: processing this many
 * bytes of frames can take a thousand times as long as one check.
 */
const BYTES_PER_CLOCK_CHECK = 4096;
/** A partial-frame buffer larger than this is released once the frame is complete. */
const KEPT_TORN_BYTES = 4096;

// The following functions write to a connection's output buffer. The caller must schedule the flush.

export function putReset(output: Output, streamId: number, code: ErrorCode): void {
  output.reserve(FRAME_HEADER_BYTES + 4);
  const at = writeFrameHeader(output.slab, output.used, 4, FrameType.RstStream, 0, streamId);
  output.used = writeUint32(output.slab, at, code);
}

export function putSettings(output: Output, entries: readonly (readonly [id: number, value: number])[]): void {
  output.reserve(FRAME_HEADER_BYTES + entries.length * 6);
  let at = writeFrameHeader(output.slab, output.used, entries.length * 6, FrameType.Settings, 0, 0);
  for (const [id, value] of entries) {
    output.slab[at] = id >>> 8;
    output.slab[at + 1] = id;
    at = writeUint32(output.slab, at + 2, value);
  }
  output.used = at;
}

export function putSettingsAck(output: Output): void {
  output.reserve(FRAME_HEADER_BYTES);
  output.used = writeFrameHeader(output.slab, output.used, 0, FrameType.Settings, FrameFlag.Ack, 0);
}

/** Writes a PING or its acknowledgement, with the eight payload bytes at `start`. */
export function putPing(output: Output, flags: number, payload: Buffer, start: number): void {
  output.reserve(FRAME_HEADER_BYTES + 8);
  output.used = writeFrameHeader(output.slab, output.used, 8, FrameType.Ping, flags, 0);
  output.append(payload, start, start + 8);
}

/** Writes a WINDOW_UPDATE. `streamId` 0 means the connection's window. */
export function putWindowUpdate(output: Output, streamId: number, increment: number): void {
  output.reserve(FRAME_HEADER_BYTES + 4);
  const at = writeFrameHeader(output.slab, output.used, 4, FrameType.WindowUpdate, 0, streamId);
  output.used = writeUint32(output.slab, at, increment);
}

/** Writes a GOAWAY. `debugText` is Latin-1. */
export function putGoAway(output: Output, lastStreamId: number, code: ErrorCode, debugText: string): void {
  const length = 8 + debugText.length;
  output.reserve(FRAME_HEADER_BYTES + length);
  let at = writeFrameHeader(output.slab, output.used, length, FrameType.GoAway, 0, 0);
  at = writeUint32(output.slab, at, lastStreamId);
  at = writeUint32(output.slab, at, code);
  output.used = at + output.slab.write(debugText, at, debugText.length, "latin1");
}
