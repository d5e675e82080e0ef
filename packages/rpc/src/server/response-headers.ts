/**
 * The header blocks that a server sends. They do not use the HPACK dynamic table, so the same bytes work on every
 * connection. The blocks of successful calls are constant frames in which only the stream ID changes. The blocks of
 * errors are cached by their text.
 */
import { encodeStatusMessage, StatusCode } from "../grpc/status.ts";
import { literalBlock } from "../hpack/encoder.ts";
import type { HttpHandler } from "../http/exchange.ts";
import { FRAME_HEADER_BYTES, FrameFlag, FrameType, writeFrameHeader } from "../http2/frames.ts";

const CONTENT_TYPE = ["content-type", "application/grpc"] as const;

/** The encoded response headers, which are sent before a call's first message. */
export const responseHeaders: Buffer = literalBlock([[":status", "200"], CONTENT_TYPE]);
/** The trailers of a successful call. */
export const okTrailers: Buffer = literalBlock([["grpc-status", "0"]]);

/** Returns {@link responseHeaders} with one additional header. */
export function responseHeadersWith(name: string, value: string): Buffer {
  return literalBlock([[":status", "200"], CONTENT_TYPE, [name, value]]);
}

/** The response headers and the OK trailers as complete HEADERS frames. {@link putFrame} fills in the stream ID. */
export const responseHeadersFrame: Buffer = frameOf(responseHeaders, FrameFlag.EndHeaders);
export const okTrailersFrame: Buffer = frameOf(okTrailers, FrameFlag.EndHeaders | FrameFlag.EndStream);

function frameOf(block: Buffer, flags: number): Buffer {
  const frame = Buffer.alloc(FRAME_HEADER_BYTES + block.length);
  block.copy(frame, writeFrameHeader(frame, 0, block.length, FrameType.Headers, flags, 0));
  return frame;
}

/** Copies a prebuilt frame into `into` at `at` and fills in the stream ID. Returns the offset after the frame. */
export function putFrame(frame: Buffer, streamId: number, into: Buffer, at: number): number {
  const length = frame.length;
  for (let i = 0; i < length; i++) into[at + i] = frame[i]!;
  into[at + 5] = streamId >>> 24;
  into[at + 6] = streamId >>> 16;
  into[at + 7] = streamId >>> 8;
  into[at + 8] = streamId;
  return at + length;
}

/** The trailers of a call that fails after its headers were sent. */
export function failureTrailers(code: number, message: string): Buffer {
  return remembered(code, message, `t${code} ${message}`, []);
}

/** Headers and trailers in one block, for a call that fails before anything was sent. */
export function failureOnly(code: number, message: string, httpStatus = "200"): Buffer {
  return remembered(code, message, `${httpStatus} ${code} ${message}`, [[":status", httpStatus], CONTENT_TYPE]);
}

/**
 * Returns the UNIMPLEMENTED response to a call with an unknown message encoding. The response lists the supported
 * encodings.
 */
export function unknownEncoding(message: string): Buffer {
  return remembered(12, message, `encoding ${message}`, [
    [":status", "200"],
    CONTENT_TYPE,
    ["grpc-accept-encoding", "identity,gzip"],
  ]);
}

/** Returns the gRPC response to an oversized header list: RESOURCE_EXHAUSTED, as for an oversized message. */
export function headersTooLarge(listBytes: number, limitBytes: number): Buffer {
  return failureOnly(StatusCode.ResourceExhausted, `grpc: ${tooLargeText(listBytes, limitBytes)}`);
}

/** Returns a handler that responds to a non-gRPC request's oversized header list with status 431. */
export function plainHeadersTooLarge(listBytes: number, limitBytes: number): HttpHandler {
  const body = `${tooLargeText(listBytes, limitBytes)}\n`;
  return (exchange) => exchange.respond(431, { "content-type": "text/plain; charset=utf-8" }, body);
}

function tooLargeText(listBytes: number, limitBytes: number): string {
  return `received header list larger than max (${listBytes} vs. ${limitBytes})`;
}

/**
 * Caches encoded error blocks by their text, since errors repeat. The cache is process-wide, because a text encodes to
 * the same block on every connection.
 */
const kept = new Map<string, Buffer>();
const KEPT_MAX = 256;

function remembered(
  code: number,
  message: string,
  key: string,
  before: readonly (readonly [string, string])[],
): Buffer {
  const known = kept.get(key);
  if (known !== undefined) return known;
  const block = literalBlock([
    ...before,
    ["grpc-status", String(code)],
    ["grpc-message", encodeStatusMessage(cutMessage(message))],
  ]);
  if (kept.size >= KEPT_MAX) kept.clear();
  if (message.length <= 256) kept.set(key, block);
  return block;
}

/**
 * Truncates a status message. Many clients reject header lists above 8 KiB, and percent-encoding can triple the length.
 */
function cutMessage(message: string): string {
  return message.length <= 2048 ? message : message.slice(0, 2048);
}
