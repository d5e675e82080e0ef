/** Parses JSON without rounding its integers. */
import { checkDepth, finite, integerOf, type KubernetesObject, MalformedValue } from "./values.ts";

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
/** A number with fewer digits is exact as a double. */
const MANY_DIGITS = /\d{16}/;
const INTEGER_OF_64_BITS = /^-?\d{1,20}$/;

/** `depth` is the nesting at which the text stands. Throws MalformedValue. */
export function parseJson(text: string, depth = 0): unknown {
  const rounded = parseRounded(text);
  if (!MANY_DIGITS.test(text)) return withNumbers(rounded, depth, finite);

  // The console's oldest browsers do not tell a reviver a number's digits, so each number is replaced by its index in a
  // list of the digits.
  const numbers: string[] = [];
  const indexed = text.replace(STRING_OR_NUMBER, (token, number?: string) => {
    if (number === undefined) return token;

    numbers.push(number);
    return `${numbers.length - 1}`;
  });
  return withNumbers(JSON.parse(indexed), depth, (index) => exactNumberOf(numbers[index]!));
}

function parseRounded(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new MalformedValue("its JSON is invalid");
  }
}

function exactNumberOf(digits: string): number | bigint {
  return INTEGER_OF_64_BITS.test(digits) ? integerOf(BigInt(digits)) : finite(Number(digits));
}

/** Checks the depth of a parsed value, and converts its numbers in place. */
function withNumbers(value: unknown, depth: number, convert: (number: number) => number | bigint): unknown {
  if (typeof value === "number") return convert(value);
  if (typeof value !== "object" || value === null) return value;
  checkDepth(depth);

  const parent = value as KubernetesObject;
  for (const name of Object.keys(parent)) parent[name] = withNumbers(parent[name], depth + 1, convert);
  return parent;
}
