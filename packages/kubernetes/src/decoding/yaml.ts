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

/** Returns one YAML document, without `---`. Names are sorted, and it has no control characters but newlines. */
export function yamlOf(value: unknown): string {
  return `${nodeText(value, "")}\n`;
}

/** Returns a value as one line of JSON without control characters. Unlike `JSON.stringify`, it accepts a bigint. */
export function inlineOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(inlineOf).join(",")}]`;
  if (isMap(value)) return `{${sortedEntries(value).map(([name, field]) => `${inlineOf(name)}:${inlineOf(field)}`)}}`;
  if (typeof value !== "string") return String(value);
  const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(value.toWellFormed()).replace(UNSAFE, escaped);
}

/** Returns a value's text, whose first line continues the caller's. Its other lines begin with `indent`. */
function nodeText(value: unknown, indent: string): string {
  if (typeof value === "string") return blockText(value, indent || "  ") ?? lineText(value);
  if (!isNested(value)) return inlineOf(value);
  const inner = `${indent}  `;
  if (Array.isArray(value)) return value.map((item) => `- ${nodeText(item, inner)}`).join(`\n${indent}`);
  const lines = sortedEntries(value).map(([name, field]) => {
    const head = lineText(name);
    if (head.length > NAME_LENGTH_MAX) return `? ${head}\n${indent}: ${nodeText(field, inner)}`;
    if (!isNested(field)) return `${head}: ${nodeText(field, inner)}`;
    const own = Array.isArray(field) ? indent : inner;
    return `${head}:\n${own}${nodeText(field, own)}`;
  });
  return lines.join(`\n${indent}`);
}

function isNested(value: unknown): value is object {
  return typeof value === "object" && value !== null && Object.keys(value).length > 0;
}

/** Sorts names as kubectl does: other characters come before digits, those before letters, and numbers by their value. */
function sortedEntries(map: object): [string, unknown][] {
  const rankOf = (part: string): string => (/\d/.test(part) ? `\x02${part.padStart(20, "0")}` : `\x01${part}`);
  return Object.entries(map)
    .filter(([, field]) => field !== undefined)
    .map((entry) => ({ entry, rank: `${entry[0].replace(/\d+|\P{L}/gu, rankOf)}\0${entry[0]}` }))
    .sort((a, b) => (a.rank < b.rank ? -1 : 1))
    .map(({ entry }) => entry);
}

function lineText(text: string): string {
  const isTyped = WORD.test(text) || NUMBER.test(text.replaceAll("_", "")) || DATE.test(text);
  if (isTyped || text.search(UNSAFE) >= 0) return inlineOf(text);
  return SYNTAX.test(text) ? `'${text.replaceAll("'", "''")}'` : text;
}

/** Returns text of several lines as a literal block. Returns null if it is one line, or a block would hide some of it. */
function blockText(text: string, indent: string): string | null {
  const isPlain = !/^\s|[ \t](?:\n|$)|\n\n$/.test(text) && text.replace(/[\n\t]/g, "").search(UNSAFE) < 0;
  if (!isPlain || !text.includes("\n")) return null;
  const lines = text.replace(/\n$/, "").split("\n");
  return [text.endsWith("\n") ? "|" : "|-", ...lines.map((line) => line && indent + line)].join("\n");
}
