/**
 * Formats the fields of audit lines as JSON. The output is printable ASCII only: every other character is written as a
 * \u escape. So no key or name can start a line, send a terminal an escape sequence, or reorder the text around it.
 */

/** The size limit of a line, with its line feed. Fluent Bit by default stops following a file at a line of 32 kB. */
export const LINE_BYTES_MAX = 30_000;
/** The number of bytes of a key, and of characters of a text, that a line holds. Longer ones are truncated. */
const FIELD_LENGTH_MAX = 1024;
/** The size limit of a JSON string, with its quotes. An escape takes up to six bytes for one character. */
const QUOTED_BYTES_MAX = 2 * FIELD_LENGTH_MAX + 2;
const LIST_LENGTH_MAX = 16;
const LIST_BYTES_MAX = 8192;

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
    else if (typeof value === "string") text += textField(name, value);
    else if (typeof value !== "object" || value === null) text += `,"${name}":${JSON.stringify(value)}`;
    else text += listField(name, value);
  }
  return text;
}

/** Returns the JSON member for `text`, which is all or the start of something whose full length is `length`. */
export function textField(name: string, text: string, length: number = text.length, isWhole = true): string {
  const json = quotedWhole(text);
  if (json !== null && isWhole) return `,"${name}":${json}`;
  return `,"${name}":${json ?? quotedStart(text)},"${name}_length":${length}`;
}

/** Lists the entries that fit whole. */
function listField(name: string, entries: readonly string[]): string {
  const listed: string[] = [];
  let sizeBytes = 0;
  for (const entry of entries.slice(0, LIST_LENGTH_MAX)) {
    const json = quotedWhole(entry);
    if (json === null || sizeBytes + json.length > LIST_BYTES_MAX) continue;
    sizeBytes += json.length;
    listed.push(json);
  }
  const length = listed.length < entries.length ? `,"${name}_length":${entries.length}` : "";
  return `,"${name}":[${listed.join(",")}]${length}`;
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
    if (isUtf8) return textField(name, text, length, length <= FIELD_LENGTH_MAX);
  }
  const lengthField = length > FIELD_LENGTH_MAX ? `,"${name}_length":${length}` : "";
  return `,"${name}_base64":"${shown.toString("base64")}"${lengthField}`;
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
/** Matches the start of a JSON string's content, up to a cut escape or surrogate pair at its end. */
const WHOLE_ESCAPES = /^(?:[^\\]|\\[^u]|\\u(?!d[89ab]..(?:\\.{0,4})?$).{4})*/;

/** Returns the JSON string for `text`, or null if it exceeds a limit. */
function quotedWhole(text: string): string | null {
  if (text.length > FIELD_LENGTH_MAX) return null;
  const json = quoted(text);
  return json.length <= QUOTED_BYTES_MAX ? json : null;
}

/** Returns the JSON string for as many of the first characters of `text` as fit the limits. */
function quotedStart(text: string): string {
  const json = quoted(text.slice(0, FIELD_LENGTH_MAX));
  const start = WHOLE_ESCAPES.exec(json.slice(1, Math.min(json.length, QUOTED_BYTES_MAX) - 1))![0];
  return `"${start}"`;
}

/** Returns the JSON string for `text`, however long that is. */
export function quoted(text: string): string {
  return PLAIN.test(text) ? `"${text}"` : JSON.stringify(text).replace(NOT_PRINTABLE, escaped);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
