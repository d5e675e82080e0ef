/**
 * Parses and formats gRPC headers: the content-type, the timeout (one to eight digits and a unit), and application
 * metadata. Metadata values are sent verbatim, except that names ending in "-bin" carry base64-encoded bytes. Within
 * this package a value is a string with one character per byte.
 */
import type { HeaderField } from "../hpack/header-field.ts";

/** Whether a content-type is gRPC's: application/grpc, alone or with a subtype or parameters. */
export function isGrpcContentType(value: string): boolean {
  if (value === "application/grpc") return true;
  const lower = value.toLowerCase();
  if (!lower.startsWith("application/grpc")) return false;
  const next = lower[16];
  return next === undefined || next === "+" || next === ";";
}

const UNIT_MS: ReadonlyMap<string, number> = new Map([
  ["H", 3_600_000],
  ["M", 60_000],
  ["S", 1000],
  ["m", 1],
  ["u", 0.001],
  ["n", 0.000_001],
]);

/** Parses a grpc-timeout value into milliseconds. Returns grpc-go's error message if the value is invalid. */
export function parseTimeout(value: string): number | string {
  if (value.length < 2) return `transport: timeout string is too short: ${quoted(value)}`;
  if (value.length > 9) return `transport: timeout string is too long: ${quoted(value)}`;
  const scale = UNIT_MS.get(value[value.length - 1]!);
  if (scale === undefined) return `transport: timeout unit is not recognized: ${quoted(value)}`;
  let amount = 0;
  for (let i = 0; i < value.length - 1; i++) {
    const digit = value.charCodeAt(i) - 0x30;
    if (digit < 0 || digit > 9) {
      return `strconv.ParseUint: parsing ${quoted(value.slice(0, -1))}: invalid syntax`;
    }
    amount = amount * 10 + digit;
  }
  return amount * scale;
}

/** Formats `timeoutMs` as a grpc-timeout value, rounded up, in the finest unit that fits eight digits. */
export function formatTimeout(timeoutMs: number): string {
  if (!(timeoutMs > 0)) return "0n";
  if (timeoutMs < 100_000)
    return `${Math.ceil(timeoutMs * 1000)}u`.length <= 9
      ? `${Math.ceil(timeoutMs * 1000)}u`
      : `${Math.ceil(timeoutMs)}m`;
  if (timeoutMs <= 99_999_999) return `${Math.ceil(timeoutMs)}m`;
  const seconds = Math.ceil(timeoutMs / 1000);
  if (seconds <= 99_999_999) return `${seconds}S`;
  return `${Math.min(Math.ceil(timeoutMs / 3_600_000), 99_999_999)}H`;
}

/** Quotes the text as Go's %q does. Each character represents one byte. */
export function quoted(text: string): string {
  let out = '"';
  for (let i = 0; i < text.length; i++) {
    const c = text.charCodeAt(i);
    if (c === 0x22 || c === 0x5c) out += `\\${text[i]!}`;
    else if (c >= 0x20 && c < 0x7f) out += text[i]!;
    else out += `\\x${c.toString(16).padStart(2, "0")}`;
  }
  return `${out}"`;
}

/** gRPC metadata: lower-case names with their values. Only names ending in "-bin" may have binary values. */
export type Metadata = readonly (readonly [name: string, value: string | Uint8Array])[];

export class InvalidMetadata extends Error {
  readonly kind = "InvalidMetadata";
  constructor(problem: string) {
    super(`invalid metadata: ${problem}`);
    this.name = "InvalidMetadata";
  }
}

/** The first value of `name` in `fields`; undefined if there is none. */
export function firstValue(fields: readonly HeaderField[], name: string): string | undefined {
  for (let i = 0; i < fields.length; i++) {
    if (fields[i]!.name === name) return fields[i]!.value;
  }
  return undefined;
}

/**
 * Decodes a "-bin" value from padded or unpadded base64. Of several comma-separated values, decodes the first. Returns
 * undefined for invalid base64.
 */
export function decodeBinaryValue(value: string): Uint8Array | undefined {
  const comma = value.indexOf(",");
  const first = comma < 0 ? value : value.slice(0, comma);
  if (!/^[A-Za-z0-9+/]*={0,2}$/.test(first)) return undefined;
  const digits = first.replace(/=+$/, "").length;
  if (digits % 4 === 1 || (first.length !== digits && first.length % 4 !== 0)) return undefined;
  return Buffer.from(first, "base64");
}

/** Encodes a metadata value for the wire. Throws {@link InvalidMetadata} for an invalid name or value. */
export function encodeValue(name: string, value: string | Uint8Array): string {
  if (!/^[0-9a-z_.-]+$/.test(name)) throw new InvalidMetadata(`name ${JSON.stringify(name)}`);
  if (name.startsWith("grpc-") || RESERVED.has(name)) throw new InvalidMetadata(`name ${name} is reserved`);
  if (name.endsWith("-bin")) {
    const bytes = typeof value === "string" ? Buffer.from(value, "utf8") : Buffer.from(value);
    return bytes.toString("base64").replace(/=+$/, "");
  }
  if (typeof value !== "string") throw new InvalidMetadata(`bytes for ${name}, whose name does not end in -bin`);
  if (!/^[ -~]*$/.test(value)) throw new InvalidMetadata(`value of ${name} is not printable ASCII`);
  return value.trim();
}

const RESERVED: ReadonlySet<string> = new Set([
  "content-type",
  "te",
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
  "content-length",
  "host",
]);
