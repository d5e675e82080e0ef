/**
 * A server-side gRPC call. The HTTP/2 stream and the {@link ServerCall} that the service sees are a single object. One
 * is allocated per request, so it is small, keeps a stable V8 shape, and needs no closures.
 *
 *   message complete ─▶ handle ─▶ respond ───────────▶ responded ─▶ (queue empty) ─▶ gone
 *   stream opened ─▶ open ─▶ send* ─▶ end / fail ────▶ responded
 *   deadline expires ───────▶ fail ─▶ owner.cancelled
 *   reset, connection lost ─▶ gone ─▶ owner.cancelled
 */
import { assert, copyBytes } from "@quorate/platform";
import type { Timed } from "../grpc/deadlines.ts";
import { GrpcStream, MESSAGE_PREFIX_BYTES, TOO_MANY_INCOMPLETE } from "../grpc/grpc-stream.ts";
import { decodeBinaryValue, firstValue } from "../grpc/headers.ts";
import { StatusCode } from "../grpc/status.ts";
import { ErrorCode, FRAME_HEADER_BYTES, FrameType, writeFrameHeader, writeUint32 } from "../http2/frames.ts";
import { type BodySource, SHARED_PIECE_BYTES } from "../http2/output-buffer.ts";
import type { AbortReason } from "../http2/streams.ts";
import { Inbox, type InboxSource } from "./message-inbox.ts";
import type { CallOwner, Method, ObservedCall, ServerCall } from "./method.ts";
import type { RequestConnection } from "./request-connection.ts";
import type { RequestHead } from "./request-head.ts";
import {
  failureOnly,
  failureTrailers,
  okTrailers,
  okTrailersFrame,
  putFrame,
  responseHeaders,
  responseHeadersFrame,
  responseHeadersWith,
  unknownEncoding,
} from "./response-headers.ts";

export class Call extends GrpcStream implements ServerCall, ObservedCall, Timed, InboxSource {
  declare readonly connection: RequestConnection;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  trace: unknown = undefined;
  audit: unknown = undefined;
  isRead = false;
  isCarriedOut = false;
  receivedBytes = 0;
  sentBytes = 0;
  deadlineMs: number;
  deadlineSlot = -1;
  deadlineBefore: Timed | null = null;
  deadlineAfter: Timed | null = null;
  readonly #head: RequestHead;
  readonly #method: Method;
  /** The buffer for messages streamed by the client. Null unless the method is client-streaming or bidirectional. */
  #inbox: Inbox | null = null;
  /** A copy of a unary call's message that arrived before END_STREAM. Unless small, it counts as incomplete. */
  #held: Buffer | null = null;
  #messages = 0;
  #headersSent = false;
  #hasResponded = false;
  #holdsSlot = false;

  constructor(
    connection: RequestConnection,
    id: number,
    sendWindow: number,
    nowMs: number,
    head: RequestHead,
    method: Method,
  ) {
    super(connection, id, sendWindow, nowMs);
    this.#head = head;
    this.#method = method;
    this.peerEncoding = head.encoding;
    this.contentLeft = head.contentLength;
    this.deadlineMs = nowMs + head.timeoutMs;
  }

  get path(): string {
    return this.#head.route.path;
  }
  get peerCommonName(): string | null {
    return this.connection.peerCommonName;
  }
  get isOpen(): boolean {
    return !this.isGone && !this.#hasResponded;
  }
  get queuedBytes(): number {
    return this.sending === null ? 0 : this.sending.bytes;
  }
  get sharedTailBytesMin(): number {
    return SHARED_PIECE_BYTES;
  }

  metadata(name: string): string | undefined {
    return firstValue(this.#head.metadata, name);
  }

  metadataBytes(name: string): Uint8Array | undefined {
    const value = firstValue(this.#head.metadata, name);
    if (value === undefined) return undefined;
    return name.endsWith("-bin") ? decodeBinaryValue(value) : Buffer.from(value, "latin1");
  }

  /** Starts the call, once the stream is registered with the connection. */
  begin(): void {
    const { keptBytes } = this.#head;
    if (keptBytes > 0) this.connection.torn.change(keptBytes);
    if (this.deadlineMs !== Number.POSITIVE_INFINITY) this.connection.deadlines.add(this);
    this.connection.hooks?.callStarted?.(this);
    if (this.#method.kind !== "stream") return;
    this.#inbox = new Inbox(this, this);
    this.#inbox.open(this.#method);
  }

  protected override message(buffer: Buffer, start: number, end: number, isLast: boolean): void {
    this.receivedBytes += end - start;
    this.connection.hooks?.messageReceived?.(this.path, end - start, this, buffer, start);
    this.#messages++;
    // Messages that arrive after the response are not delivered to the service.
    if (this.#hasResponded) return;
    const method = this.#method;
    if (method.kind === "stream") this.#inbox!.message(this, buffer, start, end);
    else if (this.#messages > 1) {
      this.fail(
        StatusCode.Internal,
        "cardinality violation: received multiple request messages for non-client-streaming RPC",
      );
    } else if (isLast) method.handle(this, buffer, start, end);
    else if (end - start <= SMALL_MESSAGE_BYTES || this.reserve(end - start, end - start)) {
      this.#held = Buffer.from(buffer.subarray(start, end));
    }
  }

  override shed(): void {
    super.shed();
    if (this.#held !== null) this.messageRejected(StatusCode.Unavailable, TOO_MANY_INCOMPLETE);
  }

  #dropHeld(): void {
    const held = this.#held;
    if (held === null) return;
    this.#held = null;
    if (held.length > SMALL_MESSAGE_BYTES) this.connection.torn.change(-held.length);
  }

  /**
   * Fails the call because of an unacceptable message. Also notifies the service, which may have resources to release,
   * such as watchers.
   */
  protected override messageRejected(code: StatusCode, text: string): void {
    if (!this.isOpen) return;
    if (code === StatusCode.Unimplemented && !this.#headersSent && this.sending === null) {
      this.#respondWith(unknownEncoding(text), code, text);
    } else this.fail(code, text);
    this.owner?.cancelled(this, "cancelled");
  }

  remoteEnded(): void {
    if (this.#hasResponded) return;
    if (this.hasPartialMessage) {
      this.dropPartial();
      this.messageRejected(StatusCode.Internal, "unexpected EOF");
      return;
    }
    const method = this.#method;
    if (method.kind === "stream") this.#inbox!.halfClosed();
    else if (this.#messages === 0) {
      this.fail(
        StatusCode.Internal,
        "cardinality violation: received no request message from non-client-streaming RPC",
      );
    } else if (this.#held !== null) {
      const held = this.#held;
      this.#dropHeld();
      method.handle(this, held, 0, held.length);
    }
  }

  aborted(reason: AbortReason): void {
    this.dropPartial();
    this.#dropHeld();
    if (this.#hasResponded) return;
    this.#answered(StatusCode.Canceled);
    this.owner?.cancelled(this, reason);
  }

  deadlinePassed(): void {
    if (!this.isOpen) return;
    if (this.sending === null) this.fail(StatusCode.DeadlineExceeded, "context deadline exceeded");
    else {
      // Reset the stream instead of sending trailers, which would be queued behind messages that the client is not
      // reading.
      this.#answered(StatusCode.DeadlineExceeded, "context deadline exceeded");
      this.connection.resetStream(this, ErrorCode.Cancel);
    }
    this.owner?.cancelled(this, "deadline");
  }

  queueDrained(): void {
    if (!this.#hasResponded) this.owner?.drained?.(this);
  }

  sendHeader(name: string, value: string): void {
    if (!this.isOpen || this.#headersSent) return;
    this.#headersSent = true;
    this.connection.writeHeaders(this.id, responseHeadersWith(name, value), false);
  }

  respond(buffer: Uint8Array, start: number, end: number): void {
    if (!this.isOpen) return;
    const length = end - start;
    const framed = MESSAGE_PREFIX_BYTES + length;
    const connection = this.connection;
    const isSentNow = this.canSendNow(framed);
    if (!isSentNow && framed > SMALL_MESSAGE_BYTES && !connection.scheduler.ensureCapacity(framed)) {
      this.fail(StatusCode.Unavailable, TOO_MANY_UNREAD);
      return;
    }
    this.#sent(connection, length, buffer, start);
    if (!this.#headersSent && isSentNow) {
      // Fast path for the common response: headers, message and trailers in one step. See bench/echo.ts.
      const output = connection.output;
      output.reserve(RESPONSE_OVERHEAD_BYTES + framed);
      const slab = output.slab;
      let at = putFrame(responseHeadersFrame, this.id, slab, output.used);
      at = writeFrameHeader(slab, at, framed, FrameType.Data, 0, this.id);
      slab[at] = 0;
      at = writeUint32(slab, at + 1, length);
      copyBytes(buffer, start, end, slab, at);
      output.used = putFrame(okTrailersFrame, this.id, slab, at + length);
      const scheduler = connection.scheduler;
      scheduler.window -= framed;
      scheduler.framesSent += 3;
      this.#answered(StatusCode.Ok);
      connection.touched();
      this.#localEnded();
      return;
    }
    this.#sendHeaders();
    this.writeMessage(buffer, start, end, buffer, 0, 0, 0);
    this.#answered(StatusCode.Ok);
    this.#finishWith(okTrailers);
  }

  respondFrom(totalBytes: number, source: BodySource): void {
    if (!this.isOpen) {
      source.released?.();
      return;
    }
    if (!this.connection.scheduler.ensureCapacity(source.heldBytes ?? 0)) {
      source.released?.();
      this.fail(StatusCode.Unavailable, TOO_MANY_UNREAD);
      return;
    }
    this.#sent(this.connection, totalBytes);
    this.#sendHeaders();
    this.#answered(StatusCode.Ok);
    this.writeFrom(totalBytes, source);
    this.#finishWith(okTrailers);
  }

  cutOff(): void {
    // Choose the reset code. REFUSED_STREAM is preferred, because it is the only code that clients map to UNAVAILABLE.
    // However, it also tells clients that the call had no effect. A call that had an effect is therefore reset with
    // INTERNAL_ERROR.
    const code = this.isCarriedOut ? ErrorCode.InternalError : ErrorCode.RefusedStream;
    if (this.isOpen) this.#answered(this.isCarriedOut ? StatusCode.Internal : StatusCode.Unavailable);
    if (!this.isGone) this.connection.resetStream(this, code);
  }

  resume(): void {
    if (!this.isGone) this.sourceReady();
  }

  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (!this.isOpen) return false;
    this.#sent(this.connection, end - start);
    this.#sendHeaders();
    this.writeMessage(buffer, start, end, buffer, 0, 0, 0);
    return this.sending === null || this.connection.mayQueueMore(this.sending!);
  }

  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean {
    if (!this.isOpen) return false;
    this.#sent(this.connection, headEnd - headStart + tail.length);
    this.#sendHeaders();
    this.writeShared(head, headStart, headEnd, tail);
    return this.sending === null || this.connection.mayQueueMore(this.sending!);
  }

  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): boolean {
    if (!this.isOpen) return false;
    this.#sent(this.connection, headEnd - headStart + tailBytes);
    this.#sendHeaders();
    this.writePieces(head, headStart, headEnd, tail, tailBytes);
    return this.connection.mayQueueMore(this.sending!);
  }

  awaitDrain(): void {
    if (this.sending !== null) this.sending.isOwnerWaiting = true;
  }

  pauseMessages(): void {
    this.#inbox!.pause();
  }

  resumeMessages(): void {
    this.#inbox!.resume();
  }

  inboxGrows(bytes: number, oldBytes: number): boolean {
    const { torn } = this.connection;
    if (!torn.tryChange(bytes - oldBytes)) {
      this.messageRejected(StatusCode.Unavailable, "grpc: too many messages are waiting to be handled");
      return false;
    }
    this.isHeldBack = true;
    return true;
  }

  inboxEmptied(bytes: number): void {
    this.connection.torn.change(-bytes);
    this.isHeldBack = false;
    if (this.isOpen) this.connection.offerWindow(this);
  }

  end(): void {
    if (!this.isOpen) return;
    this.#sendHeaders();
    this.#answered(StatusCode.Ok);
    this.#finishWith(okTrailers);
  }

  fail(code: number, message: string): void {
    if (!this.isOpen) return;
    if (this.#headersSent) {
      this.#answered(code, message);
      this.#finishWith(failureTrailers(code, message));
    } else this.#respondWith(failureOnly(code, message), code, message);
  }

  holdSlot(): void {
    if (this.#holdsSlot) return;
    assert(!this.isGone, "only a running call holds its slot");
    this.#holdsSlot = true;
  }

  releaseSlot(): void {
    if (!this.#holdsSlot) return;
    this.#holdsSlot = false;
    if (this.isGone) this.connection.heldSlots--;
  }

  override gone(): void {
    super.gone();
    this.#inbox?.close();
    const { keptBytes } = this.#head;
    if (keptBytes > 0) this.connection.torn.change(-keptBytes);
    if (this.#holdsSlot) this.connection.heldSlots++;
  }

  #sendHeaders(): void {
    if (this.#headersSent) return;
    this.#headersSent = true;
    this.connection.writeHeaders(this.id, responseHeaders, false);
  }

  /** Sends a trailers-only response. Call it only if nothing has been sent on this stream yet. */
  #respondWith(block: Buffer, code: number, message: string): void {
    this.#headersSent = true;
    this.#answered(code, message);
    this.connection.writeHeaders(this.id, block, true);
    this.#localEnded();
  }

  /** Sends the trailers, now or after the queued messages. */
  #finishWith(trailers: Buffer): void {
    const queue = this.sending;
    if (queue !== null) {
      queue.endsStream = true;
      queue.trailers = trailers;
      return;
    }
    this.connection.writeHeaders(this.id, trailers, true);
    this.#localEnded();
  }

  #answered(code: number, message = ""): void {
    this.#hasResponded = true;
    this.#dropHeld();
    this.#inbox?.close();
    this.connection.deadlines.remove(this);
    this.connection.hooks?.callEnded?.(this, code, message);
  }

  #sent(connection: RequestConnection, bytes: number, buffer?: Uint8Array, start?: number): void {
    this.sentBytes += bytes;
    connection.hooks?.messageSent?.(this.path, bytes, this, buffer, start);
  }

  #localEnded(): void {
    this.connection.localEnded(this);
  }
}

const TOO_MANY_UNREAD = "grpc: too many responses are waiting to be read";
/**
 * Responses up to this size are sent even if the memory limit for unread responses is reached, because an error would
 * hardly be shorter. Requests up to this size are held without being counted, because their calls are as large.
 */
const SMALL_MESSAGE_BYTES = 1024;
/** The bytes of headers, frame header and trailers around the message in a fast-path response. */
const RESPONSE_OVERHEAD_BYTES = responseHeadersFrame.length + FRAME_HEADER_BYTES + okTrailersFrame.length;
