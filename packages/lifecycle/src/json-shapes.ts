/** Validates the JSON that members send each other. */

export type Check = (value: unknown) => boolean;

export const isBoolean: Check = oneOf(true, false);
export const isCount: Check = integerIn(0, Number.MAX_SAFE_INTEGER);
export const isText: Check = (value) => typeof value === "string";
/** A hexadecimal ID. */
export const isId: Check = matching(/^[0-9a-f]{1,16}$/);

/** Returns null unless `text` is JSON that passes the check. */
export function parsed<T>(text: string, check: Check): T | null {
  try {
    const value: unknown = JSON.parse(text);
    return check(value) ? (value as T) : null;
  } catch {
    return null;
  }
}

/**
 * Returns a validator for an object with these fields. Extra fields are allowed, because a later release may add some.
 */
export function shape(fields: Readonly<Record<string, Check>>): Check {
  return (value) =>
    typeof value === "object" &&
    value !== null &&
    Object.entries(fields).every(([name, check]) => check((value as Record<string, unknown>)[name]));
}

export function listOf(check: Check, lengthMax = 64): Check {
  return (value) => Array.isArray(value) && value.length <= lengthMax && value.every(check);
}

export function oneOf(...allowed: readonly unknown[]): Check {
  return (value) => allowed.includes(value);
}

export function either(...checks: readonly Check[]): Check {
  return (value) => checks.some((check) => check(value));
}

export function optional(check: Check): Check {
  return either(oneOf(undefined), check);
}

export function matching(pattern: RegExp): Check {
  return (value) => typeof value === "string" && pattern.test(value);
}

export function integerIn(min: number, max: number): Check {
  return (value) => Number.isInteger(value) && (value as number) >= min && (value as number) <= max;
}
