/** Parses JSON without rounding its integers. */
import { nullOnError } from "@quorate/platform/assert";
import { checkDepth, finite, integerOf, type KubernetesObject, MalformedValue } from "./values.ts";

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;

/** `depth` is the nesting at which the text stands. Throws MalformedValue. */
export function parseJson(text: string, depth = 0): unknown {
  const parsed = nullOnError(() => [JSON.parse(text)]);
  if (parsed === null) throw new MalformedValue("its JSON is invalid");
  if (!/\d{16}/.test(text)) return withNumbers(parsed[0], depth, finite);
  // Node 20 does not tell a reviver a number's digits, so each number is replaced by its index in a list of the digits.
  const digits: string[] = [];
  const indexed = text.replace(STRING_OR_NUMBER, (token, number) => (number ? `${digits.push(number) - 1}` : token));
  return withNumbers(JSON.parse(indexed), depth, (index) => {
    const number = digits[index]!;
    return /^-?\d{1,20}$/.test(number) ? integerOf(BigInt(number)) : finite(Number(number));
  });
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
