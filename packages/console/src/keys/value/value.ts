/** Detects a value's format from its bytes, and formats it as text. */
import { formatOf } from "@quorate/kubernetes/decoding/formats";
import { nullOnError } from "@quorate/platform/assert";
import { digitsOf, textOf } from "../../member/bytes.ts";

type ValueKind = "empty" | "json" | "yaml" | "text" | "kubernetes" | "encrypted" | "bytes";

export const KIND_NAMES: Readonly<Record<ValueKind, string>> = {
  empty: "Empty",
  json: "JSON",
  yaml: "YAML",
  text: "Text",
  kubernetes: "Kubernetes object",
  encrypted: "Encrypted by Kubernetes",
  bytes: "Bytes",
};

export interface ReadValue {
  readonly kind: ValueKind;
  /** The value decoded as text; null if the value is binary. */
  readonly text: string | null;
}

/** Longer values are not checked for being JSON or YAML. */
const PARSED_BYTES_MAX = 8 * 1024 * 1024;
/** The number of leading lines that are examined to detect YAML. */
const YAML_LINES = 50;

/** Detects a value's format from its bytes. */
export function readValue(value: Uint8Array): ReadValue {
  if (value.length === 0) return { kind: "empty", text: "" };
  const format = formatOf(value);
  if (format === "protobuf") return { kind: "kubernetes", text: null };
  if (format === "encrypted") return { kind: "encrypted", text: null };
  const text = textOf(value);
  // biome-ignore lint/suspicious/noControlCharactersInRegex: text has none of these, but for line ends, tabs and colours
  if (text === null || /[\x00-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f\x7f]/.test(text)) return { kind: "bytes", text: null };
  if (value.length > PARSED_BYTES_MAX) return { kind: "text", text };
  return { kind: isJson(text) ? "json" : isYaml(text) ? "yaml" : "text", text };
}

/** False if the value is certainly no Kubernetes object, so that the decoder need not be fetched. */
export function mayBeObject(value: Uint8Array): boolean {
  const format = formatOf(value);
  return format === "json" ? textOf(value)?.includes('"apiVersion"') === true : format !== null;
}

/** True for a JSON object or array. Scalars such as 5 are treated as plain text. */
function isJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  return nullOnError(() => JSON.parse(text)) !== null;
}

function isYaml(text: string): boolean {
  const lines = text.split("\n", YAML_LINES).filter((line) => /\S/.test(line) && !/^\s*#/.test(line));
  const named = lines.filter((line) => /^\s*(- +)*("[^"]*"|'[^']*'|[\w./-]+):( |\r?$)/.test(line)).length;
  const listed = lines.filter((line) => /^\s*- \S/.test(line)).length;
  return named > 0 && lines.length > 1 && named + listed >= lines.length / 2;
}

/**
 * Matches JSON tokens for pretty-printing. Tokens are kept verbatim, because a parser would round long numbers and drop
 * duplicate names.
 */
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** True if `text`, which must be valid JSON, has no white space between its tokens. */
export function isCompactJson(text: string): boolean {
  return text.replace(TOKENS, "") === "";
}

/** Pretty-prints `text`, which must be valid JSON. */
export function layOutJson(text: string): string {
  const pieces: string[] = [];
  let depth = 0;
  let before = "";
  for (const [token] of text.matchAll(TOKENS)) {
    const isEnd = token === "}" || token === "]";
    const isAfterStart = before === "{" || before === "[";
    if (isEnd) depth--;
    if (isEnd ? !isAfterStart : isAfterStart || before === ",") pieces.push("\n", "  ".repeat(depth));
    pieces.push(token === ":" ? ": " : token);
    if (token === "{" || token === "[") depth++;
    before = token;
  }
  return pieces.join("");
}

/** Formats a hex dump with `perLine` bytes per line: `00000010 48 65 6c 6c 6f Hello`. */
export function hexLines(bytes: Uint8Array, perLine: number): string[] {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += perLine) {
    const line = bytes.subarray(at, at + perLine);
    const place = at.toString(16).padStart(8, "0");
    const text = Array.from(line, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${place}  ${digitsOf(line).padEnd(perLine * 3 - 1)}  ${text}`);
  }
  return lines;
}

/** Formats bytes as hexadecimal, such as "48 65 6c 6c 6f", with 16 bytes per line. */
export function hexText(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += 16) lines.push(digitsOf(bytes.subarray(at, at + 16)));
  return lines.join("\n");
}

/** Parses hexadecimal, ignoring whitespace. Returns null unless there are two digits per byte. */
export function bytesOfHex(text: string): Uint8Array | null {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  const bytes = new Uint8Array(digits.length / 2);
  for (let i = 0; i < bytes.length; i++) bytes[i] = Number.parseInt(digits.slice(2 * i, 2 * i + 2), 16);
  return bytes;
}
