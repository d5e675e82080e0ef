/**
 * Buffers copies of requests that wait for token resolution (auth-interceptor.ts), for fresher data
 * (bounded-staleness.ts) or for a leader (leader-waits.ts). Unauthenticated clients can send such requests, so each
 * buffer has a total size limit, and a call's messages are freed when it ends. When the buffer is full, a call of the
 * connection with the most buffered bytes is rejected.
 *
 *   open(call) ─▶ BufferedCall: add(message) … ─┬─▶ take(): the messages, in order
 *                                               └─▶ the call ends or is rejected: the messages are dropped, its owner is notified
 */
import type { ErrorKind } from "@quorate/api";
import { UsageTally } from "@quorate/platform";
import type { CallOwner, ServerCall } from "@quorate/rpc";
import { failWith } from "../responses/respond.ts";

/** The size limit of a buffer: enough for eight requests of the maximum size. */
const BUFFER_BYTES_MAX = 16 * 1024 * 1024;
/** The approximate memory overhead of a buffered message, in addition to its bytes. */
const MESSAGE_OVERHEAD_BYTES = 256;

export class RequestBuffer {
  /** The error for a call that does not fit into the buffer. */
  readonly refusal: ErrorKind;
  #usedBytes = 0;
  /** The calls that have buffered messages, in arrival order. */
  readonly #calls = new Set<BufferedCall>();
  readonly #connections = new UsageTally();

  constructor(refusal: ErrorKind = "TooManyRequests") {
    this.refusal = refusal;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /**
   * Starts buffering a call's messages. Until `take` is called, the returned object receives the call's cancellation,
   * in place of the service.
   */
  open(call: ServerCall): BufferedCall {
    return new BufferedCall(this, call);
  }

  /**
   * Reserves space for a message, evicting other calls if necessary. Returns false if `buffered` itself must be
   * rejected.
   */
  reserve(buffered: BufferedCall, bytes: number): boolean {
    this.#change(buffered, bytes);
    this.#calls.add(buffered);
    while (this.#usedBytes > BUFFER_BYTES_MAX) {
      const heaviest = this.#connections.heaviestHolder();
      let newest = buffered;
      for (const each of this.#calls) if (each.connection === heaviest) newest = each;
      if (buffered.connection === heaviest) newest = buffered;
      if (newest === buffered) {
        this.#change(buffered, -bytes);
        return false;
      }
      newest.refuse();
    }
    return true;
  }

  release(buffered: BufferedCall, bytes: number): void {
    this.#calls.delete(buffered);
    this.#change(buffered, -bytes);
  }

  #change({ connection }: BufferedCall, bytes: number): void {
    this.#usedBytes += bytes;
    this.#connections.change(connection, bytes);
  }
}

/** The buffered messages of one call. */
export class BufferedCall implements CallOwner {
  readonly #buffer: RequestBuffer;
  readonly #call: ServerCall;
  readonly #owner: CallOwner | null;
  #messages: Buffer[] = [];
  #bytes = 0;

  constructor(requestBuffer: RequestBuffer, call: ServerCall) {
    this.#buffer = requestBuffer;
    this.#call = call;
    this.#owner = call.owner;
    call.owner = this;
  }

  get connection(): unknown {
    return this.#call.connection;
  }

  /** The buffer space that the messages use, in bytes. */
  get sizeBytes(): number {
    return this.#bytes;
  }

  get messageCount(): number {
    return this.#messages.length;
  }

  /** Buffers a copy of the message. Returns false if the buffer is full. */
  add(buffer: Uint8Array, start: number, end: number): boolean {
    const bytes = end - start + MESSAGE_OVERHEAD_BYTES;
    if (!this.#buffer.reserve(this, bytes)) return false;
    this.#bytes += bytes;
    this.#messages.push(Buffer.from(buffer.subarray(start, end)));
    return true;
  }

  /** Stops buffering and returns the messages in order; none if the call was cancelled meanwhile. */
  take(): Buffer[] {
    if (this.#call.owner === this) this.#call.owner = this.#owner;
    this.#buffer.release(this, this.#bytes);
    this.#bytes = 0;
    const messages = this.#messages;
    this.#messages = [];
    return messages;
  }

  /**
   * Fails the call with the error for a full buffer. The service that handles the call is notified as if the client had
   * cancelled.
   */
  refuse(): void {
    this.take();
    failWith(this.#call, this.#buffer.refusal);
    this.#owner?.cancelled(this.#call, "cancelled");
  }

  cancelled(call: ServerCall, reason: "cancelled" | "deadline" | "connection"): void {
    this.take();
    this.#owner?.cancelled(call, reason);
  }

  drained(call: ServerCall): void {
    this.#owner?.drained?.(call);
  }
}
