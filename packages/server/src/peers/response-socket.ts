/**
 * A connection for one HTTP request, on which the caller can read the answer's body itself instead of getting it from
 * node:http. http still writes the request and reads the head of the answer. A stream between members is a body without
 * end, and http would pass each of its small pieces through a parser and a queue; without these, a put to three members
 * takes a few per cent less time (docs/internals/decisions/0007-stream-bodies-past-http.md).
 *
 *   head ── CRLF CRLF ──▶ undecided ──┬─ takeBody ──▶ taken: every further byte is the taker's
 *   (bytes go to http)                ├─ leaveBody ─▶ leaving ── next tick ──▶ left: http's for good
 *                                     └─ neither, during http's "response" event: destroyed
 *
 * http sees every byte up to the end of the first head, and all or nothing of what follows. If the connection breaks,
 * the request emits "error" and "close" as usual, whoever reads the body.
 */
import type { OnReadOpts, Socket } from "node:net";
import { Duplex } from "node:stream";
import { ChunkedBody } from "@quorate/rpc";

export interface BodyConsumer {
  /** Gets a piece of the body, transferred. Returns false to get no more; it has then ended the request itself. */
  received(piece: Buffer): boolean;
  /**
   * The body is complete ("EOF"), or the other side closed the connection inside it ("unexpected EOF"), or it is
   * malformed. Called at most once. Destroying the request is left to the taker.
   */
  ended(reason: string): void;
}

/** Opens the connection. What it reads comes through `onread` if its kind of socket can do that, else as "data" events. */
export type Connect = (onread: OnReadOpts) => Socket;

const READ_BYTES = 64 * 1024;
/** Small reads are copied into shared pieces of memory of this size. */
const SLAB_BYTES = 16 * 1024;

type State = "head" | "undecided" | "taken" | "leaving" | "left";

export class ResponseSocket extends Duplex {
  readonly #socket: Socket;
  #state: State = "head";
  /** How many bytes of CR LF CR LF the last bytes matched. */
  #matched = 0;
  /** Bytes after the head that arrived before it was decided who reads the body. */
  #waiting: Buffer[] = [];
  /** The other side sends nothing more. */
  #isEnded = false;
  #consumer: BodyConsumer | null = null;
  #slab: Buffer = Buffer.alloc(0);
  #slabUsed = 0;
  readonly #body = new ChunkedBody();

  constructor(connect: Connect) {
    super();
    const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
    const socket = connect({
      buffer,
      callback: (length) => {
        const kept = this.#allocate(length);
        buffer.copy(kept, 0, 0, length);
        this.#received(kept);
        return true;
      },
    });
    this.#socket = socket;
    for (const event of ["connect", "secureConnect", "timeout"]) socket.on(event, () => this.emit(event));
    // Only sockets that do not support `onread`, such as TLS ones, emit this.
    socket.on("data", (bytes: Buffer) => this.#received(bytes));
    socket.on("end", () => this.#ended());
    socket.on("error", (error) => this.destroy(error));
    socket.on("close", () => {
      // After a proper end http may still have to read what was pushed.
      if (!this.#isEnded) this.destroy();
    });
  }

  /**
   * Gives the body, which must be in chunked encoding, to the taker. Call it during http's "response" event. If http
   * emitted that before the head had ended, the connection is destroyed with an error.
   */
  takeBody(consumer: BodyConsumer): void {
    if (this.#state !== "undecided") return void this.destroy(new Error(NO_HEAD));
    this.#state = "taken";
    this.#consumer = consumer;
    for (const bytes of this.#waiting.splice(0)) this.#read(bytes);
  }

  /** Leaves the body to http, which gets it once its "response" event, during which this is called, is over. */
  leaveBody(): void {
    if (this.#state !== "undecided") return;
    this.#state = "leaving";
    process.nextTick(() => {
      this.#state = "left";
      for (const bytes of this.#waiting.splice(0)) this.push(bytes);
      if (this.#isEnded) this.push(null);
    });
  }

  get connecting(): boolean {
    return this.#socket.connecting;
  }

  get bytesRead(): number {
    return this.#socket.bytesRead;
  }

  get bytesWritten(): number {
    return this.#socket.bytesWritten;
  }

  setTimeout(ms: number, onTimeout?: () => void): this {
    this.#socket.setTimeout(ms);
    if (onTimeout !== undefined) this.once("timeout", onTimeout);
    return this;
  }

  /**
   * Memory for the bytes of one read. Small reads of this connection share a slab, because they are mostly kept
   * and released together. Buffer's own pool is shared by everything, and the longest kept entry of the log
   * would keep a slab of it alive.
   */
  #allocate(length: number): Buffer {
    if (length > SLAB_BYTES / 4) return Buffer.allocUnsafeSlow(length);
    if (this.#slabUsed + length > this.#slab.length) {
      this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
      this.#slabUsed = 0;
    }
    const start = this.#slabUsed;
    this.#slabUsed += length;
    return this.#slab.subarray(start, this.#slabUsed);
  }

  /** Nothing to do: bytes are pushed as they arrive, because heads and the bodies that are left to http are small. */
  override _read(): void {}

  override _write(bytes: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#socket.write(bytes, done);
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#socket.end(done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#waiting = [];
    this.#consumer = null;
    this.#socket.destroy();
    done(error);
  }

  #received(bytes: Buffer): void {
    if (this.destroyed) return;
    if (this.#state === "taken") this.#read(bytes);
    else if (this.#state === "leaving") this.#waiting.push(bytes);
    else if (this.#state === "left") this.push(bytes);
    else this.#readHead(bytes);
  }

  /** http emits "response" while it is given the last byte of the head; it is then that the request's owner decides. */
  #readHead(bytes: Buffer): void {
    const end = this.#headEnd(bytes);
    if (end < 0) return void this.push(bytes);
    this.#state = "undecided";
    if (end < bytes.length) this.#waiting.push(bytes.subarray(end));
    this.push(bytes.subarray(0, end));
    // For an answer that only announces another one (1xx), http emits no "response", so nobody has decided.
    if (this.#state === "undecided") this.destroy(new Error(NO_HEAD));
  }

  /** The offset behind the head's end; -1 if these bytes do not hold it. */
  #headEnd(bytes: Buffer): number {
    for (let i = 0; i < bytes.length; i++) {
      const byte = bytes[i]!;
      if (byte === HEAD_END[this.#matched]) this.#matched++;
      else this.#matched = byte === HEAD_END[0] ? 1 : 0;
      if (this.#matched === HEAD_END.length) return i + 1;
    }
    return -1;
  }

  #read(bytes: Buffer): void {
    const body = this.#body;
    let at = 0;
    while (at < bytes.length && !body.isDone) {
      at = body.read(bytes, at);
      if (at < 0) return this.#notifyEnd("malformed chunked encoding");
      const { pieceStart, pieceEnd } = body;
      if (pieceStart === pieceEnd) continue;
      const piece = pieceEnd - pieceStart === bytes.length ? bytes : bytes.subarray(pieceStart, pieceEnd);
      if (this.#consumer?.received(piece) !== true) return;
    }
    if (body.isDone) this.#notifyEnd("EOF");
  }

  #ended(): void {
    this.#isEnded = true;
    if (this.#state === "taken") this.#notifyEnd("unexpected EOF");
    else if (this.#state === "head" || this.#state === "left") this.push(null);
  }

  #notifyEnd(reason: string): void {
    const consumer = this.#consumer;
    this.#consumer = null;
    consumer?.ended(reason);
  }
}

const HEAD_END = [13, 10, 13, 10];
const NO_HEAD = "the received bytes are not an HTTP response head";
