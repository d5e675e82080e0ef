/** Quotes bytes with Go's escape sequences, as etcd's log lines and etcdctl's output do. Tools parse that format. */
import { isUtf8 } from "node:buffer";

const ESCAPES: Readonly<Record<string, string>> = {
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  '"': '\\"',
  "\\": "\\\\",
};

/**
 * Formats like Go's `%q`: in double quotes, with unprintable characters escaped. Bytes that are not valid UTF-8 become
 * \xNN.
 */
export function quoted(bytes: Uint8Array | string): string {
  const text = typeof bytes === "string" ? bytes : losslessText(bytes);
  // This regular expression is inside the function so that it is compiled at the first call. Compiling it at module
  // load would add 0.6 ms to every command.
  const unprintable = /["\\]|[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu;
  return `"${text.replace(unprintable, (character) => ESCAPES[character] ?? escaped(character))}"`;
}

/** Returns the escape sequence of a character, or of an invalid byte that `losslessText` has preserved. */
export function escaped(character: string): string {
  const code = character.codePointAt(0)!;
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${(code - 0xdc00).toString(16)}`;
  if (code < 0x80) return `\\x${code.toString(16).padStart(2, "0")}`;
  return code < 0x1_0000 ? `\\u${code.toString(16).padStart(4, "0")}` : `\\U${code.toString(16).padStart(8, "0")}`;
}

/** Decodes UTF-8, preserving each invalid byte as a lone surrogate, U+DC80 to U+DCFF. */
export function losslessText(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(buffer)) return buffer.toString();
  let text = "";
  for (let at = 0; at < buffer.length;) {
    const first = buffer[at]!;
    const character = buffer.subarray(at, at + (first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4));
    const isText = isUtf8(character);
    text += isText ? character.toString() : String.fromCharCode(0xdc00 + first);
    at += isText ? character.length : 1;
  }
  return text;
}
