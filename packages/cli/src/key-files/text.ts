/** Turns the bytes of a key file into text and lines, whichever encoding and line ends its editor chose. */
import { isUtf8 } from "node:buffer";
import { KeyFileError } from "@quorate/key-files/key-file";

/** The most characters of one line or entry. */
export const ENTRY_LENGTH_MAX: number = 16 * 1024 * 1024;
const PIECE_BYTES_MAX = 64 * 1024;

type Encoding = "utf8" | "utf16le" | "utf16be";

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

/** Yields the text, with "\n" for every line end. Throws a `KeyFileError` unless it is UTF-8 or UTF-16. */
export async function* decodeText(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let encoding: Encoding | null = null;
  let pending: Buffer = Buffer.alloc(0);
  let followsCarriageReturn = false;
  let line = 1;

  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length; start += PIECE_BYTES_MAX) {
      pending = Buffer.concat([pending, chunk.subarray(start, start + PIECE_BYTES_MAX)]);
      if (encoding === null && pending.length < 2) continue;
      encoding ??= encodingOf(pending);

      const length = completeLength(pending, encoding);
      if (length === 0) continue;
      let text = decode(pending.subarray(0, length), encoding);
      pending = pending.subarray(length);

      if (followsCarriageReturn && text.startsWith("\n")) text = text.slice(1);
      followsCarriageReturn = text.endsWith("\r");
      if (text.includes("\r")) text = text.replace(/\r\n?/g, "\n");

      const invalidAt = text.indexOf("\0");
      if (invalidAt >= 0) throw notText(line + countLineEnds(text.slice(0, invalidAt)));
      line += countLineEnds(text);
      yield text;
    }
  }

  if (pending.length === 0) return;
  if (encoding !== null || !isUtf8(pending)) throw notText(line);
  yield pending.toString();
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

/** Decodes base64, ignoring whitespace. Throws a `KeyFileError` for anything else, which Node would skip. */
export function parseBase64(text: string, line: number): Buffer {
  const compact = text.replace(/\s+/g, "");
  const isValid = compact.length % 4 === 0 && !/[^A-Za-z0-9+/=]|=[^=]|===/.test(compact);
  if (!isValid) throw new KeyFileError("the base64 is invalid", line);
  return Buffer.from(compact, "base64");
}

function encodingOf([first, second]: Buffer): Encoding {
  if (second === 0 || (first === 0xff && second === 0xfe)) return "utf16le";
  if (first === 0 || (first === 0xfe && second === 0xff)) return "utf16be";
  return "utf8";
}

/** The length without a last character that is still incomplete. */
function completeLength(bytes: Buffer, encoding: Encoding): number {
  if (encoding !== "utf8") {
    const length = bytes.length - (bytes.length % 2);
    const highByte = bytes[encoding === "utf16le" ? length - 1 : length - 2] ?? 0;
    const startsPair = highByte >= 0xd8 && highByte <= 0xdb;
    return startsPair ? length - 2 : length;
  }

  for (let count = 1; count <= 3; count++) {
    const byte = bytes[bytes.length - count] ?? 0;
    const announcedCount = Math.clz32(~byte << 24);
    if (announcedCount > count) return bytes.length - count;
  }
  return bytes.length;
}

/** Puts a NUL, which no format allows, into the first line that is invalid. May change `bytes`. */
function decode(bytes: Buffer, encoding: Encoding): string {
  if (encoding === "utf16be") bytes.swap16();
  if (encoding !== "utf8") return bytes.toString("utf16le").replace(/\p{Surrogate}/u, "\0");
  if (isUtf8(bytes)) return bytes.toString();

  const repaired = Buffer.from(bytes.toString());
  const invalidAt = repaired.findIndex((byte, index) => byte !== bytes[index]);
  return `${bytes.toString("utf8", 0, invalidAt)}\0`;
}

function countLineEnds(text: string): number {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) count++;
  return count;
}

function notText(line: number): KeyFileError {
  return new KeyFileError("the text is not valid UTF-8 or UTF-16", line);
}
