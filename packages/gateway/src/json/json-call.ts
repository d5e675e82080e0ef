/**
 * A call of a service that came as JSON over HTTP. The service sees a ServerCall like that of a gRPC client, and answers it in
 * protobuf; this turns the answer into JSON:
 *
 *   unary     one object, whose HTTP status tells the error
 *   streams   a line {"result": ...} for each message, and a last line {"error": ...} if the call fails
 *
 *   request-body.ts ─ messageReceived ─▶ the method ─▶ respond, respondFrom, send*, end, fail ─▶ the exchange
 *   the deadline passes, the client goes away ─▶ owner.cancelled
 */
import { BEHIND, ERRORS } from "@quorate/api";
import { MalformedJson } from "@quorate/api/messages";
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
import { httpStatusOf } from "../context.ts";
import { MessageStream, type RequestListener, SingleMessage } from "./request-body.ts";
import { metadataBytesOf, metadataOf, type Route } from "./routes-and-headers.ts";
import type { Queued, SharedResources } from "./shared-resources.ts";
import { jsonOf, LongJson, lineOf, protobufOf, sharedLineOf } from "./transcoding.ts";

const JSON_TYPE = { "content-type": "application/json" } as const;
/** Sent with answers that come from the method. Its errors have the content type alone, as in etcd. */
const RESPONSE_HEADERS = { ...JSON_TYPE, "grpc-metadata-content-type": "application/grpc" } as const;
const DEADLINE_EXCEEDED = "context deadline exceeded";

export class JsonCall
  implements ServerCall, ObservedCall, ExchangeOwner, RequestListener, Queued, InboxSource, IncomingBody
{
  readonly path: string;
  readonly connection: ServerPeer;
  readonly deadlineMs: number;
  /** When the method was called: slow uploads are no slow calls. */
  openedMs = 0;
  /** The certificate of a gateway's client never counts as a user, as in etcd. */
  readonly peerCommonName = null;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  trace: unknown = undefined;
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
  /** Null unless the client streams and the stream was opened. */
  #inbox: Inbox | null = null;
  /** The client has sent all that counts. */
  #isRequestEnded = false;
  #chunkedResponse: ChunkedResponse | null = null;
  #timer: Timer | null = null;
  /** The method was called, or a stream was opened. */
  #isCalled = false;
  #hasMessage = false;
  #hasBegun = false;
  #hasResponded = false;
  /** The exchange will say when the client has read. */
  #isQueueFull = false;
  /** {@link ShortQueues} will say it. */
  #isAwaited = false;
  #holdsSlot = false;

  /** `timeoutMs`: Infinity for none. */
  constructor(exchange: HttpExchange, route: Route, method: Method, timeoutMs: number, shared: SharedResources) {
    this.path = route.path;
    this.connection = exchange.connection;
    this.deadlineMs =
      timeoutMs === Number.POSITIVE_INFINITY ? timeoutMs : shared.context.clock.monotonicMs() + timeoutMs;
    this.#exchange = exchange;
    this.#route = route;
    this.#method = method;
    this.#shared = shared;
    this.#body = method.kind === "stream" ? new MessageStream(this, shared) : new SingleMessage(this, shared);
    exchange.owner = this;
  }

  /** Opens a stream, or reads the message of another call before that begins. */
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

  metadata(name: string): string | undefined {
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

  /** Other requests need the memory of the paused messages. */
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

  /** The client has gone. */
  cancelled(): void {
    if (this.#hasResponded) return;
    this.#responded(StatusCode.Canceled);
    this.owner?.cancelled(this, "cancelled");
  }

  /** Nearly always the client has gone. Few would still read, and nobody may get a lock who has given up waiting for it. */
  sideClosed(): void {
    if (!this.isOpen || !this.#route.endsWithClient) return;
    this.fail(ERRORS.ContextCanceled.code, ERRORS.ContextCanceled.message);
    this.owner?.cancelled(this, "cancelled");
  }

  /**
   * What is malformed ends the call, except behind a first message of a stream. There it only ends the request, as in etcd, where
   * a watch goes on although something else follows it.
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

  /** Begins the call, unless its deadline has passed already. */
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

  /** The header leaves with the first message, because a failure before that still decides the HTTP status. */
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
      this.fail(StatusCode.Unavailable, "too many answers are waiting to be read");
      return;
    }
    this.#sent(totalBytes);
    this.#responded(StatusCode.Ok);
    this.#exchange.begin(200, this.#responseHeaders);
    const json = new LongJson(this.#route.response, totalBytes);
    this.#chunkedResponse = new ChunkedResponse(this.#exchange, totalBytes, source, json, this.#shared);
    this.#chunkedResponse.resume();
  }

  resume(): void {
    this.#chunkedResponse?.resume();
  }

  /** What has begun is left incomplete. Otherwise there is an error that makes clients ask again. */
  cutOff(): void {
    if (this.#chunkedResponse !== null) return this.#chunkedResponse.cutOff();
    if (!this.#hasBegun) return this.fail(ERRORS.LeaderChanged.code, ERRORS.LeaderChanged.message);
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
    if (!this.isOpen) return false;
    this.#sent(headEnd - headStart + tail.length);
    return this.#sendLine(sharedLineOf(this.#route.response, head.subarray(headStart, headEnd), tail));
  }

  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): boolean {
    if (!this.isOpen) return false;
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

  /** A client that does not read gets to send no more messages either, whose answers would have to be queued. */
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
 * An answer that is read from its source, turned into JSON and sent in pieces, as fast as the client reads:
 *
 *   source ── read ─▶ LongJson ── send ─▶ the exchange
 *     │ null: wait for resume                │ full: wait for drained
 *
 * The answers of all clients take turns, so that many long ones do not hold up the event loop.
 */
class ChunkedResponse implements ExchangeOwner, Reader {
  readonly #exchange: HttpExchange;
  readonly #source: BodySource;
  readonly #json: LongJson;
  readonly #shared: SharedResources;
  #leftBytes: number;
  /** The answer waits for its turn. */
  #isQueued = false;
  /** The source has returned null, and must not be read until it says so. */
  #isSourceWaiting = false;
  #isOver = false;

  /** The answer has been begun, and there is room for what `source` holds. */
  constructor(exchange: HttpExchange, totalBytes: number, source: BodySource, json: LongJson, shared: SharedResources) {
    this.#exchange = exchange;
    this.#source = source;
    this.#json = json;
    this.#shared = shared;
    this.#leftBytes = totalBytes;
    exchange.owner = this;
  }

  /** Reads on from the source, which has more now. */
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

  /** Gives up in the middle, so that the client notices. */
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

const UNAUTHENTICATED = 16;

/** Errors of the JSON API: an object with the gRPC status, which also decides the HTTP status. */
function statusText(code: number, message: string): string {
  return JSON.stringify({ code, message });
}

/** Answers with this error alone. */
export function reject(exchange: HttpExchange, code: number, message: string): void {
  const headers: HeaderFields =
    code === UNAUTHENTICATED ? { ...JSON_TYPE, "www-authenticate": message.replace(/[^\x20-\x7e]/g, "?") } : JSON_TYPE;
  exchange.respond(httpStatusOf(code), headers, statusText(code, message));
}
