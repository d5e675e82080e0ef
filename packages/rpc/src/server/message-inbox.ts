/**
 * Backpressure for the messages of a client stream. Every ServerCall implementation passes streamed messages through an
 * inbox, which implements `pauseMessages` and `resumeMessages`.
 *
 *   transport ── message ─┬─ not paused, nothing buffered ──────────────────────────────▶ the method's handler
 *       ▲                 └─ otherwise: buffered, and the transport stops reading ── resumed ──┘
 *       └──────────────── resumes reading when the buffer is empty
 *
 * Invariants:
 *  - the handler receives the messages in order, and the half-close after the last message;
 *  - the handler receives nothing while the inbox is paused, and nothing after `close`;
 *  - the buffer holds only what was in flight when the transport stopped reading: over HTTP/2, one stream window.
 */
import { assert, NO_BYTES } from "@quorate/platform";
import type { Method, ServerCall, StreamHandler } from "./method.ts";

/**
 * The transport (such as an HTTP/2 stream) that delivers a client's streamed messages to an `Inbox`, the buffer that
 * holds them while the service is paused.
 */
export interface InboxSource {
  /**
   * Called when the buffer of undelivered messages must grow from `oldBytes` to `bytes`. The transport must stop
   * reading from the client, and account for the memory. If its memory limit is reached, the transport fails the call,
   * notifies the service and returns false.
   */
  inboxGrows(bytes: number, oldBytes: number): boolean;
  /**
   * Called when the buffer of undelivered messages, of size `bytes`, is freed. The transport resumes reading from the
   * client if the call is still open.
   */
  inboxEmptied(bytes: number): void;
}

/** Each buffered message is preceded by its length. */
const LENGTH_BYTES = 4;
const FIRST_BYTES = 256;

export class Inbox implements StreamHandler {
  readonly #call: ServerCall;
  readonly #source: InboxSource | null;
  /** The service's handler for the client's messages. Null before `open` has returned, and after `close`. */
  #handler: StreamHandler | null = null;
  #pauseCount = 0;
  /** The buffered messages are in [#start, #end). */
  #buffer: Buffer = NO_BYTES;
  #start = 0;
  #end = 0;
  #isHalfCloseDue = false;
  #isDelivering = false;

  /**
   * `source` is the transport that delivers the client's messages. It is null if the messages come from this process,
   * which cannot be slowed down.
   */
  constructor(call: ServerCall, source: InboxSource | null) {
    this.#call = call;
    this.#source = source;
  }

  /** Calls the method's `open`, which may pause or complete the call synchronously. */
  open(method: Extract<Method, { readonly kind: "stream" }>): void {
    const handler = method.open(this.#call);
    if (this.#call.isOpen) this.#handler = handler;
  }

  /** True while undelivered messages are buffered. The transport must not read from the client during that time. */
  get isBuffering(): boolean {
    return this.#buffer.length > 0;
  }

  /** Delivers or buffers a message. Hot path: see bench/echo.ts. */
  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (this.#pauseCount === 0 && this.#end === 0) this.#handler?.message(call, buffer, start, end);
    else if (this.#handler !== null) this.#add(buffer, start, end);
  }

  halfClosed(): void {
    this.#isHalfCloseDue = true;
    this.#deliver();
  }

  /** See {@link ServerCall.pauseMessages}. */
  pause(): void {
    this.#pauseCount++;
  }

  /** See {@link ServerCall.resumeMessages}. */
  resume(): void {
    assert(this.#pauseCount > 0, "only paused messages are resumed");
    this.#pauseCount--;
    this.#deliver();
  }

  /** Discards the buffered messages. Must be called when the call completes. */
  close(): void {
    this.#handler = null;
    this.#free();
  }

  #add(message: Uint8Array, start: number, end: number): void {
    const old = this.#buffer;
    const newEnd = this.#end + LENGTH_BYTES + end - start;
    if (newEnd > old.length) {
      const bytes = Math.max(newEnd, 2 * old.length, FIRST_BYTES);
      if (this.#source?.inboxGrows(bytes, old.length) === false) return;
      this.#buffer = Buffer.allocUnsafeSlow(bytes);
      old.copy(this.#buffer, 0, 0, this.#end);
    }
    this.#buffer.writeUInt32BE(end - start, this.#end);
    this.#buffer.set(message.subarray(start, end), this.#end + LENGTH_BYTES);
    this.#end = newEnd;
  }

  /** Delivers buffered messages. The handler may reentrantly pause, resume or complete the call. */
  #deliver(): void {
    if (this.#isDelivering) return;
    this.#isDelivering = true;
    while (this.#pauseCount === 0 && this.#start < this.#end) {
      const start = this.#start + LENGTH_BYTES;
      this.#start = start + this.#buffer.readUInt32BE(this.#start);
      this.#handler!.message(this.#call, this.#buffer, start, this.#start);
    }
    this.#isDelivering = false;
    if (this.#start === this.#end) this.#free();
    if (!this.#isHalfCloseDue || this.#pauseCount > 0 || this.#end > 0) return;
    this.#isHalfCloseDue = false;
    this.#handler?.halfClosed(this.#call);
  }

  #free(): void {
    const bytes = this.#buffer.length;
    if (bytes === 0) return;
    this.#buffer = NO_BYTES;
    this.#start = 0;
    this.#end = 0;
    this.#source?.inboxEmptied(bytes);
  }
}
