/**
 * Turns the bytes of a file into text, by the rule of the WHATWG Encoding Standard: a byte order mark selects UTF-8,
 * UTF-16LE or UTF-16BE, and is no part of the text. Anything else is UTF-8. Notepad and Windows PowerShell write such marks.
 */
import type { TextDecoder } from "node:util";
// The library's own decoder would add 3 ms to a command's start, and cannot be loaded in Jest's jsdom environment.
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";

/** The length of the longest byte order mark. */
export const MARK_BYTES_MAX = 3;

/** Decodes a whole file. Invalid bytes become U+FFFD. */
export function decodeText(bytes: Uint8Array): string {
  return createTextDecoder(bytes).decode(bytes);
}

/**
 * Returns a decoder for the file that begins with `head`, which is the whole file or at least {@link MARK_BYTES_MAX} of
 * its bytes. The options are those of `TextDecoder`.
 */
export function createTextDecoder(head: Uint8Array, options?: { fatal?: boolean; ignoreBOM?: boolean }): TextDecoder {
  // biome-ignore lint/style/noRestrictedGlobals: Decoding is a computation. Jest's jsdom environment lacks the global class.
  const { TextDecoder } = process.getBuiltinModule("node:util");
  return new TextDecoder(getBOMEncoding(head) ?? "utf-8", options);
}
