/** Finds the numbers that an `update` rounds. Programs in other languages write more digits than JSON.parse keeps. */

/** Matches a string, so that its digits are skipped, or captures a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
/** A number of up to 15 digits is never rounded. */
const LONG_NUMBER = /[\d.]{16}/;
/** Other languages print a fraction with this many digits, which may not be the shortest that mean the same. */
const FRACTION_DIGITS_MAX = 17;

/** Returns the numbers of `storedJson`, as they are written there, that are in `nextJson` with fewer digits. */
export function roundedNumbers(storedJson: string, nextJson: string): string[] {
  if (!LONG_NUMBER.test(storedJson)) return [];

  const written = new Set(numbersOf(nextJson).map(Number));
  return numbersOf(storedJson).filter((text) => written.has(Number(text)) && losesDigits(text));
}

function numbersOf(json: string): string[] {
  return [...json.matchAll(TOKEN)].flatMap(([, number]) => number ?? []);
}

function losesDigits(text: string): boolean {
  const digits = significantDigitsOf(text);
  const isInteger = /^-?\d+$/.test(text);
  return isInteger ? digits !== significantDigitsOf(String(Number(text))) : digits.length > FRACTION_DIGITS_MAX;
}

function significantDigitsOf(text: string): string {
  return text.replace(/e.*|\D/gi, "").replace(/^0+|0+$/g, "");
}
