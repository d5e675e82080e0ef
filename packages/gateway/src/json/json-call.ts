/**
 * Adapts a JSON request over HTTP to a gRPC call. The service sees an ordinary ServerCall and responds in protobuf.
 * This class converts the response to JSON:
 *
 *   unary     one object; the HTTP status reflects the error
 *   streams   one line {"result": ...} per message, and a final line {"error": ...} if the call fails
 *
 * request-body.ts passes each request message to `messageReceived`, and from there it goes to the gRPC method. The
 * method responds by calling `respond`, `respondFrom`, `send*`, `end` or `fail`, which write the HTTP response. If the
 * deadline expires or the client disconnects, the method is notified through `owner.cancelled`.
 */
import { BEHIND, ERRORS } from "@quorate/api";
import { type JsonChunkEncoder, MalformedJson } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import {
  type BodySource,
  type CallOwner,
  type ExchangeOwner,
  type HeaderFields,
  type HttpExchange,
  Inbox,
  type InboxSource,
  type Method,
  type ObservedCall,
  type Reader,
  type ServerCall,
  type ServerPeer,
  StatusCode,
} from "@quorate/rpc";
import type { IncomingBody } from "../body-buffers.ts";
import { certificateUserOf, httpStatusOf } from "../context.ts";
import { MessageStream, type RequestListener, SingleMessage } from "./request-body.ts";
import { metadataBytesOf, metadataOf, type Route } from "./routes-and-headers.ts";
import type { Queued, SharedResources } from "./shared-resources.ts";
import { chunkEncoderOf, jsonOf, lineOf, protobufOf, sharedLineOf } from "./transcoding.ts";

const JSON_TYPE = { "content-type": "application/json" } as const;
/** The headers of successful responses. Error responses have only the content type, as in etcd. */
const RESPONSE_HEADERS = { ...JSON_TYPE, "grpc-metadata-content-type": "application/grpc" } as const;
const DEADLINE_EXCEEDED = "context deadline exceeded";
const TOO_MANY_UNREAD = "too many responses are waiting to be read";
/** A large message grows by at most about this factor in JSON, which has its values in base64. */
const JSON_GROWTH = 1.5;

export class JsonCall
  implements ServerCall, ObservedCall, ExchangeOwner, RequestListener, Queued, InboxSource, IncomingBody
{
  readonly path: string;
  readonly connection: ServerPeer;
  readonly deadlineMs: number;
  /**
   * The time at which the gRPC method was invoked. The call's duration is measured from this time, so that a slow
   * upload does not count as a slow call.
   */
  openedMs = 0;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  trace: unknown = undefined;
  audit: unknown;
  isRead = false;
  isCarriedOut = false;
  receivedBytes = 0;
  sentBytes = 0;
  awaitedBytes = 0;
  readonly #exchange: HttpExchange;
  readonly #route: Route;
  readonly #method: Method;
  readonly #shared: SharedResources;
  readonly #body: SingleMessage | MessageStream;
  #responseHeaders: HeaderFields = RESPONSE_HEADERS;
  /** The queue of incoming messages; null unless this is a client-streaming call that has been opened. */
  #inbox: Inbox | null = null;
  /** True once the request stream has ended. Any further input is ignored. */
  #isRequestEnded = false;
  #chunkedResponse: ChunkedResponse | null = null;
  #timer: Timer | null = null;
  /** True once the method was invoked or the stream was opened. */
  #isCalled = false;
  #hasMessage = false;
  #hasBegun = false;
  #hasResponded = false;
  /** True if the send queue is full. The HTTP exchange calls `drained` when the client has read the queued bytes. */
  #isQueueFull = false;
  /** True while the {@link DrainPoller} is waiting for this call's client to read the queued response bytes. */
  #isAwaited = false;
  #holdsSlot = false;

  /** Creates the call for one HTTP request. `timeoutMs` is Infinity if the call has no deadline. */
  constructor(exchange: HttpExchange, route: Route, method: Method, timeoutMs: number, shared: SharedResources) {
    this.path = route.path;
    this.connection = exchange.connection;
    this.audit = exchange.audit;
    this.deadlineMs =
      timeoutMs === Number.POSITIVE_INFINITY ? timeoutMs : shared.context.clock.monotonicMs() + timeoutMs;
    this.#exchange = exchange;
    this.#route = route;
    this.#method = method;
    this.#shared = shared;
    this.#body = method.kind === "stream" ? new MessageStream(this, shared) : new SingleMessage(this, shared);
    exchange.owner = this;
  }

  /**
   * Starts reading the request body. A client-streaming call is opened immediately; other calls start once their
   * message has arrived.
   */
  start(): void {
    if (this.#method.kind === "stream" && this.#open()) {
      this.#inbox = new Inbox(this, this);
      this.#inbox.open(this.#method);
    }
    if (this.isOpen) this.#exchange.readBody(this.#body);
  }

  get isOpen(): boolean {
    return !this.#hasResponded && this.#exchange.isOpen;
  }
  get queuedBytes(): number {
    return this.#exchange.queuedBytes;
  }

  /** As in etcd, a client certificate authenticates no user through the JSON gateway. `quorate console` is exempt. */
  get peerCommonName(): string | null {
    return certificateUserOf(this.connection);
  }

  metadata(name: string): string | undefined {
    // The member ignores the certificate of a call that has this metadata.
    if (name === "grpcgateway-accept" && this.peerCommonName !== null) return undefined;
    return metadataOf(this.#exchange.request, name);
  }

  metadataBytes(name: string): Uint8Array | undefined {
    return metadataBytesOf(this.#exchange.request, name);
  }

  get isReading(): boolean {
    return this.#inbox !== null && !this.#isRequestEnded && this.isOpen;
  }

  messageReceived(text: Buffer): void {
    const message = this.#read(text);
    if (message === null) return;
    const bytes = message.length;
    const { maxMessageBytes, hooks } = this.#shared.context;
    if (bytes > maxMessageBytes) {
      const reason = `grpc: received message larger than max (${bytes} vs. ${maxMessageBytes})`;
      return this.reject(StatusCode.ResourceExhausted, reason);
    }
    const method = this.#method;
    if (method.kind !== "stream" && !this.#open()) return;
    this.#hasMessage = true;
    this.receivedBytes += bytes;
    hooks?.messageReceived?.(this.path, bytes, this, message, 0);
    if (method.kind === "stream") this.#inbox!.message(this, message, 0, bytes);
    else method.handle(this, message, 0, bytes);
  }

  requestEnded(): void {
    if (!this.isReading) return;
    this.#isRequestEnded = true;
    this.#inbox!.halfClosed();
  }

  pauseMessages(): void {
    this.#inbox!.pause();
  }

  resumeMessages(): void {
    this.#inbox!.resume();
  }

  inboxGrows(bytes: number): boolean {
    this.#exchange.pauseBody();
    this.#shared.bodyMemory.grew(this, bytes);
    return this.isOpen;
  }

  inboxEmptied(): void {
    this.#shared.bodyMemory.release(this);
    if (this.isOpen && !this.#isQueueFull) this.#exchange.resumeBody();
  }

  /** Called when this call's buffered messages are evicted because other requests need the memory. */
  giveUp(): void {
    this.reject(StatusCode.Unavailable, "too many messages are waiting to be handled");
  }

  reject(code: number, message: string): void {
    if (!this.isOpen) return;
    if (this.#method.kind === "stream") {
      this.fail(code, message);
      this.owner?.cancelled(this, "cancelled");
      return;
    }
    this.#hasResponded = true;
    this.#body.release();
    reject(this.#exchange, code, message);
  }

  /** Called when the client has disconnected. */
  cancelled(): void {
    if (this.#hasResponded) return;
    this.#responded(StatusCode.Canceled);
    this.owner?.cancelled(this, "cancelled");
  }

  /**
   * Called when the client half-closes the connection. This is treated as a disconnect, because few clients still read
   * the response after a half-close. In particular, a client that has stopped waiting for a lock must not acquire the
   * lock.
   */
  sideClosed(): void {
    if (!this.isOpen || !this.#route.endsWithClient) return;
    this.fail(ERRORS.ContextCanceled.code, ERRORS.ContextCanceled.message);
    this.owner?.cancelled(this, "cancelled");
  }

  /**
   * Converts one JSON message to protobuf. Malformed JSON fails the call, except after the first message of a stream,
   * where it only ends the request stream. This matches etcd, where a watch continues even if garbage follows its
   * request.
   */
  #read(text: Buffer): Uint8Array | null {
    try {
      return protobufOf(this.#route.request, text);
    } catch (error) {
      if (!(error instanceof MalformedJson)) throw error;
      if (this.#method.kind === "stream" && this.#hasMessage) this.requestEnded();
      else this.reject(StatusCode.InvalidArgument, error.message);
      return null;
    }
  }

  /** Starts the call. Returns false, after rejecting the request, if its deadline has already expired. */
  #open(): boolean {
    const { clock, hooks, timers } = this.#shared.context;
    this.openedMs = clock.monotonicMs();
    if (this.deadlineMs !== Number.POSITIVE_INFINITY) {
      const leftMs = this.deadlineMs - this.openedMs;
      if (leftMs <= 0) {
        this.reject(StatusCode.DeadlineExceeded, DEADLINE_EXCEEDED);
        return false;
      }
      this.#timer = timers.after(leftMs, () => this.#deadlinePassed());
    }
    this.#isCalled = true;
    hooks?.callStarted?.(this);
    return true;
  }

  #deadlinePassed(): void {
    if (!this.isOpen) return;
    this.fail(StatusCode.DeadlineExceeded, DEADLINE_EXCEEDED);
    this.owner?.cancelled(this, "deadline");
  }

  /**
   * Records a response header, which is sent together with the first message. It cannot be sent earlier, because a
   * failure before that message still determines the HTTP status.
   */
  sendHeader(name: string, value: string): void {
    if (this.#responseHeaders === RESPONSE_HEADERS) this.#responseHeaders = { ...RESPONSE_HEADERS, [name]: value };
  }

  respond(buffer: Uint8Array, start: number, end: number): void {
    if (!this.isOpen) return;
    this.#sent(end - start, buffer, start);
    this.#responded(StatusCode.Ok);
    this.#exchange.respond(200, this.#responseHeaders, jsonOf(this.#route.response, buffer, start, end));
  }

  respondFrom(totalBytes: number, source: BodySource): void {
    if (!this.isOpen || !this.#shared.responseMemory.take(source.heldBytes ?? 0)) {
      source.released?.();
      this.fail(StatusCode.Unavailable, TOO_MANY_UNREAD);
      return;
    }
    this.#sent(totalBytes);
    this.#responded(StatusCode.Ok);
    this.#exchange.begin(200, this.#responseHeaders);
    const json = chunkEncoderOf(this.#route.response, totalBytes);
    this.#chunkedResponse = new ChunkedResponse(this.#exchange, totalBytes, source, json, this.#shared);
    this.#chunkedResponse.resume();
  }

  resume(): void {
    this.#chunkedResponse?.resume();
  }

  /**
   * Aborts the call. If the response has started, it is truncated. Otherwise the client gets an error that makes it
   * retry.
   */
  cutOff(): void {
    if (this.#chunkedResponse !== null) return this.#chunkedResponse.cutOff();

    // A stream is cut off to move its client, and Patroni leaves an endpoint only when the connection breaks.
    const getsStatus = !this.#hasBegun && this.#method.kind !== "stream";
    if (getsStatus) return this.fail(ERRORS.LeaderChanged.code, ERRORS.LeaderChanged.message);
    if (!this.isOpen) return;
    this.#responded(StatusCode.Unavailable);
    this.#exchange.cutOff();
  }

  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (!this.isOpen) return false;
    this.#sent(end - start, buffer, start);
    return this.#sendLine(lineOf(this.#route.response, buffer, start, end));
  }

  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean {
    return this.sendPieces(head, headStart, headEnd, tail, tail.length);
  }

  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: Uint8Array | readonly Uint8Array[],
    tailBytes: number,
  ): boolean {
    if (!this.isOpen) return false;
    // Ask before converting, because the lines of one event for many watchers are too much even as garbage.
    if (this.connection.unsent?.admits(JSON_GROWTH * tailBytes) === false) {
      this.fail(StatusCode.Unavailable, TOO_MANY_UNREAD);
      this.#shared.context.timers.nextTurn(() => this.owner?.cancelled(this, "cancelled"));
      return false;
    }
    this.#sent(headEnd - headStart + tailBytes);
    return this.#sendLine(sharedLineOf(this.#route.response, head.subarray(headStart, headEnd), tail));
  }

  awaitDrain(): void {
    if (this.#isQueueFull || this.#isAwaited || this.queuedBytes === 0) return;
    this.#isAwaited = true;
    this.awaitedBytes = this.queuedBytes;
    this.#shared.drainPoller.wait(this);
  }

  queueRead(): void {
    this.#isAwaited = false;
    if (!this.#isQueueFull) this.owner?.drained?.(this);
  }

  drained(): void {
    if (this.#hasResponded) return;
    const wasFull = this.#isQueueFull;
    this.#isQueueFull = false;
    if (wasFull && this.#inbox?.isBuffering !== true) this.#exchange.resumeBody();
    this.owner?.drained?.(this);
  }

  end(): void {
    if (!this.isOpen) return;
    this.#responded(StatusCode.Ok);
    if (!this.#hasBegun) this.#exchange.begin(200, {});
    this.#exchange.end();
  }

  fail(code: number, message: string): void {
    if (!this.isOpen) return;
    this.#responded(code, message);
    if (message.startsWith(BEHIND))
      this.#exchange.commonHeaders = { ...this.#exchange.commonHeaders, "retry-after": "1" };
    if (this.#method.kind === "unary") return reject(this.#exchange, code, message);
    if (!this.#hasBegun) this.#exchange.begin(httpStatusOf(code), JSON_TYPE);
    this.#exchange.send(`{"error":${statusText(code, message)}}\n`);
    this.#exchange.end();
  }

  holdSlot(): void {
    this.#holdsSlot = true;
  }

  releaseSlot(): void {
    if (!this.#holdsSlot) return;
    this.#holdsSlot = false;
    if (this.#hasResponded) this.#shared.heldSlots--;
  }

  /**
   * Sends one response line. If the client is not reading, its request body is paused too, because further requests
   * would queue more responses.
   */
  #sendLine(line: Uint8Array): boolean {
    if (!this.#hasBegun) this.#exchange.begin(200, this.#responseHeaders);
    this.#hasBegun = true;
    const hasCapacity = this.#exchange.send(line);
    if (!hasCapacity && !this.#isQueueFull) {
      this.#isQueueFull = true;
      this.#exchange.pauseBody();
    }
    return hasCapacity;
  }

  #sent(bytes: number, buffer?: Uint8Array, start?: number): void {
    this.sentBytes += bytes;
    this.#shared.context.hooks?.messageSent?.(this.path, bytes, this, buffer, start);
  }

  #responded(code: number, message = ""): void {
    this.#hasResponded = true;
    this.#timer?.cancel();
    this.#body.release();
    this.#inbox?.close();
    if (this.#holdsSlot) this.#shared.heldSlots++;
    if (this.#isCalled) this.#shared.context.hooks?.callEnded?.(this, code, message);
  }
}

const PIECE_BYTES = 64 * 1024;

/**
 * A large response that is read from its source, converted to JSON and sent in chunks, as fast as the client reads:
 *
 *   source ── read ─▶ JsonChunkEncoder ──────── ── send ─▶ HTTP response
 *     │ no data yet: wait for `resume`                       │ send queue full: wait for `drained`
 *
 * The responses of all clients take turns, so that many large responses do not block the event loop.
 */
class ChunkedResponse implements ExchangeOwner, Reader {
  readonly #exchange: HttpExchange;
  readonly #source: BodySource;
  readonly #json: JsonChunkEncoder;
  readonly #shared: SharedResources;
  #leftBytes: number;
  /** True while this response is waiting in the scheduler's queue. */
  #isQueued = false;
  /**
   * True if the source of the response body had no data ready (it returned null). The source must not be read again
   * until `resume` is called.
   */
  #isSourceWaiting = false;
  #isOver = false;

  /** The caller must have sent the response headers, and reserved the memory that `source` holds. */
  constructor(
    exchange: HttpExchange,
    totalBytes: number,
    source: BodySource,
    json: JsonChunkEncoder,
    shared: SharedResources,
  ) {
    this.#exchange = exchange;
    this.#source = source;
    this.#json = json;
    this.#shared = shared;
    this.#leftBytes = totalBytes;
    exchange.owner = this;
  }

  /** Called when the source has more data. */
  resume(): void {
    this.#isSourceWaiting = false;
    this.drained();
  }

  drained(): void {
    if (this.#isQueued || this.#isSourceWaiting || this.#isOver) return;
    this.#isQueued = true;
    this.#shared.turns.wait(this);
  }

  readOn(): void {
    this.#isQueued = false;
    if (this.#isOver) return;
    this.#isSourceWaiting = true;
    const piece = this.#source.read(Math.min(PIECE_BYTES, this.#leftBytes));
    if (piece === null) return;
    this.#isSourceWaiting = false;
    this.#leftBytes -= piece.length;
    const text = this.#json.add(piece);
    const hasCapacity = text.length === 0 || this.#exchange.send(text);
    if (this.#leftBytes === 0) {
      this.#finish();
      this.#exchange.end();
    } else if (hasCapacity) this.drained();
  }

  cancelled(): void {
    this.#finish();
  }

  /** Aborts the response midway, in a way that the client can detect. */
  cutOff(): void {
    if (this.#isOver) return;
    this.#finish();
    this.#exchange.cutOff();
  }

  #finish(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#shared.responseMemory.release(this.#source.heldBytes ?? 0);
    this.#source.released?.();
  }
}

/** Formats an error body of the JSON API: an object with the gRPC status code and message. */
function statusText(code: number, message: string): string {
  return JSON.stringify({ code, message });
}

/** Sends an error response, with the HTTP status that corresponds to the gRPC `code`. */
export function reject(exchange: HttpExchange, code: number, message: string): void {
  const headers: HeaderFields =
    code === StatusCode.Unauthenticated
      ? { ...JSON_TYPE, "www-authenticate": message.replace(/[^\x20-\x7e]/g, "?") }
      : JSON_TYPE;
  exchange.respond(httpStatusOf(code), headers, statusText(code, message));
}
