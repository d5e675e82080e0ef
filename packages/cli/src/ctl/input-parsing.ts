/**
 * Parses command-line arguments and input lines in a binary-safe way, because keys and values need not be text.
 *
 * Node decodes arguments as UTF-8 and replaces invalid bytes with U+FFFD, which would change the key. On Linux, /proc
 * still has the raw bytes. Each invalid byte is preserved as a lone surrogate, U+DC80 to U+DCFF.
 *
 * Input lines are Latin-1 strings, with one character per byte.
 */
import { readFileSync } from "node:fs";
import type { Readable } from "node:stream";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { losslessText } from "../command-line/go-formatting.ts";

/**
 * Restores the raw bytes of `args`, which must be the last arguments of this process. Outside Linux, returns them as
 * Node decoded them.
 */
export function exactArguments(args: readonly string[]): readonly string[] {
  if (!args.some((arg) => arg.includes("\ufffd"))) return args;
  try {
    return lastArguments(readFileSync("/proc/self/cmdline"), args.length);
  } catch {
    return args;
  }
}

/** Returns the last `count` arguments of `line`, a command line in which each argument ends with a NUL byte. */
export function lastArguments(line: Uint8Array, count: number): string[] {
  const texts = Buffer.from(line).toString("latin1").split("\0").slice(0, -1);
  return texts.slice(-count).map((text) => losslessText(Buffer.from(text, "latin1")));
}

/** An argument: a string from the command line, or raw bytes from an input line. */
export type Word = string | Uint8Array;

/** Returns the raw bytes of a key or value argument. */
export function bytesOf(argument: Word): Uint8Array {
  if (typeof argument !== "string") return argument;
  if (argument.isWellFormed()) return Buffer.from(argument);
  const parts = argument.split(/([\udc80-\udcff])/u);
  return Buffer.concat(
    parts.map((part, i) => (i % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - 0xdc00))),
  );
}

/** The UTF-8 byte order mark, which some editors put at the start of a file. */
const BYTE_ORDER_MARK = Buffer.from("\ufeff").toString("latin1");

/** The maximum line length. A longer line would exceed the request size that members accept. */
const LINE_BYTES_MAX = 64 * 1024 * 1024;

/** Reads lines from stdin, typed or piped. */
export class InputLines {
  readonly #stream: Readable;
  readonly #chunks: AsyncIterator<Uint8Array | string>;
  #text = "";
  /** The offset up to which the buffer is known to contain no newline. */
  #searched = 0;
  #isBegun = false;

  constructor(stream: Readable) {
    this.#stream = stream;
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Uint8Array | string>;
  }

  /** Returns the next line without its newline, or null at EOF. The last line need not end with a newline. */
  async next(): Promise<string | null> {
    for (;;) {
      const end = this.#text.indexOf("\n", this.#searched);
      if (end >= 0) {
        const line = this.#text.slice(0, end);
        this.#text = this.#text.slice(end + 1);
        this.#searched = 0;
        return this.#withoutByteOrderMark(line);
      }
      this.#searched = this.#text.length;
      if (await this.#readMore()) continue;
      const last = this.#text;
      this.#text = "";
      this.#searched = 0;
      return last === "" ? null : this.#withoutByteOrderMark(last);
    }
  }

  /** Closes the input, which would otherwise keep the process alive. */
  close(): void {
    this.#stream.destroy();
  }

  #withoutByteOrderMark(line: string): string {
    const isMarked = !this.#isBegun && line.startsWith(BYTE_ORDER_MARK);
    this.#isBegun = true;
    return isMarked ? line.slice(BYTE_ORDER_MARK.length) : line;
  }

  /** Appends the next chunk to the buffer. Returns false at EOF. */
  async #readMore(): Promise<boolean> {
    if (this.#text.length > LINE_BYTES_MAX) {
      throw new CommandError(EXIT.badInput, `a line is longer than ${LINE_BYTES_MAX / 2 ** 20} MiB`);
    }
    const { done, value } = await this.#chunks.next();
    if (done === true) return false;
    this.#text += Buffer.from(value as string).toString("latin1");
    return true;
  }
}

/** Decodes a Latin-1 input line, or part of one, as UTF-8 for display. */
export function readable(latin1: string): string {
  return Buffer.from(latin1, "latin1").toString();
}

const WORD = /"(?:[^"\\]|\\[^\n])*"|'[^']*'|[^'"\t\n\f\r ][^\t\n\f\r ]*/g;

/**
 * Splits a line into words as etcdctl does: whitespace separates words, text in single quotes is taken literally, and
 * text in double quotes may contain Go's escape sequences. Throws CommandError for an invalid escape sequence.
 */
export function wordsOf(line: string): string[] {
  return (line.match(WORD) ?? []).map((word) => {
    if (word.startsWith("'")) return word.slice(1, -1);
    if (!word.startsWith('"')) return word;
    const text = unescaped(word.slice(1, -1));
    if (text === null) throw new CommandError(EXIT.badInput, "invalid syntax");
    return text;
  });
}

/**
 * Parses the double-quoted or backquoted string at the start of `input`. Returns its text and the remaining input, or
 * null if there is no such string.
 */
export function quotedStart(input: string): { readonly text: string; readonly rest: string } | null {
  const quoted = /^(?:"((?:[^"\\]|\\.)*)"|`([^`]*)`)/s.exec(input);
  if (quoted === null) return null;
  const text = quoted[2]?.replaceAll("\r", "") ?? unescaped(quoted[1]!);
  return text === null ? null : { text, rest: input.slice(quoted[0].length) };
}

const ESCAPE = /\\(?:([abfnrtv\\"])|([0-3][0-7]{2})|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))/g;
const CONTROLS: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
};

/** Decodes Go's escape sequences. Returns null if one is invalid. */
function unescaped(text: string): string | null {
  if (text.replace(ESCAPE, "").includes("\\") || text.includes("\n")) return null;
  let isValid = true;
  const result = text.replace(ESCAPE, (_, control, octal, hex, ...[short, long]: (string | undefined)[]) => {
    if (control !== undefined) return CONTROLS[control as string] ?? (control as string);
    if (octal !== undefined) return String.fromCharCode(Number.parseInt(octal as string, 8));
    if (hex !== undefined) return String.fromCharCode(Number.parseInt(hex as string, 16));
    const code = Number.parseInt((short ?? long)!, 16);
    if (code > 0x10_ffff || (code >= 0xd800 && code < 0xe000)) {
      isValid = false;
      return "";
    }
    return Buffer.from(String.fromCodePoint(code)).toString("latin1");
  });
  return isValid ? result : null;
}
