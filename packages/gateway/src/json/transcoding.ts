/** Messages from JSON to protobuf and back. Only this file knows the codec. */
import { JsonPieces, JsonReader, JsonWriter, MalformedJson, type MessageType, SharedJson } from "@quorate/api/messages";

/** etcd escapes `<`, `>` and `&` in the lines of streams, and not in other answers. */
const UNARY_OPTIONS = { escapesHtml: false };
const STREAM_OPTIONS = { escapesHtml: true };

// The first three hold nothing between calls, and the last only what others hold too.
const reader = new JsonReader();
const unaryWriter = new JsonWriter(UNARY_OPTIONS);
const lineWriter = new JsonWriter(STREAM_OPTIONS);
const sharedJson = new SharedJson(STREAM_OPTIONS);

/** The message in `text` as protobuf, which belongs to the caller. Throws MalformedJson. */
export function protobufOf(type: MessageType<object>, text: Buffer): Uint8Array {
  return reader.read(type, withoutByteOrderMark(text));
}

/** The answer of a unary call, which belongs to the caller. */
export function jsonOf(type: MessageType<object>, buffer: Uint8Array, start: number, end: number): Uint8Array {
  unaryWriter.reset();
  unaryWriter.message(type, buffer, start, end);
  return unaryWriter.copy();
}

/** The line for a message of a stream. Borrowed until the next call of this function or {@link sharedLineOf}. */
export function lineOf(type: MessageType<object>, buffer: Uint8Array, start: number, end: number): Uint8Array {
  lineWriter.reset();
  lineWriter.text('{"result":');
  lineWriter.message(type, buffer, start, end);
  lineWriter.text("}\n");
  return lineWriter.bytes();
}

/**
 * The line for a message whose last fields are shared with other calls, in one piece or in several, and never change. Borrowed like
 * that of {@link lineOf}.
 */
export function sharedLineOf(
  type: MessageType<object>,
  head: Uint8Array,
  tail: Uint8Array | readonly Uint8Array[],
): Uint8Array {
  lineWriter.reset();
  lineWriter.text('{"result":{');
  lineWriter.members(type, head, 0, head.length);
  lineWriter.copyMembers(sharedJson.membersOf(type, tail));
  lineWriter.text("}}\n");
  return lineWriter.bytes();
}

/** Turns a large message into JSON while it is being read. */
export class LongJson {
  readonly #pieces: JsonPieces;

  constructor(type: MessageType<object>, totalBytes: number) {
    this.#pieces = new JsonPieces(type, totalBytes, UNARY_OPTIONS);
  }

  /** Takes the next piece of the message, and returns what it adds to the JSON. Both are borrowed until the next call. */
  add(piece: Uint8Array): Uint8Array {
    return this.#pieces.add(piece);
  }
}

const [MARK_0, MARK_1, MARK_2] = [0xef, 0xbb, 0xbf] as const;
const NOT_UTF8 = "the JSON is in UTF-16 or UTF-32; save or send it in UTF-8";

/**
 * JSON is exchanged in UTF-8 (RFC 8259, section 8.1). Editors and shells on Windows put a byte order mark before it, which a reader
 * may ignore. Others save UTF-16, and get to know it: "invalid character" would tell them nothing.
 *
 * Returns `text` without the mark. Throws {@link MalformedJson} if it is not in UTF-8.
 */
function withoutByteOrderMark(text: Buffer): Buffer {
  const [first, second] = text;
  if (first === MARK_0 && second === MARK_1 && text[2] === MARK_2) return text.subarray(3);
  const isMarkedUtf16 = (first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff);
  // JSON begins with a character of ASCII, which has zero bytes in the other encodings.
  if (isMarkedUtf16 || first === 0 || second === 0) throw new MalformedJson(NOT_UTF8);
  return text;
}

/** Whether it is one of the mark's bytes. None of them can begin a message. */
export function isByteOrderMarkByte(byte: number): boolean {
  return byte === MARK_0 || byte === MARK_1 || byte === MARK_2;
}
