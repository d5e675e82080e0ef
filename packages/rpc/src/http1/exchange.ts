/**
 * An HTTP/1.1 request and its response. connection.ts reads the request. This class passes the response to node:http,
 * which writes it to the connection's write buffer (`Outbox`) before each method returns.
 */
import type { Duplex } from "node:stream";
import { assert, NO_BYTES } from "@quorate/platform";
import {
  type BodyReader,
  type ExchangeOwner,
  type HeaderFields,
  type HttpExchange,
  isBodiless,
} from "../http/exchange.ts";
import { fieldValue } from "../http/response-fields.ts";
import { type BudgetShare, LARGE_MESSAGE_BYTES } from "../http2/connection-set.ts";
import { Output, SendQueue, SHARED_PIECE_BYTES } from "../http2/output-buffer.ts";
import type { ServerPeer } from "../server/method.ts";
import type { Http1Request } from "./request-parser.ts";

/** The parts of an HTTP/1.1 connection that an exchange (one request and its response) uses. */
export interface ExchangeCarrier extends ServerPeer {
  readonly outbox: Outbox;
  readonly unsent: BudgetShare;
  /** The high-water mark: `send` returns false while at least this many bytes are queued. */
  readonly highWaterBytes: number;
  /** Appends the Date and Connection headers. `mustClose` means that closing the connection delimits the body. */
  addConnectionFields(fields: string[], mustClose: boolean): void;
  /** Starts or resumes delivery of the request body. */
  bodyWanted(): void;
  /** Reports that a streamed response has begun, which may last indefinitely. */
  streams(): void;
  answered(): void;
  /** Closes the connection so that the client can detect that the response is truncated. */
  cutOff(): void;
  /** Closes the connection asynchronously, and then notifies the request handler that the request was cancelled. */
  giveUp(): void;
  /** Transfers ownership of the socket to the caller. */
  handOver(): Duplex;
}

const OUT_OF_MEMORY_BODY = "too many responses are waiting to be read\n";

export class Http1Exchange implements HttpExchange {
  readonly request: Http1Request;
  readonly connection: ExchangeCarrier;
  isOpen = true;
  owner: ExchangeOwner | null = null;
  commonHeaders: HeaderFields = NO_HEADERS;
  /** Receives the request body; null until `readBody` is called. */
  reader: BodyReader | null = null;
  isBodyPaused = false;
  /** True if `send` returned false, so the request handler is waiting for its `drained` callback. */
  isOwnerWaiting = false;
  /** The number of body bytes that remain to be sent; infinite if a streamed response has no content-length. */
  #leftBytes = 0;

  constructor(request: Http1Request, connection: ExchangeCarrier) {
    this.request = request;
    this.connection = connection;
  }

  get hasBegun(): boolean {
    return this.request.response.headersSent;
  }

  get queuedBytes(): number {
    return this.isOpen ? this.connection.outbox.bytes : 0;
  }

  readBody(reader: BodyReader): void {
    if (!this.isOpen) return;
    this.reader = reader;
    this.connection.bodyWanted();
  }

  pauseBody(): void {
    this.isBodyPaused = true;
  }

  resumeBody(): void {
    if (!this.isBodyPaused) return;
    this.isBodyPaused = false;
    if (this.isOpen) this.connection.bodyWanted();
  }

  respond(status: number, headers: HeaderFields, body: string | Uint8Array): void {
    if (!this.isOpen) return;
    if (this.hasBegun) {
      // A status has already been sent, so the only way to signal the error is to truncate the response.
      this.cutOff();
      return;
    }
    // With a string as the body, node:http would encode the headers as UTF-8 too.
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    if (!this.connection.outbox.ensureCapacity(bytes.length) && body !== OUT_OF_MEMORY_BODY) {
      this.respond(503, PLAIN_TEXT, OUT_OF_MEMORY_BODY);
      return;
    }
    this.isOpen = false;
    const fields = this.#fieldsOf(headers);
    if (!isBodiless(status)) fields.push("content-length", `${bytes.length}`);
    this.connection.addConnectionFields(fields, false);
    this.request.response.writeHead(status, fields).end(bytes);
    this.connection.answered();
  }

  begin(status: number, headers: HeaderFields): void {
    if (!this.isOpen) return;
    assert(!this.hasBegun, "an answer is begun once");
    const { connection, request } = this;
    const { response } = request;
    const hasBody = request.method !== "HEAD" && !isBodiless(status);
    this.#leftBytes = hasBody ? Number(headers["content-length"] ?? ENDLESS) : 0;
    const fields = this.#fieldsOf(headers);
    connection.addConnectionFields(fields, this.#leftBytes === ENDLESS && request.version === "1.0");
    response.writeHead(status, fields);
    if (hasBody) this.#write(NO_BYTES);
    else response.flushHeaders();
    connection.streams();
  }

  send(piece: string | Uint8Array): boolean {
    if (!this.isOpen) return false;
    assert(this.hasBegun, "pieces are sent after the answer has begun");
    if (piece.length === 0 || this.#leftBytes === 0) return !this.#isFull();
    const { connection } = this;
    const bytes = Buffer.from(piece);
    const isLarge = bytes.length >= LARGE_MESSAGE_BYTES;
    if (!(isLarge ? connection.unsent.admits(bytes.length) : connection.outbox.ensureCapacity(bytes.length))) {
      connection.giveUp();
      return false;
    }
    this.#leftBytes -= bytes.length;
    this.#write(bytes);
    // Many connections may get a large piece before the next flush counts it.
    if (isLarge) connection.outbox.countHeld();
    return !this.#isFull();
  }

  end(): void {
    if (!this.isOpen) return;
    assert(this.hasBegun, "an answer is begun before it ends");
    if (this.#leftBytes !== 0 && this.#leftBytes !== ENDLESS) {
      this.cutOff();
      return;
    }
    this.isOpen = false;
    this.request.response.end();
    this.connection.answered();
  }

  cutOff(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.connection.cutOff();
  }

  switchTo(headers: HeaderFields): Duplex | null {
    if (!this.isOpen || this.hasBegun) return null;
    this.isOpen = false;
    this.request.response.writeHead(101, this.#fieldsOf(headers)).end();
    return this.connection.handOver();
  }

  /** Called when the client has disconnected. */
  gone(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.owner?.cancelled();
  }

  /** Called when the client has half-closed. */
  sideClosed(): void {
    if (this.isOpen) this.owner?.sideClosed?.();
  }

  /** Called when the send queue has drained below half the high-water mark. */
  drained(): void {
    this.isOwnerWaiting = false;
    if (this.isOpen) this.owner?.drained?.();
  }

  #isFull(): boolean {
    const { outbox, highWaterBytes } = this.connection;
    if (outbox.bytes >= highWaterBytes) this.isOwnerWaiting = true;
    return this.isOwnerWaiting;
  }

  /** Returns the names and values of the response's headers, in turns. */
  #fieldsOf(headers: HeaderFields): string[] {
    const fields: string[] = [];
    for (const name in this.commonHeaders) fields.push(name, fieldValue(this.commonHeaders[name]!));
    for (const name in headers) fields.push(name, fieldValue(headers[name]!));
    return fields;
  }

  #write(bytes: Uint8Array): void {
    const { response } = this.request;
    // Unless the stream is corked here, node:http keeps the bytes until the next tick, hidden from the memory limit.
    response.socket!.cork();
    response.write(bytes);
    response.socket!.uncork();
  }
}

const ENDLESS: number = Number.POSITIVE_INFINITY;
const NO_HEADERS: HeaderFields = {};
const PLAIN_TEXT: HeaderFields = { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" };

/**
 * The write buffer of an HTTP/1.1 connection. Small pieces are copied into one buffer, so the responses of an
 * event-loop turn need only one socket write. Data that the socket cannot accept is queued. Each flush writes at most
 * `turnBytes` of the queue, so a large response never blocks the event loop.
 *
 *    queue: │ waiting for the client to read ─ ─ ─ ─│ ──turnBytes per flush──▶ output ──▶ socket
 */
export class Outbox {
  /** The socket is full: nothing is written until it emits "drain". */
  isBlocked = false;
  readonly #output: Output = new Output();
  readonly #socket: Duplex;
  readonly #keepsNothing: boolean;
  readonly #turnBytes: number;
  readonly #share: BudgetShare;
  /** This buffer's part of `#share`, which also counts the messages of in-process calls. */
  #countedBytes = 0;
  /** Null while nothing is queued, so that an idle connection holds no buffer. */
  #queue: SendQueue | null = null;

  /** `keepsNothing` is true if the socket holds no reference to bytes that it has written (see `Output.flush`). */
  constructor(socket: Duplex, keepsNothing: boolean, turnBytes: number, share: BudgetShare) {
    this.#socket = socket;
    this.#keepsNothing = keepsNothing;
    this.#turnBytes = turnBytes;
    this.#share = share;
  }

  /** The number of bytes not yet sent to the client. */
  get bytes(): number {
    return (this.#queue?.bytes ?? 0) + this.#socket.writableLength;
  }

  /** True if everything has been handed to the socket. */
  get isEmpty(): boolean {
    return this.#queue === null;
  }

  ensureCapacity(bytes: number): boolean {
    return this.#share.ensureCapacity(bytes);
  }

  /** Appends the bytes. Large pieces are not copied, so they must never change afterwards. */
  put(bytes: Buffer): void {
    this.#queue ??= new SendQueue();
    if (bytes.length < SHARED_PIECE_BYTES) this.#queue.append(bytes, 0, bytes.length);
    else this.#queue.appendShared(bytes);
  }

  /**
   * Writes up to `turnBytes` to the socket. Returns false if another flush is needed in the next event-loop turn,
   * because data remains and the socket is not full.
   */
  flush(): boolean {
    const queue = this.#queue;
    if (queue !== null && !this.isBlocked) {
      queue.moveTo(this.#output, Math.min(queue.bytes, this.#turnBytes));
      if (queue.bytes === 0) this.#queue = null;
      this.isBlocked = !this.#output.flush(this.#socket, this.#keepsNothing);
    }
    this.countHeld();
    return this.isBlocked || this.isEmpty;
  }

  /** Counts this connection's buffered bytes against the server's memory limit for unread responses. */
  countHeld(): void {
    this.#count(this.isBlocked || !this.isEmpty ? this.bytes : 0);
  }

  clear(): void {
    this.#output.clear();
    this.#queue = null;
    this.#count(0);
  }

  #count(bytes: number): void {
    this.#share.change(bytes - this.#countedBytes);
    this.#countedBytes = bytes;
  }
}
