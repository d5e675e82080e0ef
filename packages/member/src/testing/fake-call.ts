/**
 * A fake client call without a connection. It records the service's responses, and reads them as slowly as the test
 * wants. It follows the contract of ServerCall (rpc/src/server/method.ts), with the same limits as a real connection.
 */
import { PassThrough } from "node:stream";
import { assert } from "@quorate/platform";
import { type BodySource, type CallOwner, Inbox, type ServerCall, type ServerPeer } from "@quorate/rpc";

/** `send` returns false once at least this many bytes are queued, as on a connection with default limits. */
const HIGH_WATER_BYTES = 256 * 1024;
/** A placeholder socket for all fake calls. It is never read or written. */
const NO_SOCKET = new PassThrough();

export class FakeCall implements ServerCall {
  readonly path: string;
  /**
   * If many responses end in the same bytes, that tail is shared instead of copied when it has at least this size. The
   * value is about the same as for real gRPC calls, so that services take the same code paths.
   */
  readonly sharedTailBytesMin = 4096;
  /** The test may set `peerCommonName`, the name in the client's certificate. */
  readonly connection: ServerPeer & { peerCommonName: string | null } = {
    socket: NO_SOCKET,
    streamCount: 1,
    isClosed: false,
    peerCommonName: null,
    state: undefined,
  };
  deadlineMs: number = Number.POSITIVE_INFINITY;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  isRead = false;
  isCarriedOut = false;
  /** Receives the client's messages if the method is a stream. */
  readonly inbox: Inbox = new Inbox(this, null);
  /** The complete response messages, in order. */
  readonly messages: Buffer[] = [];
  /** The headers that the service has sent with `sendHeader`. */
  readonly headers: Record<string, string> = {};
  /** The call's final status, where code 0 means success; null while the call is open. */
  status: { readonly code: number; readonly message: string } | null = null;
  /** True if the server reset the call in the middle of its response. */
  wasReset = false;
  /** True if the client reads everything immediately. If false, responses stay queued until {@link take}. */
  isReading = true;
  /** Called after each complete message. */
  onMessage: (() => void) | null = null;
  /** Called once, when the server has finished the call and the whole response has arrived. */
  onEnd: (() => void) | null = null;
  /** Called when the server resets the call. */
  onReset: (() => void) | null = null;
  #queuedBytes = 0;
  #isOwnerWaiting = false;
  #isGone = false;
  /**
   * The unfinished part of the last {@link pull}: how many chunks are still to be read once the response has more data,
   * and their maximum size.
   */
  #wanted = { count: 0, maxBytes: 0 };
  #source: { readonly body: BodySource; left: number; readonly pieces: Buffer[] } | null = null;
  readonly #metadata: Readonly<Record<string, string>>;

  constructor(path: string, metadata: Readonly<Record<string, string>> = {}) {
    this.path = path;
    this.#metadata = metadata;
  }

  get peerCommonName(): string | null {
    return this.connection.peerCommonName;
  }

  get isOpen(): boolean {
    return this.status === null && !this.#isGone;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  metadata(name: string): string | undefined {
    return this.#metadata[name];
  }

  metadataBytes(name: string): Uint8Array | undefined {
    const value = this.#metadata[name];
    return value === undefined ? undefined : Buffer.from(value, "latin1");
  }

  sendHeader(name: string, value: string): void {
    if (this.isOpen && this.messages.length === 0 && Object.keys(this.headers).length === 0) this.headers[name] = value;
  }

  respond(buffer: Uint8Array, start: number, end: number): void {
    if (!this.isOpen) return;
    this.messages.push(Buffer.from(buffer.subarray(start, end)));
    this.status = { code: 0, message: "" };
    this.onEnd?.();
  }

  respondFrom(totalBytes: number, body: BodySource): void {
    if (!this.isOpen) {
      body.released?.();
      return;
    }
    this.status = { code: 0, message: "" };
    this.#source = { body, left: totalBytes, pieces: [] };
    if (this.isReading) this.pull(Number.POSITIVE_INFINITY);
  }

  cutOff(): void {
    const source = this.#source;
    this.#isGone = true;
    this.wasReset = true;
    this.inbox.close();
    this.#source = null;
    source?.body.released?.();
    this.onReset?.();
  }

  resume(): void {
    const { count, maxBytes } = this.#wanted;
    this.pull(count, maxBytes);
  }

  /**
   * Reads up to `count` chunks of a large response, each of at most `maxBytes`. If a chunk is not available yet, the
   * reading continues when that chunk arrives.
   */
  pull(count: number, maxBytes: number = 16 * 1024): void {
    for (let i = 0; i < count && this.#source !== null; i++) {
      const source = this.#source;
      const piece = source.body.read(Math.min(maxBytes, source.left));
      if (piece === null) {
        this.#wanted = { count: count - i, maxBytes };
        return;
      }
      assert(piece.length > 0 && piece.length <= Math.min(maxBytes, source.left), "a piece has 1 to maxBytes bytes");
      source.pieces.push(Buffer.from(piece));
      source.left -= piece.length;
      if (source.left > 0) continue;
      this.messages.push(Buffer.concat(source.pieces));
      this.#source = null;
      source.body.released?.();
      this.onEnd?.();
    }
  }

  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (!this.isOpen) return false;
    return this.#sent(Buffer.from(buffer.subarray(start, end)));
  }

  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean {
    if (!this.isOpen) return false;
    return this.#sent(Buffer.concat([head.subarray(headStart, headEnd), tail]));
  }

  sendPieces(head: Uint8Array, headStart: number, headEnd: number, tail: readonly Uint8Array[]): boolean {
    return this.sendShared(head, headStart, headEnd, Buffer.concat(tail));
  }

  awaitDrain(): void {
    this.#isOwnerWaiting = true;
  }

  pauseMessages(): void {
    this.inbox.pause();
  }

  resumeMessages(): void {
    this.inbox.resume();
  }

  end(): void {
    this.fail(0, "");
  }

  fail(code: number, message: string): void {
    if (!this.isOpen) return;
    this.status = { code, message };
    this.inbox.close();
    this.onEnd?.();
  }

  holdSlot(): void {}

  releaseSlot(): void {}

  /** Drains the queue down to `leftBytes`, and notifies the call's owner if it was waiting for a drain. */
  take(leftBytes = 0): void {
    this.#queuedBytes = Math.min(this.#queuedBytes, leftBytes);
    if (!this.#isOwnerWaiting) return;
    this.#isOwnerWaiting = false;
    if (this.isOpen) this.owner?.drained?.(this);
  }

  /** Simulates a client that cancels the call or disconnects. */
  cancel(reason: "cancelled" | "deadline" | "connection" = "cancelled"): void {
    if (this.#isGone) return;
    const wasOpen = this.isOpen;
    this.#isGone = true;
    this.inbox.close();
    const source = this.#source;
    this.#source = null;
    source?.body.released?.();
    if (wasOpen) this.owner?.cancelled(this, reason);
  }

  #sent(message: Buffer): boolean {
    this.messages.push(message);
    this.onMessage?.();
    if (this.isReading) return true;
    this.#queuedBytes += message.length;
    if (this.#queuedBytes < HIGH_WATER_BYTES) return true;
    this.#isOwnerWaiting = true;
    return false;
  }
}
