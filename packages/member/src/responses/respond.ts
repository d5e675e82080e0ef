/**
 * Helpers with which services send a response or fail a call. All services share one writer for small responses and one
 * error table.
 */
import { ERRORS, type ErrorKind, RequestRejection, StatusCode } from "@quorate/api";
import { StorageCorruptError } from "@quorate/mvcc";
import { MalformedMessage, MESSAGE_SIZE_MAX, TooManyValues, Writer } from "@quorate/protobuf";
import type { ServerCall } from "@quorate/rpc";
import { corruptionMessage } from "../state-machine/corruption-tracker.ts";

/**
 * The scratch writer of all services: reset it, encode a response and send it, all synchronously. Sending copies the
 * bytes.
 */
export const responseWriter: Writer = new Writer(64 * 1024);

/** Completes the call with the message in `writer`. */
export function respondWith(call: ServerCall, writer: Writer): void {
  call.respond(writer.buffer, 0, writer.position);
}

/**
 * Sends the message in `writer` on a stream. Returns false on backpressure: the client must read before more is sent.
 */
export function sendWith(call: ServerCall, writer: Writer): boolean {
  return call.send(writer.buffer, 0, writer.position);
}

/** Fails the call with an API error, unless the call has already ended. */
export function failWith(call: ServerCall, kind: ErrorKind, message: string = ERRORS[kind].message): void {
  if (call.isOpen) call.fail(ERRORS[kind].code, message);
}

/** Like {@link failWith}, from outside the call's service, which is notified as if the client had cancelled. */
export function abortWith(call: ServerCall, kind: ErrorKind, message?: string): void {
  if (!call.isOpen) return;
  failWith(call, kind, message);
  call.owner?.cancelled(call, "cancelled");
}

/** Fails a call whose response exceeds the maximum message size, with grpc-go's message. etcd has the same limit. */
export function failTooLarge(call: ServerCall, sizeBytes: number): void {
  const text = `grpc: trying to send message larger than max (${sizeBytes} vs. ${MESSAGE_SIZE_MAX})`;
  call.fail(StatusCode.ResourceExhausted, text);
}

/** Fails a call whose response needs corrupt records. */
export function failCorrupt(call: ServerCall, error: StorageCorruptError): void {
  if (!call.isOpen) return;
  const done = call.isCarriedOut ? "the request was carried out, but its answer cannot be read: " : "";
  call.fail(StatusCode.DataLoss, `etcdserver: ${done}${corruptionMessage(error)}`);
}

/**
 * Fails a call with the status for an exception thrown while its request was decoded, validated or served. Rethrows any
 * exception other than a malformed message, corruption or an API error, because that indicates a bug.
 */
export function failThrown(call: ServerCall, error: unknown): void {
  failWithThrown(call, error, "grpc: error unmarshalling request");
}

/** Like {@link failThrown} for stream messages, where grpc-go uses a different text for malformed messages. */
export function failStreamThrown(call: ServerCall, error: unknown): void {
  failWithThrown(call, error, "grpc: failed to unmarshal the received message");
}

function failWithThrown(call: ServerCall, error: unknown, malformed: string): void {
  if (error instanceof MalformedMessage) {
    call.fail(StatusCode.Internal, `${malformed}: ${error.message}`);
    return;
  }
  if (error instanceof TooManyValues) return failWith(call, "RequestTooLarge");
  if (error instanceof StorageCorruptError) return failCorrupt(call, error);
  if (!(error instanceof RequestRejection)) throw error;
  failWith(call, error.kind);
}
