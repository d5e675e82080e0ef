/** The values of limits as an access file has them: `500MB`, `2000/s`, `10000`. */
import type { LimitName } from "@quorate/api";

/** The largest first. */
const SIZE_UNITS: readonly (readonly [name: string, bytes: number])[] = [
  ["TiB", 2 ** 40],
  ["TB", 1e12],
  ["GiB", 2 ** 30],
  ["GB", 1e9],
  ["MiB", 2 ** 20],
  ["MB", 1e6],
  ["KiB", 2 ** 10],
  ["kB", 1e3],
  ["B", 1],
];

/** A leading zero is refused, because YAML 1.1 reads `010` as 8. */
const SIZE = /^(0|[1-9]\d{0,15})(?:\.(\d{1,9}))? ?([a-z]*)$/i;
const RATE = /^(0|[1-9]\d*)(?: ?\/ ?s)?$/;
const COUNT = /^(0|[1-9]\d*)$/;

/** What each limit takes, for error messages. */
export const LIMIT_FORMS: Readonly<Record<LimitName, string>> = {
  storage: "a size such as 500MB or 2GiB",
  requests: "a rate such as 2000/s",
  watches: "a whole number such as 10000",
  leases: "a whole number such as 5000",
};

/** Returns bytes, requests per second, or a count. Returns null for any other text, and beyond 2^53 - 1. */
export function parseLimit(name: LimitName, text: string): number | null {
  const value = name === "storage" ? parseSize(text) : Number((name === "requests" ? RATE : COUNT).exec(text)?.[1]);
  return Number.isSafeInteger(value) ? value : null;
}

/** Unlike `sizeText`, it never rounds. */
export function formatLimit(name: LimitName, max: number): string {
  if (name === "requests") return `${max}/s`;
  if (name !== "storage" || max === 0) return String(max);

  const [unit, bytes] = SIZE_UNITS.find(([, each]) => max % each === 0)!;
  return `${max / bytes}${unit}`;
}

/** The B may be left out, as in Kubernetes' `2Gi`. A fraction of a byte is dropped. */
function parseSize(text: string): number | null {
  const [, whole, fraction = "", typedUnit = ""] = SIZE.exec(text) ?? [];
  const unit = typedUnit.toLowerCase().replace(/b?$/, "b");
  const bytes = SIZE_UNITS.find(([name]) => name.toLowerCase() === unit)?.[1];
  if (whole === undefined || bytes === undefined || (bytes === 1 && fraction !== "")) return null;

  return Number((BigInt(whole + fraction) * BigInt(bytes)) / 10n ** BigInt(fraction.length));
}
