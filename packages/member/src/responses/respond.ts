/** Lets services answer a call or end it with an error. They share one writer for small answers and one table of errors. */
import { ERRORS, type ErrorKind, RequestRefusal, StatusCode } from "@quorate/api";
import { StorageCorruptError } from "@quorate/mvcc";
import { MalformedMessage, MESSAGE_SIZE_MAX, TooManyValues, Writer } from "@quorate/protobuf";
import type { ServerCall } from "@quorate/rpc";
import { corruptionMessage } from "../state-machine/corruption-tracker.ts";

/** Shared by all services: reset it, encode an answer and send it without returning in between. Sending copies the bytes. */
export const responseWriter: Writer = new Writer(64 * 1024);

/** Ends the call with the message in `writer`. */
export function respondWith(call: ServerCall, writer: Writer): void {
  call.respond(writer.buffer, 0, writer.position);
}

/** Sends the message in `writer` on a stream. Returns false if the client has to read before more is sent. */
export function sendWith(call: ServerCall, writer: Writer): boolean {
  return call.send(writer.buffer, 0, writer.position);
}

/** Ends the call with an error of the API, unless it has ended already. */
export function failWith(call: ServerCall, kind: ErrorKind): void {
  if (!call.isOpen) return;
  const { code, message } = ERRORS[kind];
  call.fail(code, message);
}

/** Ends a call whose answer is too large for a message, with the text of grpc-go. etcd has the same limit. */
export function failTooLarge(call: ServerCall, sizeBytes: number): void {
  const text = `grpc: trying to send message larger than max (${sizeBytes} vs. ${MESSAGE_SIZE_MAX})`;
  call.fail(StatusCode.ResourceExhausted, text);
}

/** Ends a call whose answer needs records that are damaged. */
export function failCorrupt(call: ServerCall, error: StorageCorruptError): void {
  if (!call.isOpen) return;
  const done = call.isCarriedOut ? "the request was carried out, but its answer cannot be read: " : "";
  call.fail(StatusCode.DataLoss, `etcdserver: ${done}${corruptionMessage(error)}`);
}

/**
 * Ends a call with the status for an exception that was thrown while its request was decoded, checked or answered. Throws it again if
 * it is neither about malformed bytes or damaged records nor an error of the API: then it is a bug.
 */
export function failThrown(call: ServerCall, error: unknown): void {
  failWithThrown(call, error, "grpc: error unmarshalling request");
}

/** {@link failThrown} for messages of a stream, where grpc-go has another text for malformed bytes. */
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
  if (!(error instanceof RequestRefusal)) throw error;
  failWith(call, error.kind);
}
