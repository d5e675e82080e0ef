/** Reads the JSON messages in a request body, and passes them to the call. */
import { type BodyReader, StatusCode } from "@quorate/rpc";
import { BodyBuffer, type IncomingBody } from "../body-buffers.ts";
import type { SharedResources } from "./shared-resources.ts";
import { isByteOrderMarkByte } from "./transcoding.ts";

/** The call that receives the messages. */
export interface RequestListener {
  readonly isOpen: boolean;
  /** True while the call accepts more stream messages. */
  readonly isReading: boolean;
  /** Called with each complete JSON message. The buffer is valid only during the call. */
  messageReceived(text: Buffer): void;
  /** Called when the client has sent the last message of a stream. */
  requestEnded(): void;
  /** Called if the request cannot be read. The call must respond with this error. */
  reject(code: number, message: string): void;
}

/** The base class of body readers. The buffered bytes count against a memory limit that all requests share. */
abstract class IncomingMessages implements IncomingBody {
  protected readonly call: RequestListener;
  protected readonly shared: SharedResources;

  constructor(call: RequestListener, shared: SharedResources) {
    this.call = call;
    this.shared = shared;
  }

  giveUp(): void {
    this.call.reject(StatusCode.Unavailable, "too many incomplete requests are being received");
  }

  /** Returns true, and rejects the request, if a message of `bytes` exceeds the size limit. */
  protected isTooLong(bytes: number): boolean {
    const { maxTextBytes } = this.shared;
    if (bytes <= maxTextBytes) return false;
    this.call.reject(StatusCode.ResourceExhausted, `a message is larger than ${maxTextBytes} bytes of JSON`);
    return true;
  }
}

/** Reads the body of a call with a single request message. Text after the first JSON value is ignored, as in etcd. */
export class SingleMessage extends IncomingMessages implements BodyReader {
  readonly #text: BodyBuffer = new BodyBuffer(this.shared.maxTextBytes);

  received(bytes: Buffer): void {
    if (!this.call.isOpen || this.isTooLong(this.#text.length + bytes.length)) return;
    this.#text.add(bytes);
    this.shared.bodyMemory.grew(this, this.#text.memoryBytes);
  }

  ended(): void {
    this.shared.bodyMemory.release(this);
    const text = this.#text.take();
    if (this.call.isOpen) this.call.messageReceived(text);
  }

  /** Discards the buffered bytes. */
  release(): void {
    this.shared.bodyMemory.release(this);
    this.#text.take();
  }
}

/** Reads the body of a client-streaming call, and passes on each message as soon as it is complete. */
export class MessageStream extends IncomingMessages implements BodyReader {
  readonly #messages: MessageSplitter = new MessageSplitter(this.shared.maxTextBytes);

  received(bytes: Buffer): void {
    const messages = this.#messages;
    messages.add(bytes);
    while (this.call.isReading) {
      const message = messages.next();
      if (message === null) break;
      this.call.messageReceived(message);
    }
    const { bodyMemory: bodyRoom } = this.shared;
    if (!this.call.isReading) this.release();
    else if (messages.heldBytes === 0) bodyRoom.release(this);
    else if (!this.isTooLong(messages.heldBytes)) bodyRoom.grew(this, messages.memoryBytes);
  }

  ended(): void {
    this.shared.bodyMemory.release(this);
    const rest = this.#messages.rest();
    if (rest !== null && this.call.isReading) this.call.messageReceived(rest);
    this.call.requestEnded();
  }

  /** Discards the buffered bytes of an incomplete message. */
  release(): void {
    this.shared.bodyMemory.release(this);
    this.#messages.rest();
  }
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/**
 * Splits the body of a streaming request into JSON messages as it arrives. Whitespace between messages is optional, and
 * chunk boundaries may fall anywhere:
 *
 *     {"create_request": │ {"key":"Zm9v"}} {"cancel_re │ quest":{"watch_id":"0"}}
 *     ─────── first message ──────────────┘└───────── second message ──────────────┘
 *
 * The splitter only finds the end of each message, where the braces balance; the JSON parser validates the message
 * later. Input that does not start like an object or array has no detectable end, so the rest of the chunk is treated
 * as one message.
 */
export class MessageSplitter {
  /** The buffered start of an incomplete message. */
  readonly #held: BodyBuffer;
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  /** `maxBytes` is the maximum message size that the caller accepts. */
  constructor(maxBytes: number) {
    this.#held = new BodyBuffer(maxBytes);
  }

  /** The number of buffered bytes of the incomplete message. */
  get heldBytes(): number {
    return this.#held.length;
  }

  /** The memory allocated for the incomplete message, in bytes. */
  get memoryBytes(): number {
    return this.#held.memoryBytes;
  }

  /** Adds a chunk of the body. The caller must not reuse the chunk's memory until `next` has returned null. */
  add(bytes: Buffer): void {
    this.#bytes = bytes;
    this.#at = 0;
  }

  /**
   * Returns the next complete message, or null if more input is needed. The returned buffer is valid only until the
   * next call.
   */
  next(): Buffer | null {
    const bytes = this.#bytes;
    if (this.heldBytes === 0) this.#skipWhitespace();
    const start = this.#at;
    if (start === bytes.length) return null;
    const isWhole = this.#findEnd();
    const part = bytes.subarray(start, this.#at);
    if (isWhole && this.heldBytes === 0) return part;
    this.#held.add(part);
    return isWhole ? this.#held.take() : null;
  }

  /** Removes and returns the buffered bytes of an incomplete message, or null if there are none. */
  rest(): Buffer | null {
    return this.heldBytes === 0 ? null : this.#held.take();
  }

  #skipWhitespace(): void {
    const bytes = this.#bytes;
    while (this.#at < bytes.length && (isWhitespace(bytes[this.#at]!) || isByteOrderMarkByte(bytes[this.#at]!)))
      this.#at++;
  }

  /**
   * Advances past the end of the message and returns true. If the message is incomplete, advances to the end of the
   * chunk and returns false.
   */
  #findEnd(): boolean {
    const bytes = this.#bytes;
    for (let at = this.#at; at < bytes.length; at++) {
      const byte = bytes[at]!;
      if (this.#isInString) {
        if (this.#isEscaped) this.#isEscaped = false;
        else if (byte === BACKSLASH) this.#isEscaped = true;
        else if (byte === QUOTE) this.#isInString = false;
      } else if (byte === OPEN_BRACE || byte === OPEN_BRACKET) this.#depth++;
      else if (this.#depth === 0) break;
      else if (byte === QUOTE) this.#isInString = true;
      else if ((byte === CLOSE_BRACE || byte === CLOSE_BRACKET) && --this.#depth === 0) {
        this.#at = at + 1;
        return true;
      }
    }
    this.#at = bytes.length;
    return this.#depth === 0;
  }
}

function isWhitespace(byte: number): boolean {
  return byte === 0x20 || (byte >= 0x09 && byte <= 0x0d);
}
