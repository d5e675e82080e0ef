/** The JSON encoding on which the registry's digest and the signature of a CA rotation depend. It must never change. */

/**
 * Encodes a JSON value so that equal values give equal text. Object keys that are array indexes come first, in numeric
 * order, as in every JavaScript object. The other keys are sorted by UTF-16 code unit.
 */
export function canonicalJson(value: unknown): string {
  return JSON.stringify(value, (_key, each: unknown) =>
    typeof each === "object" && each !== null && !Array.isArray(each)
      ? Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1)))
      : each,
  );
}
