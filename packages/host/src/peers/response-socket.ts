/**
 * A socket for one HTTP request that lets the caller read the response body directly, bypassing node:http. node:http
 * still writes the request and parses the response head. A stream between members is an endless body, and node:http
 * would pass each small chunk through a parser and a queue. Bypassing both makes a put to three members a few percent
 * faster (docs/internals/decisions/0007-peer-streams-bypass-node-http.md).
 *
 *   head ── CRLF CRLF ──▶ undecided ──┬─ takeBody ──▶ taken: all further bytes go to the consumer
 *   (bytes go to http)                ├─ leaveBody ─▶ leaving ── next tick ──▶ left: all further bytes go to http
 *                                     └─ neither, during http's "response" event: destroyed
 *
 * node:http sees every byte up to the end of the first head, and either all or none of the rest. If the connection
 * breaks, the request emits "error" and "close" as usual, regardless of who reads the body.
 */
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { ChunkedBody } from "@quorate/rpc";
import type { SharedReadBuffer } from "../system/socket-fast-path.ts";

export interface BodyConsumer {
  /**
   * Receives a chunk of the body and takes ownership of it. Returns false to stop the reading. A consumer that returns
   * false must already have destroyed the request.
   */
  received(piece: Buffer): boolean;
  /**
   * Called at most once, when the body is complete ("EOF"), the peer closed the connection mid-body ("unexpected EOF"),
   * or the body is malformed. The consumer must destroy the request.
   */
  ended(reason: string): void;
}

/** Small reads are copied into shared slabs of this size. */
const SLAB_BYTES = 16 * 1024;

type State = "head" | "undecided" | "taken" | "leaving" | "left";

export class ResponseSocket extends Duplex {
  readonly #socket: Socket;
  #state: State = "head";
  /** The number of bytes of the header terminator CR LF CR LF that the most recent input has matched. */
  #matched = 0;
  /** Body bytes that arrived before the caller chose who reads the body. */
  #waiting: Buffer[] = [];
  /** True once the peer has closed its side of the connection. */
  #isEnded = false;
  #consumer: BodyConsumer | null = null;
  #slab: Buffer = Buffer.alloc(0);
  #slabUsed = 0;
  readonly #body = new ChunkedBody();

  /** `socket` is still connecting. It may share `readBuffer` with any others, because each read is copied first. */
  constructor(socket: Socket, readBuffer: Pick<SharedReadBuffer, "attach">) {
    super();
    this.#socket = socket;
    const receive = (borrowed: Buffer): void => {
      const kept = this.#allocate(borrowed.length);
      kept.set(borrowed);
      this.#received(kept);
    };
    // Until the connection is established, Node may replace the socket's handle to try another address.
    socket.once("encrypted" in socket ? "secureConnect" : "connect", () => readBuffer.attach(socket, { receive }));
    for (const event of ["connect", "secureConnect", "timeout"]) socket.on(event, () => this.emit(event));
    socket.on("data", (bytes: Buffer) => this.#received(bytes));
    socket.on("end", () => this.#ended());
    socket.on("error", (error) => this.destroy(error));
    socket.on("close", () => {
      // Do not destroy this socket after a clean EOF, because node:http might still have to read the buffered bytes.
      if (!this.#isEnded) this.destroy();
    });
  }

  /**
   * Hands the body, which must use chunked encoding, to the consumer. Call it during the "response" event. If node:http
   * emitted that event before the head was complete, the connection is destroyed with an error.
   */
  takeBody(consumer: BodyConsumer): void {
    if (this.#state !== "undecided") return void this.destroy(new Error(NO_HEAD));
    this.#state = "taken";
    this.#consumer = consumer;
    for (const bytes of this.#waiting.splice(0)) this.#read(bytes);
  }

  /** Leaves the body to node:http. Call it during the "response" event; the body is delivered after that event. */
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
   * Allocates memory for one read. Small reads of this connection share a slab, because they are usually retained and
   * released together. Buffer's own pool is not used, because the whole process shares it, and a long-lived Raft log
   * entry would keep one of the pool's slabs from being freed.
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

  /**
   * Does nothing, because bytes are pushed as they arrive, without backpressure. Backpressure is unnecessary here:
   * response heads are small, and so are the bodies that node:http reads.
   */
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

  /**
   * node:http emits "response" synchronously when it receives the last byte of the head. The caller chooses the body's
   * reader in that event.
   */
  #readHead(bytes: Buffer): void {
    const end = this.#headEnd(bytes);
    if (end < 0) return void this.push(bytes);
    this.#state = "undecided";
    if (end < bytes.length) this.#waiting.push(bytes.subarray(end));
    this.push(bytes.subarray(0, end));
    // For an informational response (1xx), node:http emits no "response" event, so no reader was chosen.
    if (this.#state === "undecided") this.destroy(new Error(NO_HEAD));
  }

  /** Returns the offset just past the end of the response head, or -1 if the head does not end in these bytes. */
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
