/**
 * An HTTP/1.1 request and its response. connection.ts reads the request, and this class writes the response to the
 * connection's write buffer (`Outbox`).
 */
import type { Duplex } from "node:stream";
import { assert } from "@quorate/platform";
import {
  type BodyReader,
  type ExchangeOwner,
  type HeaderFields,
  type HttpExchange,
  isBodiless,
} from "../http/exchange.ts";
import { type BudgetShare, LARGE_MESSAGE_BYTES } from "../http2/connection-set.ts";
import { Output, SendQueue, SHARED_PIECE_BYTES } from "../http2/output-buffer.ts";
import type { ServerPeer } from "../server/method.ts";
import type { Http1Request } from "./request-head.ts";
import type { ResponseHeadCache } from "./response-head.ts";

/** The parts of an HTTP/1.1 connection that an exchange (one request and its response) uses. */
export interface ExchangeCarrier extends ServerPeer {
  readonly outbox: Outbox;
  readonly unsent: BudgetShare;
  readonly answerHeads: ResponseHeadCache;
  /** The high-water mark: `send` returns false while at least this many bytes are queued. */
  readonly highWaterBytes: number;
  /**
   * Returns the Date and Connection header lines for a response. `mustClose` means that closing the connection delimits
   * the body.
   */
  connectionLines(mustClose: boolean): string;
  /** Schedules a flush. Called after a write to the connection's write buffer (`Outbox`). */
  touched(): void;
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

/** How the end of a streamed response is signaled to the client. */
type Framing = "length" | "chunks" | "none";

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
  #hasBegun = false;
  #framing: Framing = "none";
  /** The number of body bytes that remain to be sent, if the response has a content-length. */
  #leftBytes = 0;

  constructor(request: Http1Request, connection: ExchangeCarrier) {
    this.request = request;
    this.connection = connection;
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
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
    if (this.#hasBegun) {
      // A status has already been sent, so the only way to signal the error is to truncate the response.
      this.cutOff();
      return;
    }
    const { connection } = this;
    const { outbox } = connection;
    const bytes = typeof body === "string" ? Buffer.byteLength(body) : body.length;
    if (!outbox.ensureCapacity(bytes) && body !== OUT_OF_MEMORY_BODY) {
      this.respond(503, PLAIN_TEXT, OUT_OF_MEMORY_BODY);
      return;
    }
    this.isOpen = false;
    const hasBody = this.#mayHaveBody(status);
    const length = isBodiless(status) ? "" : `content-length: ${bytes}\r\n`;
    outbox.putLatin1(`${this.#headLines(status, headers)}${length}${connection.connectionLines(false)}\r\n`);
    if (hasBody && bytes > 0) {
      if (typeof body === "string") outbox.putText(body, bytes);
      else outbox.putShared(body);
    }
    connection.touched();
    connection.answered();
  }

  begin(status: number, headers: HeaderFields): void {
    if (!this.isOpen) return;
    assert(!this.#hasBegun, "an answer is begun once");
    this.#hasBegun = true;
    const { connection, request } = this;
    const length = headers["content-length"];
    let isEndless = false;
    let framing = "";
    if (this.#mayHaveBody(status)) {
      if (length !== undefined) {
        this.#framing = "length";
        this.#leftBytes = Number(length);
      } else if (request.version === "1.1") {
        this.#framing = "chunks";
        framing = "transfer-encoding: chunked\r\n";
      } else isEndless = true;
    } else {
      this.#framing = "length";
    }
    const lines = connection.connectionLines(isEndless);
    connection.outbox.putLatin1(`${this.#headLines(status, headers)}${framing}${lines}\r\n`);
    connection.touched();
    connection.streams();
  }

  send(piece: string | Uint8Array): boolean {
    if (!this.isOpen) return false;
    assert(this.#hasBegun, "pieces are sent after the answer has begun");
    const { connection } = this;
    const { outbox } = connection;
    const bytes = typeof piece === "string" ? Buffer.byteLength(piece) : piece.length;
    if (bytes === 0 || (this.#framing === "length" && this.#leftBytes === 0)) return !this.#isFull();
    if (!(bytes < LARGE_MESSAGE_BYTES ? outbox.ensureCapacity(bytes) : connection.unsent.admits(bytes))) {
      connection.giveUp();
      return false;
    }
    if (this.#framing === "chunks") outbox.putLatin1(`${bytes.toString(16)}\r\n`);
    if (typeof piece === "string") outbox.putText(piece, bytes);
    else outbox.putCopy(piece);
    if (this.#framing === "chunks") outbox.putLatin1("\r\n");
    else if (this.#framing === "length") this.#leftBytes -= bytes;
    // Many connections may get a large piece before the next flush counts it.
    if (bytes >= LARGE_MESSAGE_BYTES) outbox.countHeld();
    connection.touched();
    return !this.#isFull();
  }

  end(): void {
    if (!this.isOpen) return;
    assert(this.#hasBegun, "an answer is begun before it ends");
    if (this.#framing === "length" && this.#leftBytes !== 0) {
      this.cutOff();
      return;
    }
    this.isOpen = false;
    const { connection } = this;
    if (this.#framing === "chunks") connection.outbox.putLatin1("0\r\n\r\n");
    connection.touched();
    connection.answered();
  }

  cutOff(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.connection.cutOff();
  }

  switchTo(headers: HeaderFields): Duplex | null {
    if (!this.isOpen || this.#hasBegun) return null;
    this.isOpen = false;
    this.connection.outbox.putLatin1(`${this.#headLines(101, headers)}\r\n`);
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

  #headLines(status: number, headers: HeaderFields): string {
    return this.connection.answerHeads.linesOf(status, this.commonHeaders, headers);
  }

  #mayHaveBody(status: number): boolean {
    return this.request.method !== "HEAD" && !isBodiless(status);
  }
}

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
  /** Created lazily, when output first has to be queued. */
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
    return (this.#queue?.bytes ?? 0) + this.#output.bytes + this.#socket.writableLength;
  }

  /** True if everything has been handed to the socket. */
  get isEmpty(): boolean {
    return this.#output.bytes === 0 && (this.#queue === null || this.#queue.bytes === 0);
  }

  ensureCapacity(bytes: number): boolean {
    return this.#share.ensureCapacity(bytes);
  }

  /** Appends text of one byte per character. */
  putLatin1(text: string): void {
    if (this.#mustQueue()) {
      this.#append(Buffer.from(text, "latin1"));
      return;
    }
    const output = this.#output;
    output.reserve(text.length);
    output.used += output.slab.write(text, output.used, "latin1");
  }

  /** Appends text as UTF-8. `bytes` is its encoded length. */
  putText(text: string, bytes: number): void {
    if (bytes >= SHARED_PIECE_BYTES || this.#mustQueue()) {
      this.putShared(Buffer.from(text));
      return;
    }
    const output = this.#output;
    output.reserve(bytes);
    output.used += output.slab.write(text, output.used);
  }

  /** Appends a copy of the bytes to the write buffer. */
  putCopy(bytes: Uint8Array): void {
    if (this.#mustQueue()) this.#append(bytes);
    else this.#output.append(bytes, 0, bytes.length);
  }

  /** Appends the bytes without copying them, so they must never change afterwards. */
  putShared(bytes: Uint8Array): void {
    if (bytes.length < SHARED_PIECE_BYTES) {
      this.putCopy(bytes);
      return;
    }
    const shared = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    if (!this.#mustQueue() && bytes.length <= this.#turnBytes) this.#output.appendShared(shared);
    else this.#queued().appendShared(shared);
  }

  /**
   * Writes up to `turnBytes` to the socket. Returns false if another flush is needed in the next event-loop turn,
   * because data remains and the socket is not full.
   */
  flush(): boolean {
    const output = this.#output;
    const queue = this.#queue;
    if (!this.isBlocked) {
      const room = this.#turnBytes - output.bytes;
      if (queue !== null && queue.bytes > 0 && room > 0) queue.moveTo(output, Math.min(queue.bytes, room));
      if (output.bytes > 0 && !output.flush(this.#socket, this.#keepsNothing)) this.isBlocked = true;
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

  /** True if new data must be queued, because the socket is full or earlier data is pending. */
  #mustQueue(): boolean {
    return this.isBlocked || this.#output.bytes >= this.#turnBytes || (this.#queue !== null && this.#queue.bytes > 0);
  }

  #append(bytes: Uint8Array): void {
    this.#queued().append(bytes, 0, bytes.length);
  }

  #queued(): SendQueue {
    this.#queue ??= new SendQueue();
    return this.#queue;
  }
}
