/** Turns the bytes of a key file into text and lines, whichever encoding and line ends its editor chose. */

import type { TextDecoder } from "node:util";
import { KeyFileError } from "@quorate/key-files/key-file";
import { nullOnError } from "@quorate/platform";
import { createTextDecoder, MARK_BYTES_MAX } from "@quorate/platform/text-decoding";

/** The most characters of one line or entry. */
export const ENTRY_LENGTH_MAX: number = 16 * 1024 * 1024;
const PIECE_BYTES_MAX = 64 * 1024;

/** Receives the lines of a file, without their ends, numbered from 1. */
export interface LineReader {
  line(text: string, line: number): void;
  end(): void;
}

/** Receives the text of a file in arbitrary pieces. */
export interface TextReader {
  write(text: string): void;
  end(): void;
}

/**
 * Yields the text, with "\n" for every line end. Throws a `KeyFileError` unless it is UTF-8, or UTF-16 with a byte order
 * mark. No format allows a NUL, so that refuses UTF-16 without a mark, too.
 */
export async function* decodeKeyFile(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let decoder: KeyFileDecoder | null = null;
  let head = Buffer.alloc(0);

  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length; start += PIECE_BYTES_MAX) {
      const piece = chunk.subarray(start, start + PIECE_BYTES_MAX);
      if (decoder !== null) {
        yield decoder.decode(piece, { stream: true });
        continue;
      }

      head = Buffer.concat([head, piece]);
      if (head.length < MARK_BYTES_MAX) continue;
      decoder = new KeyFileDecoder(head);
      yield decoder.decode(head, { stream: true });
    }
  }

  yield decoder === null ? new KeyFileDecoder(head).decode(head) : decoder.decode();
}

/** Works like a `TextDecoder`, but unifies line ends, and tells the line of invalid text. */
class KeyFileDecoder {
  /** The strict decoder says whether bytes are invalid, and the lenient one where. */
  readonly #strict: TextDecoder;
  readonly #lenient: TextDecoder;
  #followsCarriageReturn = false;
  #line = 1;

  constructor(head: Uint8Array) {
    this.#strict = createTextDecoder(head, { fatal: true });
    this.#lenient = createTextDecoder(head);
  }

  decode(bytes?: Uint8Array, options?: { stream: true }): string {
    const text = this.#unifyLineEnds(this.#lenient.decode(bytes, options));

    const isValid = nullOnError(() => this.#strict.decode(bytes, options)) !== null;
    if (!isValid || text.includes("\0")) {
      const line = this.#line + countLineEnds(text.slice(0, text.search(isValid ? /\0/ : /[\0\ufffd]/)));
      throw new KeyFileError("the text is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8", line);
    }

    this.#line += countLineEnds(text);
    return text;
  }

  #unifyLineEnds(text: string): string {
    if (text === "") return text;

    const endsSplitPair = this.#followsCarriageReturn && text.startsWith("\n");
    this.#followsCarriageReturn = text.endsWith("\r");
    return text.slice(endsSplitPair ? 1 : 0).replace(/\r\n?/g, "\n");
  }
}

/** Passes text on line by line. */
export class LineSplitter implements TextReader {
  readonly #reader: LineReader;
  #partial = "";
  #line = 1;

  constructor(reader: LineReader) {
    this.#reader = reader;
  }

  write(text: string): void {
    let start = 0;
    for (let end = text.indexOf("\n"); end >= 0; end = text.indexOf("\n", start)) {
      this.#pass(this.#partial + text.slice(start, end));
      this.#partial = "";
      start = end + 1;
    }

    this.#partial += text.slice(start);
    checkEntryLength(this.#partial.length, this.#line);
  }

  end(): void {
    if (this.#partial !== "") this.#pass(this.#partial);
    this.#reader.end();
  }

  #pass(text: string): void {
    // Concatenated files have a byte order mark each.
    this.#reader.line(text.charCodeAt(0) === 0xfeff ? text.slice(1) : text, this.#line);
    this.#line++;
  }
}

/** Throws a `KeyFileError` if an entry of `length` characters is too long to hold. */
export function checkEntryLength(length: number, line: number): void {
  if (length > ENTRY_LENGTH_MAX) throw new KeyFileError("the entry is larger than 16 MiB", line);
}

export function isBlankOrComment(text: string): boolean {
  return /^[ \t]*(?:#|$)/.test(text);
}

/** Decodes a JSON string with its quotes. Returns null if it is invalid, or has half of a surrogate pair. */
export function parseJsonString(quoted: string): string | null {
  try {
    const text: string = JSON.parse(quoted);
    return text.isWellFormed() ? text : null;
  } catch {
    return null;
  }
}

/** Decodes base64, ignoring whitespace. Throws a `KeyFileError` for anything else, which `Buffer.from` would skip. */
export function parseBase64(text: string, line: number): Buffer {
  const bytes = nullOnError(() => Uint8Array.fromBase64(text, { lastChunkHandling: "strict" }));
  if (bytes === null) throw new KeyFileError("the base64 is invalid", line);
  return Buffer.from(bytes);
}

function countLineEnds(text: string): number {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) count++;
  return count;
}
