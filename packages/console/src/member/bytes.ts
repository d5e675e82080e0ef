/** Helpers for keys and values, which are arbitrary bytes that the API encodes in base64. */
import { base64Of } from "@quorate/kubernetes/decoding/values";
import { nullOnError } from "@quorate/platform/assert";

export { base64Of };

export function bytesOfBase64(base64: string | undefined): Uint8Array {
  const binary = atob(base64 ?? "");
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < binary.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export interface KeyRange {
  readonly key: Uint8Array;
  /** The exclusive end of the range. Empty means a single key; one zero byte means no upper bound. */
  readonly end: Uint8Array;
}

/** Returns a range as the fields of an API request. */
export function jsonRangeOf({ key, end }: KeyRange): { key: string; range_end: string } {
  return { key: base64Of(key), range_end: base64Of(end) };
}

/** Decodes UTF-8. Returns null if the bytes are invalid. */
export function textOf(bytes: Uint8Array): string | null {
  return nullOnError(() => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes));
}

/** Formats bytes for display only: like {@link textOfKey}, but backslashes are not escaped. */
export function shownBytes(bytes: Uint8Array): string {
  return textOfKey(bytes).replaceAll("\\\\", "\\");
}

/**
 * Like {@link shownBytes}, for a string: escapes characters that are invisible or would reorder the surrounding text.
 */
export function shownText(text: string): string {
  return shownBytes(new TextEncoder().encode(text));
}

/**
 * Returns the exclusive end of the range of all keys that begin with `prefix`. As in etcd's API, one zero byte means no
 * upper bound.
 */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  const end = prefix.slice();
  for (let i = end.length - 1; i >= 0; i--) {
    if (end[i]! === 0xff) continue;
    end[i]!++;
    return end.subarray(0, i + 1);
  }
  return new Uint8Array(1);
}

/** Matches characters that are invisible or affect how surrounding text is rendered. */
const HIDDEN = /[\\\p{Cc}\p{Cf}\p{Zl}\p{Zp}\u00a0\u1680\u2000-\u200a\u202f\u205f]/gu;
const ESCAPED = /\\(?:x([0-9a-f]{2})|\\)/gi;

/**
 * Formats a key as unambiguous text for display, input and URLs:
 *
 *     /app/ключ      valid UTF-8, unchanged
 *     \xff\x00       an invalid byte, or an invisible or confusable character
 *     name\x20       a trailing space
 *     \\             a backslash
 */
export function textOfKey(key: Uint8Array): string {
  let text = "";
  for (let at = 0; at < key.length;) {
    const character = characterAt(key, at);
    text += character === null ? escaped(key[at]!) : character.replace(HIDDEN, escapedCharacter);
    at += character === null ? 1 : sequenceLength(key[at]!);
  }
  return text.replace(/ $/, "\\x20");
}

/** Parses the text form of a key. A backslash that does not start an escape is literal. */
export function keyOfText(text: string): Uint8Array {
  const encoder = new TextEncoder();
  const pieces: Uint8Array[] = [];
  let done = 0;
  for (const { 0: whole, 1: digits, index } of text.matchAll(ESCAPED)) {
    pieces.push(encoder.encode(text.slice(done, index)));
    pieces.push(Uint8Array.of(digits === undefined ? 0x5c : Number.parseInt(digits, 16)));
    done = index + whole.length;
  }
  pieces.push(encoder.encode(text.slice(done)));
  return joined(pieces);
}

export function joined(pieces: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(pieces.reduce((total, piece) => total + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.length;
  }
  return whole;
}

/** Compares two keys in byte order. Returns a negative number if `a` sorts first. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;
  return a.length - b.length;
}

/** Returns the smallest key greater than `key`. */
export function keyAfter(key: Uint8Array): Uint8Array {
  return joined([key, new Uint8Array(1)]);
}

/** Percent-encodes a key for use after "/kv/" or as a query parameter. */
export function pathOfKey(key: Uint8Array): string {
  let path = "";
  for (const byte of key) {
    const character = String.fromCharCode(byte);
    path += /[\w/~.-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  // Escape the slashes if needed, because browsers remove "." and ".." path segments.
  return /(^|\/)\.\.?(\/|$)/.test(path) ? path.replaceAll("/", "%2F") : path;
}

/** Decodes a percent-encoded API path into key bytes. */
export function keyOfPath(path: string): Uint8Array {
  return keyOfText(path.replaceAll("\\", "\\\\").replace(/%(..)/g, "\\x$1"));
}

function characterAt(bytes: Uint8Array, at: number): string | null {
  const first = bytes[at]!;
  return first < 0x80 ? String.fromCharCode(first) : textOf(bytes.subarray(at, at + sequenceLength(first)));
}

function sequenceLength(first: number): number {
  return first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : first >= 0xc0 ? 2 : 1;
}

function escapedCharacter(character: string): string {
  return character === "\\" ? "\\\\" : [...new TextEncoder().encode(character)].map(escaped).join("");
}

function escaped(byte: number): string {
  return `\\x${byte.toString(16).padStart(2, "0")}`;
}

/** Formats bytes as hexadecimal, such as "48 65 6c 6c 6f". */
export function digitsOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}
