/**
 * Formats and parses strings, numbers, errors and JSON as Go's libraries do, because scripts parse etcdctl's output.
 */
import type { Field, MessageType } from "@quorate/api/messages";

export { escaped, losslessText, quoted } from "@quorate/platform";

/** Creates the error to throw from Go's message. */
type ErrorOf = (message: string) => Error;

/** Parses a signed 64-bit integer like Go's strconv.ParseInt. */
export function parseInt64(text: string, radix: 10 | 16, errorOf: ErrorOf = Error): bigint {
  return parse("Int", text, radix, errorOf);
}

/**
 * Clamps a bigint to the safe integer range. Used for revisions, versions and counts, whose real values never exceed
 * that range.
 */
export function saturated(value: bigint): number {
  const most = BigInt(Number.MAX_SAFE_INTEGER);
  return Number(value > most ? most : value < -most ? -most : value);
}

/** Parses an unsigned 64-bit integer like Go's strconv.ParseUint. */
export function parseUint64(text: string, radix: 10 | 16, errorOf: ErrorOf): bigint {
  return parse("Uint", text, radix, errorOf);
}

function parse(type: "Int" | "Uint", text: string, radix: 10 | 16, errorOf: ErrorOf): bigint {
  const digits = type === "Int" ? text.replace(/^[+-]/, "") : text;
  const isWritten = radix === 16 ? /^[0-9a-f]+$/i.test(digits) : /^\d+$/.test(digits);
  if (!isWritten) throw errorOf(`strconv.Parse${type}: parsing ${JSON.stringify(text)}: invalid syntax`);
  const magnitude = BigInt(radix === 16 ? `0x${digits}` : digits);
  const value = text.startsWith("-") ? -magnitude : magnitude;
  const fits = value === BigInt[`as${type}N`](64, value);
  if (!fits) throw errorOf(`strconv.Parse${type}: parsing ${JSON.stringify(text)}: value out of range`);
  return value;
}

const REASONS: Readonly<Record<string, string>> = {
  E2BIG: "argument list too long",
  EACCES: "permission denied",
  EEXIST: "file exists",
  EISDIR: "is a directory",
  ENOENT: "no such file or directory",
  ENOEXEC: "exec format error",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  EPERM: "operation not permitted",
  EROFS: "read-only file system",
};

/** Returns Go's text for a system call error. */
export function reasonOf({ code = "", syscall, message }: NodeJS.ErrnoException): string {
  // Go checks the target before it renames, and reports EEXIST. The OS reports EBUSY for "." and EISDIR for other
  // directories.
  if (syscall === "rename" && (code === "EISDIR" || code === "EBUSY")) return REASONS.EEXIST!;
  return REASONS[code] ?? message;
}

/**
 * Formats a message as etcdctl prints it with `-w json`, which uses Go's encoding/json and not the protobuf JSON
 * mapping. Field names are those of the .proto files, zero values are omitted, enums and 64-bit integers are unquoted
 * numbers, and bytes are base64.
 */
export function messageJson<T extends object>(type: MessageType<T>, message: T): string {
  const members: string[] = [];
  for (const field of type.fields) {
    const value = (message as Readonly<Record<string, unknown>>)[field.property];
    if (isZero(value)) continue;
    members.push(`${JSON.stringify(field.protoName)}:${fieldJson(field, value)}`);
  }
  return `{${members.join(",")}}`;
}

/** Formats any value as Go-style JSON. Objects keep their property order, and `undefined` properties are omitted. */
export function valueJson(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (typeof value === "string") return textJson(value);
  if (value instanceof Uint8Array) return `"${Buffer.from(value).toString("base64")}"`;
  if (Array.isArray(value)) return `[${value.map(valueJson).join(",")}]`;
  if (value instanceof RawJson) return value.json;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return `{${members.map(([name, member]) => `${JSON.stringify(name)}:${valueJson(member)}`).join(",")}}`;
}

/** Already encoded JSON, which {@link valueJson} embeds verbatim. */
export class RawJson {
  readonly json: string;
  constructor(json: string) {
    this.json = json;
  }
}

function fieldJson({ isRepeated, message }: Field, value: unknown): string {
  if (message === undefined) return valueJson(value);
  const type = message();
  return isRepeated
    ? `[${(value as object[]).map((each) => messageJson(type, each)).join(",")}]`
    : messageJson(type, value as object);
}

function isZero(value: unknown): boolean {
  if (value === undefined || value === 0 || value === 0n || value === "" || value === false) return true;
  return (Array.isArray(value) || value instanceof Uint8Array) && value.length === 0;
}

/** Formats a JSON string. Like Go, it also escapes HTML metacharacters and JavaScript line terminators. */
function textJson(text: string): string {
  return JSON.stringify(text).replace(
    /[<>&\u2028\u2029]/g,
    (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
