/**
 * A fake HTTP request and response for tests, without a connection. It follows the contract of HttpExchange
 * (packages/rpc). The test sends the body chunk by chunk, and controls when the client reads.
 */
import { PassThrough } from "node:stream";
import type { BodyReader, ExchangeOwner, HeaderFields, HttpExchange, HttpRequest, ServerPeer } from "@quorate/rpc";

/** `send` returns false once this many bytes are queued. */
const HIGH_WATER_BYTES = 64 * 1024;
/** A placeholder socket that all fake requests share. It is never read or written. */
const NO_SOCKET = new PassThrough();

export interface FakeRequest {
  /** The request headers, with lower-case names. */
  readonly headers?: HeaderFields;
  /** The common name of the client certificate. */
  readonly peerCommonName?: string;
  /** The protocol that the TLS handshake has negotiated. */
  readonly alpnProtocol?: string;
  readonly version?: HttpRequest["version"];
}

/** A class, like the real request, so that tests catch code that calls `header` without its `this`. */
class FakeHead implements HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly host = "localhost";
  readonly isTls = false;
  readonly version: HttpRequest["version"];
  readonly #headers: HeaderFields;

  constructor(method: string, target: string, version: HttpRequest["version"], headers: HeaderFields) {
    this.method = method;
    this.target = target;
    this.version = version;
    this.#headers = headers;
  }

  header(name: string): string | undefined {
    return this.#headers[name];
  }

  names(): readonly string[] {
    return Object.keys(this.#headers);
  }
}

export class FakeExchange implements HttpExchange {
  readonly request: HttpRequest;
  readonly connection: ServerPeer;
  owner: ExchangeOwner | null = null;
  commonHeaders: HeaderFields = {};
  /** The response status; 0 until the response has started. */
  status = 0;
  headers: HeaderFields = {};
  /** The part of the response body that the client has read so far. */
  body: Buffer = Buffer.alloc(0);
  isEnded = false;
  isCutOff = false;
  /**
   * If true, the client reads the response immediately. If false, the response stays queued until {@link read} is
   * called.
   */
  isReading = true;
  isBodyPaused = false;
  #queued: Buffer = Buffer.alloc(0);
  #isOwnerWaiting = false;
  #isGone = false;
  #reader: BodyReader | null = null;

  constructor(method: string, target: string, options: FakeRequest = {}) {
    const { alpnProtocol, headers = {}, peerCommonName, version = "1.1" } = options;
    this.request = new FakeHead(method, target, version, headers);
    this.connection = {
      socket: alpnProtocol === undefined ? NO_SOCKET : Object.assign(new PassThrough(), { alpnProtocol }),
      streamCount: 1,
      isClosed: false,
      peerCommonName: peerCommonName ?? null,
      state: undefined,
    };
  }

  /** True once the handler has started reading the request body. */
  get isBodyWanted(): boolean {
    return this.#reader !== null;
  }

  get text(): string {
    return this.body.toString();
  }

  /** Sends a chunk of the request body. */
  upload(piece: string | Uint8Array): this {
    if (this.isOpen) this.#reader?.received(Buffer.from(piece));
    return this;
  }

  /** Ends the request body. */
  uploaded(): this {
    if (this.isOpen) this.#reader?.ended();
    return this;
  }

  /** Simulates the client reading all queued response bytes. */
  read(): void {
    this.body = Buffer.concat([this.body, this.#queued]);
    this.#queued = Buffer.alloc(0);
    if (!this.#isOwnerWaiting || !this.isOpen) return;
    this.#isOwnerWaiting = false;
    this.owner?.drained?.();
  }

  /** Simulates the client disconnecting. */
  leave(): void {
    const wasOpen = this.isOpen;
    this.#isGone = true;
    if (wasOpen) this.owner?.cancelled();
  }

  /** Simulates the client half-closing the connection, which may mean that it has disconnected. */
  closeSide(): void {
    if (this.isOpen) this.owner?.sideClosed?.();
  }

  get isOpen(): boolean {
    return !this.isEnded && !this.isCutOff && !this.#isGone;
  }

  get queuedBytes(): number {
    return this.#queued.length;
  }

  readBody(reader: BodyReader): void {
    this.#reader = reader;
  }

  pauseBody(): void {
    this.isBodyPaused = true;
  }

  resumeBody(): void {
    this.isBodyPaused = false;
  }

  respond(status: number, headers: HeaderFields, body: string | Uint8Array): void {
    if (!this.isOpen) return;
    this.begin(status, { ...headers, "content-length": String(Buffer.byteLength(body)) });
    if (this.request.method !== "HEAD") this.send(body);
    this.end();
  }

  begin(status: number, headers: HeaderFields): void {
    if (!this.isOpen) return;
    this.status = status;
    this.headers = { ...this.commonHeaders, ...headers };
  }

  send(piece: string | Uint8Array): boolean {
    if (!this.isOpen) return false;
    this.#queued = Buffer.concat([this.#queued, Buffer.from(piece)]);
    if (this.isReading) this.read();
    this.#isOwnerWaiting = this.#queued.length >= HIGH_WATER_BYTES;
    return !this.#isOwnerWaiting;
  }

  end(): void {
    this.isEnded = true;
  }

  cutOff(): void {
    this.isCutOff = true;
  }

  switchTo(): null {
    return null;
  }
}
