/**
 * What the decoders share: the values that they return, their limits, and their one error.
 *
 * A decoded value is JSON's, except that an integer beyond 2^53 is a bigint. Stored bytes are untrusted, so names from
 * them become properties only by `Object.fromEntries` or `JSON.parse`, for which `__proto__` is a name like any other.
 */

/** An object as `kubectl get -o json` prints it. */
export type KubernetesObject = Record<string, unknown>;

/** The bytes are not what their format requires, or exceed a limit. The message is a clause about the value. */
export class MalformedValue extends Error {
  readonly kind = "MalformedValue";
}

/** The schemas of the deepest custom resources need less than half of this, and the call stack holds far more. */
export const DEPTH_MAX = 200;

/** Throws MalformedValue if a value at this depth of nesting is too deep. */
export function checkDepth(depth: number): void {
  if (depth > DEPTH_MAX) throw new MalformedValue(`it is nested deeper than ${DEPTH_MAX} levels`);
}

/** True for a JSON object, and false for an array, a scalar or null. */
export function isMap(value: unknown): value is KubernetesObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns an own property of a JSON object, and undefined for any other value or name. */
export function fieldOf(value: unknown, name: string): unknown {
  return isMap(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

/** Returns a number if that is exact. */
export function integerOf(value: bigint): number | bigint {
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

/** Returns the number. Throws MalformedValue for NaN and the infinities, which JSON lacks. */
export function finite(value: number): number {
  if (!Number.isFinite(value)) throw new MalformedValue("a number is not finite");
  return value;
}

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** Decodes UTF-8. Invalid bytes become U+FFFD, as in the API server's JSON. */
export function textOf(bytes: Uint8Array): string {
  return UTF8.decode(bytes);
}

/** Each byte becomes an argument of a call, and their number is limited. */
const BASE64_CHUNK_BYTES = 0x2000;

export function base64Of(bytes: Uint8Array): string {
  let binary = "";
  for (let start = 0; start < bytes.length; start += BASE64_CHUNK_BYTES) {
    binary += String.fromCharCode(...bytes.subarray(start, start + BASE64_CHUNK_BYTES));
  }
  return btoa(binary);
}
