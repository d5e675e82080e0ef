/**
 * Writes keys as flat YAML, JSON or .env. No value depends on the kind of line end or on whitespace at the end of a
 * line, which git and editors change. The module uses no library and nothing of Node, so browsers can run it.
 */
import { type Format, HEADER_START, KeyFileError, TRAILER } from "./key-file.ts";

/** YAML allows 1,024 characters before a colon. Some parsers count bytes, of which a UTF-16 unit has up to three. */
export const IMPLICIT_KEY_LENGTH_MAX = 340;
/** Escapes take up to six characters for a byte. Beyond this length, base64 keeps a line within the reader's limit. */
const QUOTED_LENGTH_MAX = 8 * 1024 * 1024;

/** Characters that YAML forbids, or that terminals and editors act on. Tab and line feed are not among them. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: finding them is the purpose
const UNPRINTABLE = /[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/;
const EVERY_UNPRINTABLE = new RegExp(UNPRINTABLE, "g");
const TRAILING_WHITESPACE = /[^\S\n]$/m;
const YAML_SYNTAX = /^[\s\-?:,[\]{}#&*!|>'"%@`]|^\.\.\.|[\t\n]|: | #|[\s:]$/;
/** What YAML 1.1 or 1.2 may read as something other than a string. */
const YAML_WORD = /^(?:|~|=|<<|y|n|yes|no|on|off|true|false|null|\+?\.inf|\.nan)$/i;
const YAML_NUMBER = /^\+?(?:0[box][\da-f_]+|(?=[\d.]|e[-+]?\d)[\d_:]*(?:\.[\d_]*)?(?:e[-+]?\d+)?)$/i;
const YAML_DATE = /^\d{4}-\d\d?-\d\d?(?:$|[Tt ])/;
/** Values that other tools take for a number or a boolean, but print unchanged. */
const CANONICAL_VALUE = /^(?:0|-?[1-9]\d{0,14}|true|false)$/;
const ENV_NAME = /^[\w.-]+$/;
const ENV_BARE_VALUE = /^[\w.,:/@%+=-]*$/;

const LENIENT_UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
const ENCODER = new TextEncoder();

/** Produces the text of one file: `begin()`, an `entry()` for each key, and `end()`. */
export class KeyFileWriter {
  readonly #format: Format;
  readonly #prefix: Uint8Array;
  #hasEntries = false;

  constructor(format: Format, prefix: Uint8Array) {
    this.#format = format;
    this.#prefix = prefix;
  }

  begin(): string {
    if (this.#format === "json") return "{";

    const text = textOf(this.#prefix);
    const prefix = text === null ? binary(this.#prefix) : doubleQuoted(text);
    return `${HEADER_START}${this.#format}, prefix ${prefix}\n`;
  }

  /** `key` is relative to the prefix, and may be empty. Throws a `KeyFileError` where `refusalOf` gives a reason. */
  entry(key: Uint8Array, value: Uint8Array): string {
    if (this.#format === "yaml") return `${yamlKey(key)}: ${yamlValue(value)}\n`;

    const name = textOf(key);
    const text = textOf(value);
    const refusal = refusalOfText(this.#format, name, text);
    if (refusal !== null || name === null || text === null) throw new KeyFileError(refusal ?? "");
    if (this.#format === "env") return `${name}=${envValue(text)}\n`;

    const separator = this.#hasEntries ? "," : "";
    this.#hasEntries = true;
    return `${separator}\n  ${doubleQuoted(name)}: ${doubleQuoted(text)}`;
  }

  end(): string {
    if (this.#format !== "json") return `${TRAILER}\n`;
    return this.#hasEntries ? "\n}\n" : "}\n";
  }
}

/** A clause that says why the format cannot hold the entry, or null if it can. YAML holds every entry. */
export function refusalOf(format: Format, key: Uint8Array, value: Uint8Array): string | null {
  return format === "yaml" ? null : refusalOfText(format, textOf(key), textOf(value));
}

function refusalOfText(format: "json" | "env", name: string | null, text: string | null): string | null {
  if (name === null) return "its name is not UTF-8 text";
  if (text === null) return "its value is not UTF-8 text";
  if (format === "json") return null;

  if (name === "") return "its name is empty without the prefix";
  if (!ENV_NAME.test(name)) return 'its name has characters other than letters, digits, "_", "." and "-"';
  if (envValue(text) === null) return "its value has characters that .env cannot quote";
  return null;
}

/** Returns a scalar that is also valid inside brackets, and that has quotes unless it is plainly one word. */
export function yamlFlowScalar(bytes: Uint8Array): string {
  const text = textOf(bytes);
  if (text === null) return binary(bytes);
  return /[\s,:?*[\]{}]/.test(text) ? doubleQuoted(text) : inlineScalar(text);
}

function yamlKey(key: Uint8Array): string {
  const text = textOf(key);
  const scalar = text === null ? binary(key) : inlineScalar(text);
  return scalar.length > IMPLICIT_KEY_LENGTH_MAX ? `? ${scalar}\n` : scalar;
}

function yamlValue(value: Uint8Array): string {
  const text = textOf(value);
  if (text === null) return binary(value);
  if (CANONICAL_VALUE.test(text)) return text;

  const scalar = suitsLiteralBlock(text) ? literalBlock(text) : inlineScalar(text);
  return scalar.length > QUOTED_LENGTH_MAX ? binary(value) : scalar;
}

function inlineScalar(text: string): string {
  if (needsEscapes(text)) return doubleQuoted(text);

  const looksTyped = YAML_WORD.test(text) || YAML_NUMBER.test(text) || YAML_DATE.test(text);
  if (!looksTyped && !YAML_SYNTAX.test(text)) return text;

  const readsBetterInSingleQuotes = /["\\]/.test(text) && !/['\t\n]/.test(text);
  return readsBetterInSingleQuotes ? `'${text}'` : doubleQuoted(text);
}

function suitsLiteralBlock(text: string): boolean {
  if (!text.includes("\n")) return false;

  const hasFragileWhitespace = /^\s/.test(text) || text.endsWith("\n\n") || TRAILING_WHITESPACE.test(text);
  return !hasFragileWhitespace && !needsEscapes(text);
}

function literalBlock(text: string): string {
  const block = text.endsWith("\n") ? `|\n${text.slice(0, -1)}` : `|-\n${text}`;
  return block.replace(/\n(?!\n)/g, "\n  ");
}

/** Returns null if no quoting keeps the text. Double quotes never get what a shell would expand. */
function envValue(text: string): string | null {
  if (ENV_BARE_VALUE.test(text)) return text;
  if (needsEscapes(text.replaceAll("\r", "")) || text.includes(TRAILER)) return null;

  const fitsSingleQuotes = !/['\r]|\\$|[^\S\n]\n/.test(text);
  if (fitsSingleQuotes) return `'${text}'`;

  const fitsDoubleQuotes = !/["\\$`]/.test(text);
  return fitsDoubleQuotes ? `"${text.replaceAll("\n", "\\n").replaceAll("\r", "\\r")}"` : null;
}

function needsEscapes(text: string): boolean {
  return UNPRINTABLE.test(text) || text.includes(HEADER_START.trimEnd());
}

/** A string that JSON and YAML read alike. */
function doubleQuoted(text: string): string {
  const json = JSON.stringify(text);
  if (!needsEscapes(json)) return json;
  return json.replace(EVERY_UNPRINTABLE, escapeFirst).replaceAll(HEADER_START, escapeFirst);
}

function escapeFirst(text: string): string {
  return `\\u${text.charCodeAt(0).toString(16).padStart(4, "0")}${text.slice(1)}`;
}

function binary(bytes: Uint8Array): string {
  const argumentCountMax = 8192;
  let latin1 = "";
  for (let start = 0; start < bytes.length; start += argumentCountMax) {
    latin1 += Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + argumentCountMax));
  }
  return `!!binary ${btoa(latin1)}`;
}

/** Returns null unless the bytes are UTF-8. A strict decoder would cost an exception for each binary value. */
function textOf(bytes: Uint8Array): string | null {
  const text = LENIENT_UTF8.decode(bytes);
  if (!text.includes("\ufffd")) return text;

  // A genuine replacement character starts with this byte.
  if (!bytes.includes(0xef)) return null;
  const encoded = ENCODER.encode(text);
  const isIntact = encoded.length === bytes.length && encoded.every((byte, index) => byte === bytes[index]);
  return isIntact ? text : null;
}
