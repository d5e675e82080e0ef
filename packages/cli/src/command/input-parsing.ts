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
import { prefixEnd } from "@quorate/api";
import { nullOnError } from "@quorate/platform";
import { createTextDecoder } from "@quorate/platform/text-decoding";
import { CommandError, EXIT } from "./errors.ts";
import { losslessText } from "./go-formatting.ts";

/**
 * Restores the raw bytes of `args`, which must be the last arguments of this process, in their order. Only the
 * command's name may have been moved or removed. Outside Linux, returns them as Node decoded them.
 */
export function exactArguments(args: readonly string[]): readonly string[] {
  const lossyCount = args.filter(mayBeLossy).length;
  if (lossyCount === 0) return args;

  const line = nullOnError(() => readFileSync("/proc/self/cmdline"));
  if (line === null) return args;

  const exact = lastArguments(line, process.argv.length).filter(mayBeLossy).slice(-lossyCount);
  return args.map((arg) => (mayBeLossy(arg) ? (exact.shift() ?? arg) : arg));
}

/** True if Node's decoding of the argument has U+FFFD. `arg` is that decoding, or the lossless one. */
function mayBeLossy(arg: string): boolean {
  return arg.toWellFormed().includes("\ufffd");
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

/** A key range as in etcd's requests: an empty `rangeEnd` means the single key `key`. */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** Returns the range of the keys that begin with `prefix`. The empty prefix means all keys. */
export function rangeOfPrefix(prefix: Uint8Array): KeyRange {
  return { key: prefix.length === 0 ? Buffer.of(0) : prefix, rangeEnd: prefixEnd(prefix) };
}

/** The UTF-8 byte order mark, which some editors put at the start of a file. */
const BYTE_ORDER_MARK = Buffer.from("\ufeff").toString("latin1");

/** The maximum line length. A longer line would exceed the request size that members accept. */
const LINE_BYTES_MAX = 64 * 1024 * 1024;

/**
 * Yields the lines of stdin, typed or piped, without their newlines. The last line need not end with one. Throws
 * CommandError for a line that is too long, and for UTF-16.
 */
export async function* linesOf(stdin: Readable): AsyncGenerator<string, undefined> {
  let count = 0;
  const unmarked = (line: string): string => (count++ === 0 ? withoutByteOrderMark(line) : line);
  let unfinished = "";
  for await (const chunk of stdin) {
    const lines = Buffer.from(chunk).toString("latin1").split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop()!;
    yield* lines.map(unmarked);
    if (unfinished.length > LINE_BYTES_MAX)
      throw new CommandError(`a line is longer than ${LINE_BYTES_MAX / 2 ** 20} MiB`, { code: EXIT.badInput });
  }
  if (unfinished !== "") yield unmarked(unfinished);
}

/** Lines are not decoded, because their keys and values may be binary. So UTF-16 is refused. */
function withoutByteOrderMark(firstLine: string): string {
  if (createTextDecoder(latin1Bytes(firstLine)).encoding !== "utf-8") {
    throw new CommandError("the input is UTF-16; save it as UTF-8", { code: EXIT.badInput });
  }
  return firstLine.startsWith(BYTE_ORDER_MARK) ? firstLine.slice(BYTE_ORDER_MARK.length) : firstLine;
}

/** Returns the bytes of a Latin-1 input line, or part of one. */
export function latin1Bytes(latin1: string): Buffer {
  return Buffer.from(latin1, "latin1");
}

/** Decodes a Latin-1 input line, or part of one, as UTF-8 for display. */
export function readable(latin1: string): string {
  return latin1Bytes(latin1).toString();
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
    if (text === null) throw new CommandError("invalid syntax", { code: EXIT.badInput });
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
