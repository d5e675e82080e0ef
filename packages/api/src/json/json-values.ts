/** The scalar values of messages as JSON text: integers, bytes in base64, and strings with their escapes. */
import { BACKSLASH } from "./json-bytes.ts";

/** Matches a JSON number. Integers may be written as 100, 1e2 or 100.0. */
const numberPattern = /^(-?)(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]+))?$/;

/**
 * The maximum number of digits in a 64-bit integer. As in etcd, a number is rejected if its integer digits plus its
 * exponent exceed this.
 */
const DIGITS_MAX = 20;

/**
 * Parses a JSON number as an integer. Returns undefined if the text is not a number, is not an integer, or is far
 * beyond 64 bits.
 */
export function integerOf(text: string): bigint | undefined {
  const parts = numberPattern.exec(text);
  if (parts === null) return undefined;
  const [, sign = "", written = "", fractionWritten = "", exponentWritten = "0"] = parts;
  const whole = written === "0" ? "" : written;
  const fraction = withoutTrailingZeros(fractionWritten);
  if (whole === "" && fraction === "") return 0n;
  const exponent = Number(exponentWritten);
  if (whole.length + exponent > DIGITS_MAX || fraction.length > Math.max(0, exponent)) return undefined;
  let digits = whole + fraction + "0".repeat(Math.max(0, exponent - fraction.length));
  if (exponent < 0) {
    if (whole.length + exponent <= 0 || withoutTrailingZeros(whole).length > whole.length + exponent) return undefined;
    digits = whole.slice(0, exponent);
  }
  return BigInt(sign + digits);
}

function withoutTrailingZeros(digits: string): string {
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return digits.slice(0, end);
}

/**
 * 2^32, the multiplier of a 64-bit integer's high half. The write functions below take an integer as two unsigned
 * 32-bit halves, write its decimal digits, and return the end offset.
 */
const TWO_32 = 0x1_0000_0000;
/**
 * To format a 64-bit integer, its low decimal digits are split off in groups of six. Six is safe because (10^6 - 1) *
 * 2^32 is still exact as a JavaScript number.
 */
const GROUP = 1_000_000;
const GROUP_DIGITS = 6;

// Temporary buffer for a number's decimal digits. It carries no state between calls.
const scratch = Buffer.alloc(24);

export function writeInt64(high: number, low: number, into: Uint8Array, at: number): number {
  if (high < 0x8000_0000) return writeUint64(high, low, into, at);
  into[at] = 0x2d;
  // Two's complement: invert all bits and add one.
  const negatedLow = -low >>> 0;
  const negatedHigh = (low === 0 ? -high : ~high) >>> 0;
  return writeUint64(negatedHigh, negatedLow, into, at + 1);
}

export function writeUint64(high: number, low: number, into: Uint8Array, at: number): number {
  // The digits are found from the last to the first.
  let first = scratch.length;
  let upper = high;
  let lower = low;
  while (upper !== 0) {
    const rest = (upper % GROUP) * TWO_32 + lower;
    upper = Math.floor(upper / GROUP);
    let group = rest % GROUP;
    lower = (rest - group) / GROUP;
    for (let i = 0; i < GROUP_DIGITS; i++) {
      const tens = Math.floor(group / 10);
      scratch[--first] = 0x30 + group - tens * 10;
      group = tens;
    }
  }
  do {
    const tens = Math.floor(lower / 10);
    scratch[--first] = 0x30 + lower - tens * 10;
    lower = tens;
  } while (lower !== 0);
  let position = at;
  while (first < scratch.length) into[position++] = scratch[first++]!;
  return position;
}

/** For up to this many bytes, a JavaScript loop encodes base64 faster than Node's built-in encoder. */
const LOOP_BYTES_MAX = 192;

/** For up to this many characters, a JavaScript loop decodes base64 faster than Node's built-in decoder. */
const LOOP_CHARACTERS_MAX = 64;

const ALPHABET = Buffer.from("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
const PADDING = 0x3d;

/** Writes `from[start, end)` as padded base64, and returns the end offset. */
export function writeBase64(from: Buffer, start: number, end: number, into: Buffer, at: number): number {
  if (end - start > LOOP_BYTES_MAX) return at + into.write(from.toString("base64", start, end), at, "latin1");
  let position = at;
  let i = start;
  for (; i + 2 < end; i += 3) {
    const bits = (from[i]! << 16) | (from[i + 1]! << 8) | from[i + 2]!;
    into[position] = ALPHABET[bits >>> 18]!;
    into[position + 1] = ALPHABET[(bits >>> 12) & 63]!;
    into[position + 2] = ALPHABET[(bits >>> 6) & 63]!;
    into[position + 3] = ALPHABET[bits & 63]!;
    position += 4;
  }
  if (i === end) return position;
  const bits = (from[i]! << 16) | (i + 1 < end ? from[i + 1]! << 8 : 0);
  into[position] = ALPHABET[bits >>> 18]!;
  into[position + 1] = ALPHABET[(bits >>> 12) & 63]!;
  into[position + 2] = i + 1 < end ? ALPHABET[(bits >>> 6) & 63]! : PADDING;
  into[position + 3] = PADDING;
  return position + 4;
}

/**
 * The 6-bit value of each character in the standard and URL-safe base64 alphabets; {@link INVALID} for other
 * characters.
 */
const VALUES = new Uint8Array(256).fill(0xff);
const INVALID = 0xff;
for (const [value, character] of ALPHABET.entries()) VALUES[character] = value;
VALUES[0x2d] = 62;
VALUES[0x5f] = 63;

/**
 * Decodes base64 in `from[start, end)`, standard or URL-safe (but not mixed), padded or not. `into` must have space for
 * three bytes per group of up to four characters. Returns the end offset, or -1 for invalid input.
 */
export function readBase64(from: Buffer, start: number, end: number, into: Buffer, at: number): number {
  let last = end;
  // Padding fills up a group of four. Without it, the last group may have two or three characters.
  if ((end - start) % 4 === 0) {
    while (last > start && last > end - 2 && from[last - 1] === PADDING) last--;
  }
  const length = last - start;
  if (length % 4 === 1) return -1;
  const size = Math.floor((length * 3) / 4);
  if (length > LOOP_CHARACTERS_MAX) {
    const text = from.toString("latin1", start, last);
    if (/[-_]/.test(text) && /[+/]/.test(text)) return -1;
    // Node's base64 decoder skips invalid characters, so a result that is shorter than expected means invalid input.
    return into.write(text, at, size, "base64") === size ? at + size : -1;
  }
  return decodeShort(from, start, last, into, at);
}

function decodeShort(from: Buffer, start: number, end: number, into: Buffer, at: number): number {
  let position = at;
  let bits = 0;
  let bitCount = 0;
  let marks = 0;
  for (let i = start; i < end; i++) {
    const character = from[i]!;
    const value = VALUES[character]!;
    if (value === INVALID) return -1;
    if (value >= 62) marks |= character === 0x2d || character === 0x5f ? 1 : 2;
    bits = (bits << 6) | value;
    bitCount += 6;
    if (bitCount >= 8) {
      bitCount -= 8;
      into[position++] = bits >>> bitCount;
    }
  }
  return marks === 3 ? -1 : position;
}

/** The maximum escaped size of one byte, as in \u001f. */
export const ESCAPED_BYTES_MAX = 6;

/** The letter after the backslash, for characters that have a short form. */
const SHORT_FORMS: ReadonlyMap<number, number> = new Map(
  Object.entries({ '"': '"', "\\": "\\", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t" }).map(
    ([character, letter]) => [character.charCodeAt(0), letter.charCodeAt(0)],
  ),
);

const HTML = new Set(Buffer.from("<>&"));

/**
 * Writes `from[start, end)` with JSON escapes but no quotes, and returns the end offset. `into` must have space for
 * {@link ESCAPED_BYTES_MAX} times the input size. For `escapesHtml`, see JsonWriter.
 */
export function writeEscaped(
  from: Uint8Array,
  start: number,
  end: number,
  into: Uint8Array,
  at: number,
  escapesHtml: boolean,
): number {
  let position = at;
  for (let i = start; i < end; i++) {
    const byte = from[i]!;
    if (byte < 0x20 || byte === 0x22 || byte === BACKSLASH) {
      const letter = SHORT_FORMS.get(byte);
      if (letter === undefined) position = writeCodeUnit(byte, into, position);
      else {
        into[position++] = BACKSLASH;
        into[position++] = letter;
      }
    } else if (escapesHtml && HTML.has(byte)) {
      position = writeCodeUnit(byte, into, position);
    } else if (escapesHtml && byte === 0xe2 && from[i + 1] === 0x80 && (from[i + 2]! & 0xfe) === 0xa8 && i + 2 < end) {
      // Escape U+2028 and U+2029, because old JavaScript treats them as line terminators.
      position = writeCodeUnit(0x2000 + (from[i + 2]! & 0x3f), into, position);
      i += 2;
    } else into[position++] = byte;
  }
  return position;
}

/** Writes \u and four digits. */
function writeCodeUnit(code: number, into: Uint8Array, at: number): number {
  into[at] = BACKSLASH;
  into[at + 1] = 0x75;
  for (let i = 0; i < 4; i++) {
    const digit = (code >>> (12 - 4 * i)) & 15;
    into[at + 2 + i] = digit + (digit < 10 ? 0x30 : 0x57);
  }
  return at + ESCAPED_BYTES_MAX;
}
