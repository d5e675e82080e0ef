/**
 * Formats the fields of audit lines as JSON. The output is printable ASCII only: every other character is written as a
 * \u escape. So no key or name can start a line, send a terminal an escape sequence, or reorder the text around it.
 */

/** The number of bytes of a key, and of characters of a text, that a line holds. Longer ones are truncated. */
export const FIELD_LENGTH_MAX = 1024;
const LIST_LENGTH_MAX = 16;

/**
 * The fields of a line, by their JSON names. Undefined fields are omitted. Bytes that are not UTF-8 go into the field
 * NAME_base64 instead. A truncated field is followed by NAME_length, its full length.
 */
export type AuditFields = Readonly<
  Record<string, string | number | boolean | null | Uint8Array | readonly string[] | undefined>
>;

/** Returns the fields as JSON members, each with a leading comma. */
export function fieldsText(fields: AuditFields): string {
  let text = "";
  for (const name in fields) {
    const value = fields[name];
    if (value === undefined) continue;
    if (value instanceof Uint8Array) text += bytesField(name, value, value.length);
    else if (typeof value === "string") text += `,"${name}":${quoted(value)}${lengthField(name, value.length)}`;
    else if (typeof value !== "object" || value === null) text += `,"${name}":${JSON.stringify(value)}`;
    else {
      text += `,"${name}":[${value.slice(0, LIST_LENGTH_MAX).map(quoted).join(",")}]`;
      if (value.length > LIST_LENGTH_MAX) text += `,"${name}_length":${value.length}`;
    }
  }
  return text;
}

/** Returns the JSON member for a key of `length` bytes, of which `bytes` holds at least those that a line can take. */
export function bytesField(name: string, bytes: Uint8Array, length: number): string {
  if (length <= FIELD_LENGTH_MAX && isPlain(bytes, length)) {
    const buffer = bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, length);
    return `,"${name}":"${buffer.toString("latin1", 0, length)}"`;
  }
  const shown = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(length, FIELD_LENGTH_MAX));
  // Truncation may split the last character, which takes up to four bytes.
  const splitBytesMax = length > FIELD_LENGTH_MAX ? 3 : 0;
  for (let splitBytes = 0; splitBytes <= splitBytesMax; splitBytes++) {
    const whole = splitBytes === 0 ? shown : shown.subarray(0, shown.length - splitBytes);
    const text = whole.toString();
    const isUtf8 = !text.includes("\ufffd") || whole.equals(Buffer.from(text));
    if (isUtf8) return `,"${name}":${quoted(text)}${lengthField(name, length)}`;
  }
  return `,"${name}_base64":"${shown.toString("base64")}"${lengthField(name, length)}`;
}

/** True if the first `length` bytes need no escaping. */
function isPlain(bytes: Uint8Array, length: number): boolean {
  for (let i = 0; i < length; i++) if (!isPlainByte(bytes[i]!)) return false;
  return true;
}

/** True for printable ASCII other than the quote and the backslash. */
export function isPlainByte(byte: number): boolean {
  return byte >= 0x20 && byte <= 0x7e && byte !== 0x22 && byte !== 0x5c;
}

/** Returns the members `key` and, unless the range is a single key, `range_end`. */
export function rangeFields(key: Uint8Array, rangeEnd: Uint8Array): string {
  const end = rangeEnd.length === 0 ? "" : bytesField("range_end", rangeEnd, rangeEnd.length);
  return bytesField("key", key, key.length) + end;
}

const PLAIN = /^[ !#-[\]-~]*$/;
const NOT_PRINTABLE = /[^ -~]/g;

/** Returns the JSON string for the first {@link FIELD_LENGTH_MAX} characters of `text`. */
export function quoted(text: string): string {
  if (text.length <= FIELD_LENGTH_MAX && PLAIN.test(text)) return `"${text}"`;
  return JSON.stringify(text.slice(0, FIELD_LENGTH_MAX)).replace(NOT_PRINTABLE, escaped);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

function lengthField(name: string, length: number): string {
  return length > FIELD_LENGTH_MAX ? `,"${name}_length":${length}` : "";
}
