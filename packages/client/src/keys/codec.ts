/** Codecs convert values to and from bytes. A key's codec determines the type of its value. */

import { isUtf8 } from "node:buffer";
import { asBuffer } from "@quorate/platform/bytes";
import { CodecError } from "../errors.ts";
import { isBytes } from "../realms.ts";
import { checkUpdated, checkWritten, isSchema, type StandardSchema, validated } from "./standard-schema.ts";
import { hasUnsafeInteger, keepStoredDigits } from "./stored-digits.ts";
import { keepStrippedFields } from "./stripped-fields.ts";

/** Converts values to and from bytes. Programs may implement their own. */
export interface Codec<Value> {
  encode(value: Value): Uint8Array;
  /**
   * Converts stored bytes to a value. It is called for each entry as it arrives. If it throws, the code that reads
   * the value gets a CodecError with that exception as its cause. The codec may retain `bytes`.
   */
  decode(bytes: Uint8Array): Value;
}

/** The property in which a codec of `json()` has its schema. It is the same in every copy of this package. */
const SCHEMA = Symbol.for("@quorate/client schema");
/** Likewise for the function that checks its reads, whether that was given or calls the schema. */
const CHECK = Symbol.for("@quorate/client check");
/** Likewise for the mark of every codec of `json()`. */
const IS_JSON = Symbol.for("@quorate/client json");

/** The default codec, which stores strings as UTF-8. It rejects stored bytes that are not valid UTF-8. */
export const text: Codec<string> = {
  encode(value) {
    if (typeof value !== "string")
      throw new TypeError(`expected a string, not ${typeOf(value)}; json() is a codec for other values`);
    if (!value.isWellFormed()) throw new TypeError("the text has half a surrogate pair, which UTF-8 cannot write");
    return Buffer.from(value, "utf8");
  },
  decode: decodeText,
};

/** The codec that stores a Uint8Array as it is. */
export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (!isBytes(value)) throw new TypeError(`expected a Uint8Array, not ${typeOf(value)}`);
    return value;
  },
  decode: (stored) => stored,
};

/**
 * Returns a codec that stores values as JSON, optionally checked by a schema of Zod, Valibot, ArkType or another library
 * that implements Standard Schema.
 *
 * The value has the schema's output type. A write is refused with CodecError unless its JSON passes the schema, so that
 * whatever is written can be read. The schema must not be asynchronous.
 *
 * If the schema transforms values, such as text to numbers, write its input: that is stored, and each read transforms it.
 * Where the two types differ, name both for a codec that writes: `json<Input | Output>(schema)`.
 */
export function json<Value>(schema: StandardSchema<Value>): Codec<Value>;
/**
 * Returns a codec that stores values as JSON, using JSON.stringify. A Date is read back as a string, and undefined
 * fields are dropped. The value undefined is rejected, and so are NaN, Infinity and bigints at any depth. The optional `check`
 * validates each value that is read and returns it typed, or throws. Without `check`, the type is not verified.
 *
 * @example
 * ```ts
 * const port = store.key("port", json((stored) => {
 *   if (typeof stored !== "number") throw new TypeError("a port is a number");
 *   return stored;
 * }));
 * await port.put(8080);
 * ```
 */
export function json<Value>(check?: (stored: unknown) => Value): Codec<Value>;
export function json<Value>(given?: StandardSchema<Value> | ((stored: unknown) => Value)): Codec<Value> {
  const schema = isSchema<Value>(given) ? given : null;
  const check = isSchema<Value>(given) ? (value: unknown): Value => validated(given, value) : given;
  const codec: Codec<Value> = {
    encode(value) {
      const written = JSON.stringify(value);
      if (written === undefined) throw new TypeError(`JSON has no ${typeOf(value)}`);
      if (schema !== null) checkWritten(schema, written);
      if (written.includes("null")) JSON.stringify(value, refuseNonFinite);
      return Buffer.from(written, "utf8");
    },
    decode(stored) {
      const value = parseJson(jsonText(stored));
      return check === undefined ? (value as Value) : check(value);
    },
  };
  Object.defineProperty(codec, IS_JSON, { value: true });
  if (check !== undefined) Object.defineProperty(codec, CHECK, { value: check });
  return schema === null ? codec : Object.assign(codec, { [SCHEMA]: schema });
}

/** A replacer that throws for NaN and Infinity, which JSON.stringify would silently write as null. */
function refuseNonFinite(_name: string, value: unknown): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  return value;
}

/** Returns the schema or the check that was given to `json()`; null for any other codec. */
export function schemaOf(codec: object): object | null {
  const marked = codec as { readonly [SCHEMA]?: object; readonly [CHECK]?: object };
  return marked[SCHEMA] ?? marked[CHECK] ?? null;
}

/**
 * Like JSON.parse, but with an error message that does not quote the input. The input may be a secret, and errors get
 * logged.
 */
function parseJson(written: string): unknown {
  try {
    return JSON.parse(written);
  } catch {
    throw new SyntaxError(written === "" ? "it is empty, which is not valid JSON" : "it is not valid JSON");
  }
}

/** Decodes UTF-8 without the byte order mark that some editors write before JSON. */
function jsonText(stored: Uint8Array): string {
  return decodeText(stored).replace(/^\uFEFF/, "");
}

/** Decodes UTF-8, or throws TypeError. Avoids TextDecoder, which Jest's jsdom environment lacks. */
function decodeText(stored: Uint8Array): string {
  if (!isUtf8(stored)) throw NOT_UTF8;
  return asBuffer(stored).toString("utf8");
}

/** One error for all values, because a list may have many binary values, and a stack trace costs more than an entry. */
const NOT_UTF8 = new TypeError("it is not valid UTF-8; the codec `bytes` reads it as it is");

function typeOf(value: unknown): string {
  return value === null ? "null" : typeof value;
}

/** Encodes `value`. Throws CodecError. */
export function encodeValue<Value>(codec: Codec<Value>, value: Value, key: string): Uint8Array {
  try {
    return codec.encode(value);
  } catch (cause) {
    throw codecError(`the value for ${JSON.stringify(key)} cannot be stored`, cause);
  }
}

/** Throws CodecError if the codec has a schema that this `update` may apply twice. `stored` is null for a new key. */
export function checkUpdate<Value>(codec: Codec<Value>, stored: Uint8Array | null, next: Value, key: string): void {
  if (!(SCHEMA in codec)) return;
  try {
    checkUpdated(codec[SCHEMA] as StandardSchema, stored === null ? null : jsonText(stored), next);
  } catch (cause) {
    throw codecError(`the value for ${JSON.stringify(key)} cannot be stored`, cause);
  }
}

/** Returns a codec that always writes `encoded`, for a write that is sent later. */
export function writing<Value>(codec: Codec<Value>, encoded: Uint8Array): Codec<Value> {
  return { encode: () => encoded, decode: (stored) => codec.decode(stored) };
}

/**
 * Encodes the result of an `update`, with what the function could not see of `stored`: the fields that a schema strips,
 * and the digits that JavaScript rounds. `stored` is null for a new key. Throws CodecError rather than lose either.
 */
export function encodeUpdate<Value>(
  codec: Codec<Value>,
  stored: Uint8Array | null,
  next: Value,
  key: string,
): Uint8Array {
  checkUpdate(codec, stored, next, key);
  const plain = Buffer.from(encodeValue(codec, next, key));
  if (stored === null || !(IS_JSON in codec)) return plain;
  if (!(CHECK in codec)) return withStoredDigits(stored, plain, key);

  const check = codec[CHECK] as (value: unknown) => unknown;
  const merged = keepStrippedFields(check, jsonText(stored), jsonText(plain));
  if (merged.lost.length === 0) return withStoredDigits(stored, Buffer.from(merged.json, "utf8"), key);

  const fields = merged.lost.map((path) => JSON.stringify(path)).join(", ");
  throw new CodecError(
    `update() of ${JSON.stringify(key)} cannot preserve ${fields}, which the schema strips. Declare such fields, or let unknown ones pass, as looseObject() does. To drop them, put() the value with ifRevision`,
    { code: "INVALID_ARGUMENT" },
  );
}

/** True if `encoded` is JSON with an integer that a read of its key may have rounded. */
export function mayBeRounded(codec: object, encoded: Uint8Array): boolean {
  return IS_JSON in codec && hasUnsafeInteger(jsonText(encoded));
}

/** Returns the JSON `encoded` with the digits that its numbers have in the JSON `stored`. Throws CodecError. */
export function withStoredDigits(stored: Uint8Array, encoded: Uint8Array, key: string): Uint8Array {
  try {
    return Buffer.from(keepStoredDigits(jsonText(stored), jsonText(encoded)), "utf8");
  } catch (cause) {
    throw codecError(`the value for ${JSON.stringify(key)} cannot be stored`, cause);
  }
}

/** Decodes `stored`. Throws CodecError. */
export function decodeValue<Value>(codec: Codec<Value>, stored: Uint8Array, key: string): Value {
  try {
    return codec.decode(stored);
  } catch (cause) {
    throw codecError(`the value of ${JSON.stringify(key)} is not what was expected`, cause);
  }
}

function codecError(problem: string, cause: unknown): CodecError {
  const reason = (cause as Error | null | undefined)?.message ?? String(cause);
  return new CodecError(`${problem}: ${reason}`, { code: "INVALID_ARGUMENT", cause });
}
