/**
 * Converts one large protobuf message to JSON incrementally, from chunks that may be split anywhere. Output is written
 * as early as possible; only a partial field header or an incomplete string waits for the next chunk. So a response of
 * any size needs memory for only a few chunks, and the work per chunk is proportional to its size.
 *
 *     const encoder = new JsonChunkEncoder(RangeResponse, totalBytes, { escapesHtml: false });
 *     send(encoder.add(chunk));                                        until all bytes were added
 *
 * Fields must be in ascending order, as the services write them.
 */

import { NO_BYTES } from "@quorate/platform";
import { Reader, VARINT_SIZE_MAX, WireType } from "@quorate/protobuf";
import type { MessageType } from "../messages/message-type.ts";
import { type JsonField, type JsonType, jsonTypeOf } from "./json-type.ts";
import { JsonWriter } from "./json-writer.ts";

/** The maximum size of a field header: a tag, then a number or a length. */
const FIELD_HEAD_BYTES_MAX = 2 * VARINT_SIZE_MAX;

/** A message that continues in a later chunk. */
interface OpenMessage {
  readonly type: JsonType;
  /** The message's end offset within the outermost message. */
  readonly end: number;
  /** The repeated field whose JSON array has been opened and not yet closed, or null. */
  open: JsonField | null;
}

export class JsonChunkEncoder {
  readonly #writer: JsonWriter;
  readonly #type: JsonType;
  readonly #totalBytes: number;
  #hasBegun = false;
  readonly #reader = new Reader();
  /** The stack of open messages, innermost last. */
  readonly #messages: OpenMessage[] = [];
  /** The buffered start of an incomplete field. */
  #rest: Uint8Array = NO_BYTES;
  /** The number of protobuf input bytes that have been converted to JSON so far. The bytes in `#rest` come next. */
  #written = 0;
  /** The remaining bytes of a value that continues in a later chunk. */
  #valueLeft = 0;

  /** `totalBytes` is the size of the whole protobuf message. `options` are the same as for JsonWriter. */
  constructor(type: MessageType<object>, totalBytes: number, options: { readonly escapesHtml: boolean }) {
    this.#writer = new JsonWriter(options);
    this.#type = jsonTypeOf(type);
    this.#totalBytes = totalBytes;
  }

  /**
   * Returns the JSON for the data that this chunk completes, which may be empty. The result is valid until the next
   * call. The chunk is borrowed until return.
   */
  add(chunk: Uint8Array): Uint8Array {
    const writer = this.#writer;
    writer.next();
    if (!this.#hasBegun) this.#open(this.#type, this.#totalBytes);
    this.#hasBegun = true;
    const rest = this.#rest;
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    let at = 0;
    while (this.#messages.length > 0) {
      const message = this.#messages[this.#messages.length - 1]!;
      const left = message.end - this.#written - at;
      if (this.#valueLeft === 0 && left === 0) {
        this.#close();
        continue;
      }
      const next = this.#valueLeft > 0 ? this.#continueValue(bytes, at) : this.#field(message, bytes, at, left);
      if (next === at) break;
      at = next;
    }
    this.#written += at;
    this.#rest = at === bytes.length ? NO_BYTES : Uint8Array.prototype.slice.call(bytes, at);
    return writer.bytes();
  }

  /**
   * Writes more of a bytes value. Returns the offset of the first unconsumed byte, which is `at` if too few bytes are
   * available.
   */
  #continueValue(bytes: Uint8Array, at: number): number {
    const available = Math.min(this.#valueLeft, bytes.length - at);
    // Encode whole groups of three bytes until the value's last chunk, since only the end of base64 may be padded.
    const length = available === this.#valueLeft ? available : available - (available % 3);
    this.#writer.base64(bytes, at, at + length);
    this.#valueLeft -= length;
    if (this.#valueLeft === 0) this.#writer.text('"');
    return at + length;
  }

  /**
   * Writes the next field, or its start, and returns the offset of the first unconsumed byte. `left` is the number of
   * bytes remaining in the message.
   */
  #field(message: OpenMessage, bytes: Uint8Array, at: number, left: number): number {
    const available = Math.min(left, bytes.length - at);
    if (available < Math.min(left, FIELD_HEAD_BYTES_MAX)) return at;
    const reader = this.#reader;
    reader.reset(bytes, at, at + available);
    const tag = reader.tag();
    const { position: valueStart } = reader;
    // The field's value may extend beyond the bytes that have arrived, but not beyond the end of the enclosing message.
    reader.end = at + left;
    const length = (tag & 7) === WireType.LengthDelimited ? reader.length() : 0;
    const { position: contentStart } = reader;
    const field = message.type.fieldOf(tag);
    if (contentStart + length <= bytes.length) {
      reader.position = valueStart;
      if (field === undefined) reader.skip(tag);
      else message.open = this.#writer.field(field, tag, reader, message.open);
      return reader.position;
    }
    if (field?.kind === "message") {
      message.open = this.#writer.begin(field, message.open);
      this.#open(field.message, this.#written + contentStart + length);
      return contentStart;
    }
    if (field?.kind === "bytes") {
      message.open = this.#writer.begin(field, message.open);
      this.#writer.text('"');
      this.#valueLeft = length;
      return contentStart;
    }
    return at;
  }

  #open(type: JsonType, end: number): void {
    this.#writer.text("{");
    this.#messages.push({ type, end, open: null });
  }

  #close(): void {
    const message = this.#messages.pop();
    this.#writer.text(message?.open ? "]}" : "}");
  }
}
