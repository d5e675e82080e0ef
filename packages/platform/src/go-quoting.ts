/** Bytes as text with Go's escapes. etcd's log lines and etcdctl's output have them, and tools take those apart. */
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

/** `%q`: in double quotes, with escapes for what cannot be printed. Bytes that are no UTF-8 become \xNN. */
export function quoted(bytes: Uint8Array | string): string {
  const text = typeof bytes === "string" ? bytes : losslessText(bytes);
  // Compiled with the first call: with the file it would take every command 0.6 ms.
  const unprintable = /["\\]|[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu;
  return `"${text.replace(unprintable, (character) => ESCAPES[character] ?? escaped(character))}"`;
}

/** A character's escape, or that of a byte that `losslessText` has kept. */
export function escaped(character: string): string {
  const code = character.codePointAt(0)!;
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${(code - 0xdc00).toString(16)}`;
  if (code < 0x80) return `\\x${code.toString(16).padStart(2, "0")}`;
  return code < 0x1_0000 ? `\\u${code.toString(16).padStart(4, "0")}` : `\\U${code.toString(16).padStart(8, "0")}`;
}

/** Bytes as text. A byte that is no UTF-8 is kept as a lone surrogate, U+DC80 to U+DCFF. */
export function losslessText(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(buffer)) return buffer.toString();
  let text = "";
  for (let at = 0; at < buffer.length; ) {
    const first = buffer[at]!;
    const character = buffer.subarray(at, at + (first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4));
    const isText = isUtf8(character);
    text += isText ? character.toString() : String.fromCharCode(0xdc00 + first);
    at += isText ? character.length : 1;
  }
  return text;
}
