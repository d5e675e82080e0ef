/** Texts, numbers, errors and JSON as Go's libraries write and read them, for output that scripts take apart. */
import type { Field, MessageType } from "@quorate/api/messages";

export { escaped, losslessText, quoted } from "@quorate/platform";

/** A number as Go's strconv reads it. Throws Error in Go's words. */
export function parseInt64(text: string, radix: 10 | 16): bigint {
  return parse("ParseInt", text, radix, /^[+-]/, (value) => BigInt.asIntN(64, value) === value);
}

/** For revisions, versions and counts, none of which is ever larger than a number can tell exactly. */
export function saturated(value: bigint): number {
  const most = BigInt(Number.MAX_SAFE_INTEGER);
  return Number(value > most ? most : value < -most ? -most : value);
}

/** A number as Go's strconv reads it. Throws Error in Go's words. */
export function parseUint64(text: string, radix: 10 | 16): bigint {
  return parse("ParseUint", text, radix, null, (value) => value < 2n ** 64n);
}

function parse(
  name: string,
  text: string,
  radix: 10 | 16,
  sign: RegExp | null,
  fits: (value: bigint) => boolean,
): bigint {
  const digits = sign === null ? text : text.replace(sign, "");
  const isWritten = radix === 16 ? /^[0-9a-f]+$/i.test(digits) : /^\d+$/.test(digits);
  if (!isWritten) throw new Error(`strconv.${name}: parsing ${JSON.stringify(text)}: invalid syntax`);
  const magnitude = BigInt(radix === 16 ? `0x${digits}` : digits);
  const value = text.startsWith("-") ? -magnitude : magnitude;
  if (!fits(value)) throw new Error(`strconv.${name}: parsing ${JSON.stringify(text)}: value out of range`);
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

/** An error of the system in Go's words. */
export function reasonOf({ code = "", syscall, message }: NodeJS.ErrnoException): string {
  // Go looks at the target before it renames. The system has another code for "." than for other directories.
  if (syscall === "rename" && (code === "EISDIR" || code === "EBUSY")) return REASONS.EEXIST!;
  return REASONS[code] ?? message;
}

/**
 * A message as etcdctl prints it with `-w json`: by Go's encoder of plain structs, not by protobuf's JSON. Names are those of the
 * .proto files, zero values are left out, enums and 64-bit numbers are bare numbers, and bytes are base64.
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

/** A value of any shape. Objects keep the order of their members; `undefined` is left out. */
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

/** JSON that is part of another value. */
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

/** Go also escapes what would mean something in HTML or end a line in JavaScript. */
function textJson(text: string): string {
  return JSON.stringify(text).replace(
    /[<>&\u2028\u2029]/g,
    (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
