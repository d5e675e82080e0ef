/** Encodes and decodes gRPC status messages, and defines the error that client calls fail with. */
import { StatusCode } from "@quorate/protobuf";
import { ErrorCode } from "../http2/frames.ts";

export { StatusCode };

/** The error of a call that completed with a status other than OK. */
export class RpcError extends Error {
  readonly kind = "RpcError";
  readonly code: number;
  /** The trailers (or the headers of a trailers-only response) by lower-case name; see {@link Metadata}. */
  readonly trailers: ReadonlyMap<string, string>;
  /** True if the server definitely did not process the call, so a retry is safe even if the call is not idempotent. */
  isUnseen = false;
  constructor(code: number, message: string, trailers: ReadonlyMap<string, string> = NO_TRAILERS) {
    super(message);
    this.name = "RpcError";
    this.code = code;
    this.trailers = trailers;
  }
}

/** Marks `error` as belonging to a call that never reached the server. */
export function unseen(error: RpcError): RpcError {
  error.isUnseen = true;
  return error;
}

const NO_TRAILERS: ReadonlyMap<string, string> = new Map();

/**
 * Encodes a status message for the grpc-message header. The text is converted to UTF-8, and then "%" and every byte
 * that is not printable ASCII are written as %XX. Unpaired surrogates become U+FFFD, as in grpc-go.
 */
export function encodeStatusMessage(message: string): string {
  if (!/[^ -$&-~]/.test(message)) return message;
  const bytes = Buffer.from(message, "utf8");
  let encoded = "";
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]!;
    if (byte >= 0x20 && byte <= 0x7e && byte !== 0x25) encoded += String.fromCharCode(byte);
    else encoded += `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}

/** Decodes a grpc-message. Invalid escapes are kept as they are. `wire` has one character per byte. */
export function decodeStatusMessage(wire: string): string {
  const bytes = Buffer.allocUnsafe(wire.length);
  let length = 0;
  for (let i = 0; i < wire.length; i++) {
    const c = wire.charCodeAt(i);
    if (c === 0x25 && i + 2 < wire.length) {
      const high = hexDigit(wire.charCodeAt(i + 1));
      const low = hexDigit(wire.charCodeAt(i + 2));
      if (high >= 0 && low >= 0) {
        bytes[length++] = (high << 4) | low;
        i += 2;
        continue;
      }
    }
    bytes[length++] = c;
  }
  return bytes.toString("utf8", 0, length);
}

function hexDigit(c: number): number {
  if (c >= 0x30 && c <= 0x39) return c - 0x30;
  const lower = c | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x61 + 10 : -1;
}

/** Maps an RST_STREAM error code to a gRPC status, following the gRPC specification. */
export function statusOfReset(code: number): StatusCode {
  switch (code) {
    case ErrorCode.RefusedStream:
      return StatusCode.Unavailable;
    case ErrorCode.Cancel:
      return StatusCode.Canceled;
    case ErrorCode.EnhanceYourCalm:
    case ErrorCode.FlowControlError:
      return StatusCode.ResourceExhausted;
    case ErrorCode.InadequateSecurity:
      return StatusCode.PermissionDenied;
    default:
      return StatusCode.Internal;
  }
}

/** Maps the HTTP status of a non-gRPC response to a gRPC status. */
export function statusOfHttp(httpStatus: string): StatusCode {
  switch (httpStatus) {
    case "400":
      return StatusCode.Internal;
    case "401":
      return StatusCode.Unauthenticated;
    case "403":
      return StatusCode.PermissionDenied;
    case "404":
      return StatusCode.Unimplemented;
    case "429":
    case "502":
    case "503":
    case "504":
      return StatusCode.Unavailable;
    default:
      return StatusCode.Unknown;
  }
}
