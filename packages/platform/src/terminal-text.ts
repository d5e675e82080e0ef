/** Formats text for a person at a terminal. */
import { quoted } from "./go-quoting.ts";

/** Longer lines are hard to read, however wide the terminal is. */
const COLUMNS_MAX = 100;
const COLUMNS_MIN = 30;

/** Escapes a line or a table cell, so that names, keys and errors in it can neither control the terminal nor begin a line. */
export function printable(line: string): string {
  return line.replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, (character) => quoted(character).slice(1, -1));
}

/** Returns the length of a line on a terminal with this many columns. A terminal of unknown size reports 0. */
export function lineWidth(columns: number | undefined): number {
  return Math.max(COLUMNS_MIN, Math.min(COLUMNS_MAX, columns || COLUMNS_MAX));
}

/**
 * Makes `text` {@link printable}, and breaks it at spaces into lines of at most `width` characters. The first line begins
 * with `first`, and the others with `indent`. A word, or a command in double quotes, is never broken, so that it can be
 * copied; a line is longer only for that reason.
 */
export function wrapped(text: string, width: number, first = "", indent: string = first): string[] {
  const lines: string[] = [];
  for (const word of printable(text).match(/"quorate [^"]*"\S*|\S+/g) ?? []) {
    const last = lines.at(-1);
    if (last !== undefined && last.length + 1 + word.length <= width) lines[lines.length - 1] = `${last} ${word}`;
    else lines.push((last === undefined ? first : indent) + word);
  }
  return lines;
}
