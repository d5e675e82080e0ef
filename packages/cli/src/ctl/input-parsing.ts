/**
 * Reads what people type as arguments and as lines of input. Keys and values need not be text.
 *
 * Node reads arguments as UTF-8 and puts U+FFFD where they are none, so that such a key would become another. Linux still has their
 * bytes. A byte that is no text is kept as a lone surrogate, U+DC80 to U+DCFF.
 *
 * Lines come as strings with one character for each byte ("latin1").
 */
import { readFileSync } from "node:fs";
import type { Readable } from "node:stream";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { losslessText } from "../command-line/go-formatting.ts";

/** `args`: the last ones of this process. On other systems than Linux they stay as Node has read them. */
export function exactArguments(args: readonly string[]): readonly string[] {
  if (!args.some((arg) => arg.includes("\ufffd"))) return args;
  try {
    return lastArguments(readFileSync("/proc/self/cmdline"), args.length);
  } catch {
    return args;
  }
}

/** `line`: all arguments, each with a zero byte behind it. */
export function lastArguments(line: Uint8Array, count: number): string[] {
  const texts = Buffer.from(line).toString("latin1").split("\0").slice(0, -1);
  return texts.slice(-count).map((text) => losslessText(Buffer.from(text, "latin1")));
}

/** An argument: as it was typed, or the bytes that a line of input has in its place. */
export type Word = string | Uint8Array;

/** The bytes that were typed for a key or value. */
export function bytesOf(argument: Word): Uint8Array {
  if (typeof argument !== "string") return argument;
  if (argument.isWellFormed()) return Buffer.from(argument);
  const parts = argument.split(/([\udc80-\udcff])/u);
  return Buffer.concat(
    parts.map((part, i) => (i % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - 0xdc00))),
  );
}

/** A byte order mark, with which some editors begin a file. */
const BYTE_ORDER_MARK = Buffer.from("\ufeff").toString("latin1");

/** Longer lines than members accept in a request are no requests. */
const LINE_BYTES_MAX = 64 * 1024 * 1024;

/** Lines that are typed or piped in. */
export class InputLines {
  readonly #stream: Readable;
  readonly #chunks: AsyncIterator<Uint8Array | string>;
  #text = "";
  /** There is no line's end before this place. */
  #searched = 0;
  #isBegun = false;

  constructor(stream: Readable) {
    this.#stream = stream;
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Uint8Array | string>;
  }

  /** The next line without its end, which the last line need not have; null at the end of the input. */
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

  /** Input that is still open would keep the process. */
  close(): void {
    this.#stream.destroy();
  }

  #withoutByteOrderMark(line: string): string {
    const isMarked = !this.#isBegun && line.startsWith(BYTE_ORDER_MARK);
    this.#isBegun = true;
    return isMarked ? line.slice(BYTE_ORDER_MARK.length) : line;
  }

  /** False at the end of the input. */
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

/** A line, or a part of one, for people. */
export function readable(latin1: string): string {
  return Buffer.from(latin1, "latin1").toString();
}

const WORD = /"(?:[^"\\]|\\[^\n])*"|'[^']*'|[^'"\t\n\f\r ][^\t\n\f\r ]*/g;

/**
 * The words of a typed line, as etcdctl parts them: blanks lie between them, single quotes hold text as it is, and double quotes hold
 * text with Go's escapes. Throws CommandError for an escape that Go does not have.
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

/** The text in the quotes, double ones or backquotes, with which `input` begins, and what follows them; null if there is none. */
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

/** Null if an escape is none of Go's. */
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
