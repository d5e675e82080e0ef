/** Converts messages between JSON and protobuf. This is the only file in the package that uses the JSON codec. */
import {
  JsonChunkEncoder,
  JsonReader,
  JsonWriter,
  MalformedJson,
  type MessageType,
  SharedJson,
} from "@quorate/api/messages";

/** etcd escapes `<`, `>` and `&` in stream responses, but not in unary responses. */
const UNARY_OPTIONS = { escapesHtml: false };
const STREAM_OPTIONS = { escapesHtml: true };

// These codec objects are safe to share among all calls. The reader and the two writers keep no state between calls.
// The `sharedJson` cache holds on only to data that is also referenced elsewhere.
const reader = new JsonReader();
const unaryWriter = new JsonWriter(UNARY_OPTIONS);
const lineWriter = new JsonWriter(STREAM_OPTIONS);
const sharedJson = new SharedJson(STREAM_OPTIONS);

/** Converts the JSON message in `text` to protobuf. The caller owns the result. Throws MalformedJson. */
export function protobufOf(type: MessageType<object>, text: Buffer): Uint8Array {
  return reader.read(type, withoutByteOrderMark(text));
}

/** Converts the response of a unary call to JSON. The caller owns the result. */
export function jsonOf(type: MessageType<object>, buffer: Uint8Array, start: number, end: number): Uint8Array {
  unaryWriter.reset();
  unaryWriter.message(type, buffer, start, end);
  return unaryWriter.copy();
}

/**
 * Converts a stream message to a line of JSON. The result is valid only until the next call of this function or
 * {@link sharedLineOf}.
 */
export function lineOf(type: MessageType<object>, buffer: Uint8Array, start: number, end: number): Uint8Array {
  lineWriter.reset();
  lineWriter.text('{"result":');
  lineWriter.message(type, buffer, start, end);
  lineWriter.text("}\n");
  return lineWriter.bytes();
}

/**
 * Like {@link lineOf}, for a message whose trailing fields (`tail`, in one or more buffers) are immutable and shared
 * with other calls. The result is valid only until the next call of either function.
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

/** Returns an encoder that converts the large response of a unary call to JSON incrementally. */
export function chunkEncoderOf(type: MessageType<object>, totalBytes: number): JsonChunkEncoder {
  return new JsonChunkEncoder(type, totalBytes, UNARY_OPTIONS);
}

const [MARK_0, MARK_1, MARK_2] = [0xef, 0xbb, 0xbf] as const;
const NOT_UTF8 = "the JSON is in UTF-16 or UTF-32; save or send it in UTF-8";

/**
 * Returns `text` without a leading byte order mark. Throws {@link MalformedJson} if it is UTF-16 or UTF-32.
 *
 * JSON must be UTF-8 (RFC 8259, section 8.1). Some editors and shells on Windows prepend a byte order mark, which a
 * parser may ignore. Others save UTF-16, which gets a specific error, because "invalid character" would not help the
 * user.
 */
function withoutByteOrderMark(text: Buffer): Buffer {
  const [first, second] = text;
  if (first === MARK_0 && second === MARK_1 && text[2] === MARK_2) return text.subarray(3);
  const isMarkedUtf16 = (first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff);
  // JSON starts with an ASCII character, which contains zero bytes in UTF-16 and UTF-32.
  if (isMarkedUtf16 || first === 0 || second === 0) throw new MalformedJson(NOT_UTF8);
  return text;
}

/** True if `byte` is one of the bytes of the UTF-8 byte order mark. None of them can start a JSON message. */
export function isByteOrderMarkByte(byte: number): boolean {
  return byte === MARK_0 || byte === MARK_1 || byte === MARK_2;
}
