/**
 * A client-side gRPC call. It waits for a connection and a free stream, runs on a {@link ClientStream}, and completes
 * exactly once. A unary call that the server did not process is retried once.
 *
 *   waiting ──▶ running ──▶ ended
 *      ▲           │
 *      └───────────┘  a unary call that the server has not seen (GOAWAY, REFUSED_STREAM) is repeated once
 */

import type { Timed } from "../grpc/deadlines.ts";
import { GrpcStream } from "../grpc/grpc-stream.ts";
import { isGrpcContentType } from "../grpc/headers.ts";
import { RpcError, StatusCode, statusOfHttp, statusOfReset, unseen } from "../grpc/status.ts";
import type { Connection } from "../http2/connection.ts";
import { ErrorCode, FrameFlag } from "../http2/frames.ts";
import type { AbortReason } from "../http2/streams.ts";
import type { RequestHead, ResponseHead } from "./header-cache.ts";

/**
 * Completion callback of a unary call. Called once, after `unary` has returned or from `cancel`. The callback may
 * retain the response.
 */
export type UnaryDone = (error: RpcError | null, response: Uint8Array | null) => void;

export interface ClientStreamHandler {
  /**
   * Receives the response headers by lower-case name, one character per byte. Not called for a trailers-only response.
   */
  headers?(call: ClientCall, metadata: ReadonlyMap<string, string>): void;
  /** Receives one message from the server. The buffer is valid only until this callback returns. */
  message(call: ClientCall, buffer: Uint8Array, start: number, end: number): void;
  /** Called last, when the call completes. `error` is null for status OK. */
  ended(call: ClientCall, error: RpcError | null): void;
  /** Called when the send queue has half drained after `send` returned false, so more may be sent. */
  drained?(call: ClientCall): void;
}

/** The callbacks through which a call reports to the RpcClient that created it. */
interface CallCallbacks {
  /** Called when the call completes. */
  callEnded(call: ClientCall): void;
  /** Retries a call that the server did not process. Returns false if a retry is not possible. */
  retry(call: ClientCall): boolean;
  /** The monotonic time, against which deadlines are measured. */
  nowMs(): number;
}

export class ClientCall implements Timed {
  readonly head: RequestHead;
  deadlineMs: number;
  deadlineSlot = -1;
  deadlineBefore: Timed | null = null;
  deadlineAfter: Timed | null = null;
  /** The response headers by lower-case name; null until they arrive. */
  headers: ReadonlyMap<string, string> | null = null;
  readonly #callbacks: CallCallbacks;
  readonly #handler: ClientStreamHandler | null;
  readonly #done: UnaryDone | null;
  readonly #message: Uint8Array | null;
  /** Outgoing messages that are buffered until the call has an HTTP/2 stream. */
  #early: Buffer[] | null = null;
  #stream: ClientStream | null = null;
  #isEnded = false;
  #isHalfClosed = false;
  #isPaused = false;
  #hasRetried = false;
  #response: Buffer | null = null;

  constructor(
    callbacks: CallCallbacks,
    head: RequestHead,
    deadlineMs: number,
    message: Uint8Array | null,
    done: UnaryDone | null,
    handler: ClientStreamHandler | null,
  ) {
    this.#callbacks = callbacks;
    this.head = head;
    this.deadlineMs = deadlineMs;
    this.#message = message;
    this.#done = done;
    this.#handler = handler;
  }

  /** True if this is a unary call, and its response has begun to arrive. */
  get hasUnaryResponseBegun(): boolean {
    return this.#done !== null && this.headers !== null;
  }

  get queuedBytes(): number {
    let bytes = this.#stream?.sending?.bytes ?? 0;
    for (const message of this.#early ?? []) bytes += message.length;
    return bytes;
  }

  /** Sends a copy of one message. Returns false if the send queue is full or the call has completed. */
  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (this.#isEnded || this.#isHalfClosed) return false;
    if (this.#stream === null) {
      this.#early ??= [];
      this.#early.push(Buffer.from(buffer.subarray(start, end)));
      return true;
    }
    return this.#stream.send(buffer, start, end);
  }

  /** Signals to the server that the client will send no more messages. */
  halfClose(): void {
    if (this.#isEnded || this.#isHalfClosed) return;
    this.#isHalfClosed = true;
    this.#stream?.halfClose();
  }

  /**
   * Stops granting flow-control window for this call, so the server stops sending once the window is used up. Messages
   * already in flight, at most `streamWindowBytes`, are still delivered. Other calls are not affected.
   */
  pause(): void {
    this.#isPaused = true;
    this.#stream?.pause();
  }

  /** Undoes `pause`: grants flow-control window again, so that the server can continue sending. */
  resume(): void {
    this.#isPaused = false;
    this.#stream?.resume();
  }

  /** Fails the call immediately with CANCELLED, unless it has already completed. */
  cancel(): void {
    this.#cut(new RpcError(StatusCode.Canceled, "context canceled"));
  }

  deadlinePassed(): void {
    this.#cut(deadlineExceeded());
  }

  /** True if the deadline has passed, even if its timer has not fired yet. */
  get isLate(): boolean {
    return this.#callbacks.nowMs() >= this.deadlineMs;
  }

  /** Called when the connection has opened `stream` for this call. Sends the buffered messages. */
  started(stream: ClientStream): void {
    this.#stream = stream;
    if (this.#isPaused) stream.pause();
    if (this.#message !== null) {
      stream.sendLast(this.#message);
      return;
    }
    const early = this.#early;
    this.#early = null;
    for (const message of early ?? []) stream.send(message, 0, message.length);
    if (this.#isHalfClosed) stream.halfClose();
  }

  headersReceived(metadata: ReadonlyMap<string, string>): void {
    this.headers = metadata;
    this.#handler?.headers?.(this, metadata);
  }

  /**
   * Delivers a response message. A unary call keeps the buffer if it `isOwned`, and otherwise a copy. Returns false for
   * a second message on a unary call, which is an error.
   */
  messageReceived(buffer: Buffer, start: number, end: number, isOwned: boolean): boolean {
    if (this.#handler !== null) this.#handler.message(this, buffer, start, end);
    else {
      if (this.#response !== null) return false;

      const message = buffer.subarray(start, end);
      this.#response = isOwned ? message : Buffer.from(message);
    }
    return true;
  }

  queueDrained(): void {
    this.#handler?.drained?.(this);
  }

  /**
   * Handles a call that the server did not process: retries a unary call once, and otherwise fails the call with
   * `error`.
   */
  unseen(error: RpcError): void {
    this.#stream = null;
    if (this.#message !== null && !this.#hasRetried && !this.#isEnded) {
      this.#hasRetried = true;
      this.#response = null;
      if (this.#callbacks.retry(this)) return;
    }
    this.finish(unseen(error));
  }

  /** Completes the call, unless it has already completed. */
  finish(error: RpcError | null): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stream = null;
    this.#early = null;
    this.#callbacks.callEnded(this);
    if (this.#handler !== null) this.#handler.ended(this, error);
    else if (error !== null) this.#done!(error, null);
    else if (this.#response !== null) this.#done!(null, this.#response);
    else {
      const text = "cardinality violation: received no response message from non-server-streaming RPC";
      this.#done!(new RpcError(StatusCode.Internal, text), null);
    }
  }

  #cut(error: RpcError): void {
    if (this.#isEnded) return;
    const stream = this.#stream;
    stream?.cancel();
    this.finish(stream === null ? unseen(error) : error);
  }
}

/** The parts of a client connection that a call's stream uses. */
interface CallConnection extends Connection {
  /** Why the connection is closing. Used as the error message of its calls. */
  readonly closeMessage: string;
  /** True if the socket was already destroyed when this connection object was created, so it never connected. */
  readonly neverConnected: boolean;
}

/** The HTTP/2 stream of a running call. */
export class ClientStream extends GrpcStream {
  declare readonly connection: CallConnection;
  readonly #call: ClientCall;
  #hasHead = false;

  constructor(connection: CallConnection, id: number, sendWindow: number, nowMs: number, call: ClientCall) {
    super(connection, id, sendWindow, nowMs);
    this.#call = call;
  }

  get hasUnaryResponseBegun(): boolean {
    return this.#call.hasUnaryResponseBegun;
  }

  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (this.isGone) return false;
    this.writeMessage(buffer, start, end, buffer, 0, 0, 0);
    if (this.sending === null || this.sending.bytes < this.connection.limits.streamHighWaterBytes) return true;
    this.sending.isOwnerWaiting = true;
    return false;
  }

  /** Sends the call's only message and half-closes the stream. */
  sendLast(message: Uint8Array): void {
    this.writeMessage(message, 0, message.length, message, 0, 0, FrameFlag.EndStream);
    if (this.sending !== null) this.sending.endsStream = true;
    else this.connection.localEnded(this);
  }

  halfClose(): void {
    if (this.isGone || this.isLocalClosed) return;
    if (this.sending !== null) this.sending.endsStream = true;
    else {
      this.connection.writeEmptyEnd(this);
      this.connection.localEnded(this);
    }
  }

  pause(): void {
    this.isHeldBack = true;
  }

  resume(): void {
    if (!this.isHeldBack) return;
    this.isHeldBack = false;
    if (!this.isGone) this.connection.peerMaySend(this);
  }

  cancel(): void {
    this.connection.resetStream(this, ErrorCode.Cancel);
  }

  /** Processes a response header block (headers or trailers). */
  head(head: ResponseHead, endsStream: boolean): void {
    if (head.isMalformed || head.isTooLarge) {
      const text = head.isTooLarge ? "header list larger than announced" : "malformed header block";
      this.#fail(StatusCode.Internal, text, ErrorCode.ProtocolError);
      return;
    }
    if (this.#hasHead) {
      // A response header block that is not the initial headers holds the trailers, so it must close the stream.
      if (!endsStream) this.#fail(StatusCode.Internal, "a header block between messages", ErrorCode.ProtocolError);
      else this.#ended(head);
      return;
    }
    if (!endsStream && head.httpStatus.length === 3 && head.httpStatus[0] === "1") return;
    this.#hasHead = true;
    if (endsStream && head.grpcStatus >= 0) {
      this.#ended(head);
      return;
    }
    if (head.httpStatus !== "200") {
      const text = `unexpected HTTP status code received from server: ${head.httpStatus}`;
      this.#fail(statusOfHttp(head.httpStatus), text, ErrorCode.Cancel);
    } else if (!isGrpcContentType(head.contentType)) {
      const text = `received unexpected content-type "${head.contentType}"`;
      this.#fail(StatusCode.Unknown, text, ErrorCode.Cancel);
    } else if (endsStream) this.#ended(head);
    else {
      this.peerEncoding = head.encoding;
      this.#call.headersReceived(head.metadata);
    }
  }

  protected override message(buffer: Buffer, start: number, end: number, _isLast: boolean, isOwned: boolean): void {
    if (!this.#hasHead) this.#fail(StatusCode.Internal, "a message before the headers", ErrorCode.ProtocolError);
    else if (!this.#call.messageReceived(buffer, start, end, isOwned)) {
      const text = "cardinality violation: expected <EOF> for non server-streaming RPCs, but received another message";
      this.#fail(StatusCode.Internal, text, ErrorCode.Cancel);
    }
  }

  protected override messageRejected(code: StatusCode, text: string): void {
    this.#fail(code, text, ErrorCode.Cancel);
  }

  /**
   * Called when the server closes the stream with a DATA frame, and has therefore sent no gRPC status. A normal call
   * never gets here, because its trailers complete it first.
   */
  remoteEnded(): void {
    this.#fail(StatusCode.Internal, "server closed the stream without sending trailers", ErrorCode.Cancel);
  }

  aborted(reason: AbortReason, code: number): void {
    this.dropPartial();
    if (reason === "connection") {
      const { closeMessage, neverConnected } = this.connection;
      const error = new RpcError(StatusCode.Unavailable, closeMessage);
      this.#call.finish(neverConnected ? unseen(error) : error);
    } else if (code === ErrorCode.Cancel && this.#call.isLate) {
      // etcd resets a stream at its deadline, and the reset may be read before this side's timer fires.
      this.#call.finish(deadlineExceeded());
    } else {
      const text = `stream terminated by RST_STREAM with error code: ${code}`;
      const error = new RpcError(statusOfReset(code), text);
      if (code === ErrorCode.RefusedStream) this.#call.unseen(error);
      else this.#call.finish(error);
    }
  }

  /** Called when the server's GOAWAY shows that it did not process this stream. */
  unseen(): void {
    this.connection.forgetStream(this);
    this.#call.unseen(new RpcError(StatusCode.Unavailable, this.connection.closeMessage));
  }

  queueDrained(): void {
    this.#call.queueDrained();
  }

  #ended(trailers: ResponseHead): void {
    this.isRemoteClosed = true;
    // The server has sent its response, so the client does not need to send the rest of the request.
    if (this.isLocalClosed) this.connection.forgetStream(this);
    else this.connection.resetStream(this, ErrorCode.Cancel);
    const code = trailers.grpcStatus;
    if (this.hasPartialMessage) {
      this.dropPartial();
      this.#call.finish(new RpcError(StatusCode.Internal, "unexpected EOF"));
    } else if (code === StatusCode.Ok) this.#call.finish(null);
    else if (code < 0) {
      const text = "server closed the stream without a grpc-status";
      this.#call.finish(new RpcError(StatusCode.Internal, text));
    } else this.#call.finish(new RpcError(code, trailers.grpcMessage, trailers.metadata));
  }

  #fail(code: StatusCode, text: string, reset: ErrorCode): void {
    this.dropPartial();
    this.connection.resetStream(this, reset);
    this.#call.finish(new RpcError(code, text));
  }
}

function deadlineExceeded(): RpcError {
  return new RpcError(StatusCode.DeadlineExceeded, "context deadline exceeded");
}
