/** A request over HTTP/1.1 and its answer. connection.ts reads the request, and this class writes the answer into the outbox. */
import type { Duplex } from "node:stream";
import { assert } from "@quorate/platform";
import {
  type BodyReader,
  type ExchangeOwner,
  type HeaderFields,
  type HttpExchange,
  isBodiless,
} from "../http/exchange.ts";
import { BudgetShare, type MemoryBudget } from "../http2/connection-set.ts";
import { Output, SendQueue, SHARED_PIECE_BYTES } from "../http2/output-buffer.ts";
import type { ServerPeer } from "../server/method.ts";
import type { Http1Request } from "./request-head.ts";
import type { ResponseHeadCache } from "./response-head.ts";

/** What an exchange needs of its connection. */
export interface ExchangeCarrier extends ServerPeer {
  readonly outbox: Outbox;
  readonly answerHeads: ResponseHeadCache;
  /** `send` returns false while so much is queued. */
  readonly highWaterBytes: number;
  /** The lines Date and Connection of an answer that begins now. With `mustClose` the connection's end is the answer's end. */
  connectionLines(mustClose: boolean): string;
  /** Something was put into the outbox. */
  touched(): void;
  /** The exchange wants the body, or wants it again. */
  bodyWanted(): void;
  /** The exchange has begun an answer of several pieces, which may take any time. */
  streams(): void;
  answered(): void;
  /** Closes the connection so that the client notices that the answer is not whole. */
  cutOff(): void;
  /** Closes the connection soon, but not within this call, and then tells the exchange. */
  giveUp(): void;
  /** Gives the socket away. */
  handOver(): Duplex;
}

/** How the client finds the end of an answer that was begun. */
type Framing = "length" | "chunks" | "none";

const OUT_OF_MEMORY_BODY = "too many responses are waiting to be read\n";

export class Http1Exchange implements HttpExchange {
  readonly request: Http1Request;
  readonly connection: ExchangeCarrier;
  isOpen = true;
  owner: ExchangeOwner | null = null;
  commonHeaders: HeaderFields = NO_HEADERS;
  /** Gets the body; null until somebody wants it. */
  reader: BodyReader | null = null;
  isBodyPaused = false;
  /** `send` has returned false, and the owner waits to be told. */
  isOwnerWaiting = false;
  #hasBegun = false;
  #framing: Framing = "none";
  /** With a length: what has yet to be sent. */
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
      // The client has been told another status, and can only learn that the answer is not whole.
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
    if (!outbox.ensureCapacity(bytes)) {
      connection.giveUp();
      return false;
    }
    if (this.#framing === "chunks") outbox.putLatin1(`${bytes.toString(16)}\r\n`);
    if (typeof piece === "string") outbox.putText(piece, bytes);
    else outbox.putCopy(piece);
    if (this.#framing === "chunks") outbox.putLatin1("\r\n");
    else if (this.#framing === "length") this.#leftBytes -= bytes;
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

  /** The client has gone. */
  gone(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.owner?.cancelled();
  }

  /** The client has closed its side. */
  sideClosed(): void {
    if (this.isOpen) this.owner?.sideClosed?.();
  }

  /** Much of what was queued has left. */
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
 * What an HTTP/1.1 connection has yet to write. Small pieces are put together in one slab, so that a turn's answers take one write.
 * What the socket cannot take waits in a queue, of which each flush writes a part: a large answer never holds the event loop.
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
  /** Made when the socket is full for the first time. */
  #queue: SendQueue | null = null;

  /** `keepsNothing`: see `Output.flush`. `onEvicted` is called if others need the memory that is held here. */
  constructor(socket: Duplex, keepsNothing: boolean, turnBytes: number, unsent: MemoryBudget, onEvicted: () => void) {
    this.#socket = socket;
    this.#keepsNothing = keepsNothing;
    this.#turnBytes = turnBytes;
    this.#share = new BudgetShare(unsent, onEvicted);
  }

  /** Bytes that have not left for the client. */
  get bytes(): number {
    return (this.#queue?.bytes ?? 0) + this.#output.bytes + this.#socket.writableLength;
  }

  /** Nothing is left to be given to the socket. */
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

  /** Appends text as UTF-8, which takes `bytes`. */
  putText(text: string, bytes: number): void {
    if (bytes >= SHARED_PIECE_BYTES || this.#mustQueue()) {
      this.putShared(Buffer.from(text));
      return;
    }
    const output = this.#output;
    output.reserve(bytes);
    output.used += output.slab.write(text, output.used);
  }

  /** Appends a copy. */
  putCopy(bytes: Uint8Array): void {
    if (this.#mustQueue()) this.#append(bytes);
    else this.#output.append(bytes, 0, bytes.length);
  }

  /** Appends bytes that must never change afterwards. */
  putShared(bytes: Uint8Array): void {
    if (bytes.length < SHARED_PIECE_BYTES) {
      this.putCopy(bytes);
      return;
    }
    const shared = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    if (!this.#mustQueue() && bytes.length <= this.#turnBytes) this.#output.appendShared(shared);
    else this.#queued().appendShared(shared);
  }

  /** Writes as much as a turn may. False if there is more to write, and the socket can take it in the next turn. */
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

  /** Tells the budget how much is held. */
  countHeld(): void {
    const share = this.#share;
    const held = this.isBlocked || !this.isEmpty ? this.bytes : 0;
    if (held !== share.heldBytes) share.change(held - share.heldBytes);
  }

  clear(): void {
    this.#output.clear();
    this.#queue = null;
    this.#share.change(-this.#share.heldBytes);
  }

  /** Whether what comes next must wait behind the queue, or for the socket. */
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
