/** Reads the JSON messages in the body of a request, and passes them to its call. */
import { type BodyReader, StatusCode } from "@quorate/rpc";
import { BodyBuffer, type IncomingBody } from "../body-buffers.ts";
import type { SharedResources } from "./shared-resources.ts";
import { isByteOrderMarkByte } from "./transcoding.ts";

/** The call that the messages are for. */
export interface RequestListener {
  readonly isOpen: boolean;
  /** Whether more messages of a stream are wanted. */
  readonly isReading: boolean;
  /** A whole message, borrowed until return. */
  messageReceived(text: Buffer): void;
  /** The client will send no more messages of a stream. */
  requestEnded(): void;
  /** The request cannot be read, and is to be answered with this error. */
  reject(code: number, message: string): void;
}

/** The body of a call while it arrives, which shares its room with all others. */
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

  /** Refuses the request if a message of `bytes` is too long. */
  protected isTooLong(bytes: number): boolean {
    const { maxTextBytes } = this.shared;
    if (bytes <= maxTextBytes) return false;
    this.call.reject(StatusCode.ResourceExhausted, `a message is larger than ${maxTextBytes} bytes of JSON`);
    return true;
  }
}

/** The body of a call with one message. Text that follows its first JSON value is ignored, as in etcd. */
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

  /** Forgets what has arrived. */
  release(): void {
    this.shared.bodyMemory.release(this);
    this.#text.take();
  }
}

/** The body of a call with any number of messages, each of which is passed on when it is complete. */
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

  /** Forgets what has arrived of a message that is not complete. */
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
 * Cuts the body of a streaming request into its JSON messages while it arrives. They may follow each other with or without
 * whitespace, and pieces of the body may end anywhere:
 *
 *     {"create_request": │ {"key":"Zm9v"}} {"cancel_re │ quest":{"watch_id":"0"}}
 *     ─────── first message ──────────────┘└───────── second message ──────────────┘
 *
 * It only looks for the end of each message, where as many braces have been closed as were opened. Whether that is a valid
 * message is for its reader to say. What does not begin like an object or an array has no end that could be found, so everything
 * behind it belongs to it.
 */
export class MessageSplitter {
  /** The message whose end has not arrived. */
  readonly #held: BodyBuffer;
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  /** `maxBytes`: the longest message that the caller accepts. */
  constructor(maxBytes: number) {
    this.#held = new BodyBuffer(maxBytes);
  }

  /** Bytes of the message whose end has not arrived. */
  get heldBytes(): number {
    return this.#held.length;
  }

  /** The memory that they take. */
  get memoryBytes(): number {
    return this.#held.memoryBytes;
  }

  /** Adds a piece of the body, which is borrowed until `next` has returned null. */
  add(bytes: Buffer): void {
    this.#bytes = bytes;
    this.#at = 0;
  }

  /** The next message that is complete, borrowed until the next call; null if more of the body is needed. */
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

  /** What has arrived of a message that will not be completed; null if there is none. */
  rest(): Buffer | null {
    return this.heldBytes === 0 ? null : this.#held.take();
  }

  #skipWhitespace(): void {
    const bytes = this.#bytes;
    while (this.#at < bytes.length && (isWhitespace(bytes[this.#at]!) || isByteOrderMarkByte(bytes[this.#at]!)))
      this.#at++;
  }

  /** Moves behind the end of the message, and returns true; or to the end of the piece if the message goes on. */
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
