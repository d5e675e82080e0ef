/**
 * Keeps copies of requests that wait: for their caller to be known (auth-interceptor.ts), for newer data (bounded-staleness.ts) or for a leader
 * (leader-waits.ts). Anybody can send such requests, so all copies in one room together have a limit, and a call that ends gives its
 * copies up. When there is no room left, a call that came by the connection with the most is refused.
 *
 *   enter(call) ─▶ Stay: add(message) … ─┬─▶ leave(): the messages, in order
 *                                        └─▶ the call ends or is refused: the messages are dropped, and its owner is told
 */
import type { ErrorKind } from "@quorate/api";
import { UsageTally } from "@quorate/platform";
import type { CallOwner, ServerCall } from "@quorate/rpc";
import { failWith } from "../responses/respond.ts";

/** Room for eight of the largest requests. */
const BUFFER_BYTES_MAX = 16 * 1024 * 1024;
/** Rough cost of a message besides its bytes. */
const MESSAGE_OVERHEAD_BYTES = 256;

export class RequestBuffer {
  /** The error of a call for which there is no room. */
  readonly refusal: ErrorKind;
  #usedBytes = 0;
  /** Those that have messages here, in the order they came. */
  readonly #calls = new Set<BufferedCall>();
  readonly #connections = new UsageTally();

  constructor(refusal: ErrorKind = "TooManyRequests") {
    this.refusal = refusal;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Lets the messages of a call wait. Until the stay is left, it takes the place of the call's owner. */
  open(call: ServerCall): BufferedCall {
    return new BufferedCall(this, call);
  }

  /** Takes room for a message, if need be that of another stay. Returns false if `buffered` itself has to go. */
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

/** The waiting messages of one call. */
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

  /** The room that the messages take. */
  get sizeBytes(): number {
    return this.#bytes;
  }

  get messageCount(): number {
    return this.#messages.length;
  }

  /** Keeps a copy of the message. Returns false if there is no room for it. */
  add(buffer: Uint8Array, start: number, end: number): boolean {
    const bytes = end - start + MESSAGE_OVERHEAD_BYTES;
    if (!this.#buffer.reserve(this, bytes)) return false;
    this.#bytes += bytes;
    this.#messages.push(Buffer.from(buffer.subarray(start, end)));
    return true;
  }

  /** Ends the stay and returns the messages in order; none if the call was cancelled meanwhile. */
  take(): Buffer[] {
    if (this.#call.owner === this) this.#call.owner = this.#owner;
    this.#buffer.release(this, this.#bytes);
    this.#bytes = 0;
    const messages = this.#messages;
    this.#messages = [];
    return messages;
  }

  /** Ends the call with the room's error. Its service is told as if the client had gone. */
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
