/**
 * Writes decoded values as `kubectl get -o yaml` does, except that long lines are not folded.
 *
 * kubectl reads YAML 1.1 by Go's rules, where `y`, `0x_1` and `<<` are no strings, and U+0085 ends a line. What it is
 * given back must be the same object, so a string stays unquoted only where that is certain.
 */
import { isMap } from "./values.ts";

/** The characters that control a terminal, reorder text, end a line or are not allowed in YAML. */
const UNSAFE = /[\p{Cc}\p{Cs}\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/gu;
const WORD = /^(?:|~|<<|=|null|y|yes|n|no|true|false|on|off|[-+]?\.inf|\.nan)$/i;
/** Matches after the underscores are removed. */
const NUMBER = /^[-+]?(?:0x[-+\da-f]*|0[bo][-+\d]*|(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|\d+(?::[0-5]?\d)+(?:\.\d*)?)$/i;
const DATE = /^\d{4}-\d\d?-\d\d?(?:$|[Tt ])/;
/** What YAML would read as syntax in an unquoted string. */
const SYNTAX = /^(?:[ ,[\]{}#&*!|>'"%@`]|[-?](?: |$)|---|\.\.\.)|:(?: |$)| #| $/;
/** A longer name gets a line of its own, because YAML limits how far a reader looks for the colon. */
const NAME_LENGTH_MAX = 128;
/** White space that a literal block would hide: at the start, at a line's end, or as empty lines at the end. */
const HIDDEN_SPACE = /^\s|[ \t](?:\n|$)|\n\n$/;
const INDENT = "  ";

/** Returns one YAML document, without `---`. Names are sorted, and it has no control characters but newlines. */
export function yamlOf(value: unknown): string {
  return `${nodeText(value, "")}\n`;
}

/** Returns a value as one line of JSON without control characters. Unlike `JSON.stringify`, it accepts a bigint. */
export function inlineOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(inlineOf).join(",")}]`;
  if (isMap(value)) {
    const fields = sortedEntries(value).map(([name, field]) => `${inlineOf(name)}:${inlineOf(field)}`);
    return `{${fields.join(",")}}`;
  }
  if (typeof value !== "string") return String(value);

  return JSON.stringify(value.toWellFormed()).replace(UNSAFE, unicodeEscapeOf);
}

function unicodeEscapeOf(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Returns a value's text, whose first line continues the caller's. Its other lines begin with `indent`. */
function nodeText(value: unknown, indent: string): string {
  if (typeof value === "string") return blockText(value, indent || INDENT) ?? lineText(value);
  if (!isNested(value)) return inlineOf(value);

  const parts = Array.isArray(value)
    ? value.map((item) => `- ${nodeText(item, indent + INDENT)}`)
    : sortedEntries(value).map(([name, field]) => fieldText(name, field, indent));
  return parts.join(`\n${indent}`);
}

/** Like {@link nodeText}, for one field of a map. */
function fieldText(name: string, field: unknown, indent: string): string {
  const head = lineText(name);
  const inner = indent + INDENT;
  if (head.length > NAME_LENGTH_MAX) return `? ${head}\n${indent}: ${nodeText(field, inner)}`;
  if (!isNested(field)) return `${head}: ${nodeText(field, inner)}`;

  // kubectl does not indent a list below its name.
  const below = Array.isArray(field) ? indent : inner;
  return `${head}:\n${below}${nodeText(field, below)}`;
}

function isNested(value: unknown): value is object {
  return typeof value === "object" && value !== null && Object.keys(value).length > 0;
}

/** Sorts names as kubectl does: other characters come before digits, those before letters, and numbers by their value. */
function sortedEntries(map: object): [string, unknown][] {
  return Object.entries(map)
    .filter(([, field]) => field !== undefined)
    .map((entry) => ({ entry, sortKey: sortKeyOf(entry[0]) }))
    .sort((a, b) => (a.sortKey < b.sortKey ? -1 : 1))
    .map(({ entry }) => entry);
}

/** Puts a low character before whatever is no letter, and pads numbers. The name itself breaks a tie, as of 1 and 01. */
function sortKeyOf(name: string): string {
  const ranked = name.replace(/\d+|\P{L}/gu, (part) => {
    const isNumber = /\d/.test(part);
    return isNumber ? `\x02${part.padStart(20, "0")}` : `\x01${part}`;
  });
  return `${ranked}\0${name}`;
}

function lineText(text: string): string {
  const looksLikeOtherType = WORD.test(text) || NUMBER.test(text.replaceAll("_", "")) || DATE.test(text);
  if (looksLikeOtherType || hasUnsafe(text)) return inlineOf(text);

  return SYNTAX.test(text) ? `'${text.replaceAll("'", "''")}'` : text;
}

/** Returns text of several lines as a literal block. Returns null if it is one line, or a block would hide some of it. */
function blockText(text: string, indent: string): string | null {
  if (!text.includes("\n")) return null;

  const showsAll = !HIDDEN_SPACE.test(text) && !hasUnsafe(text.replace(/[\n\t]/g, ""));
  if (!showsAll) return null;

  const header = text.endsWith("\n") ? "|" : "|-";
  const lines = text.replace(/\n$/, "").split("\n");
  const indented = lines.map((line) => (line === "" ? "" : indent + line));
  return [header, ...indented].join("\n");
}

/** `search` is used because `test` would keep the global pattern's position between calls. */
function hasUnsafe(text: string): boolean {
  return text.search(UNSAFE) >= 0;
}
