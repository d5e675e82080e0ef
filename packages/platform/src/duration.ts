/**
 * Parses and formats Go's duration syntax ("1h30m", "300ms", "-1.5h", "0"), which etcd uses in flags, ETCD_*
 * environment variables and log lines. Configuration files use integer nanoseconds instead.
 */
const UNIT_NANOSECONDS: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3, // The micro sign, U+00B5.
  μs: 1e3, // The Greek letter mu, U+03BC.
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
};

/** The duration units of Quorate's own flags, which unlike Go's include days and weeks. */
export const SPAN_UNIT_MS: Readonly<Record<string, number>> = {
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

/**
 * True if a duration such as "5M" could mean months or minutes. That is the case if it has the unit "M", which other
 * programs read as months, and no hours or seconds. Case-insensitive parsers check this first, and reject such a
 * duration with {@link MONTHS_OR_MINUTES}.
 */
export function mayMeanMonths(text: string): boolean {
  return /\d\s*M(?![A-Za-z])/.test(text) && !/\d\s*[hs]/i.test(text);
}

export const MONTHS_OR_MINUTES = "M may mean months or minutes: write m for minutes, and 30d for a month";

/** Returns the duration in milliseconds, possibly fractional; null if the text is not a Go duration. */
export function parseDurationMs(text: string): number | null {
  const sign = text.startsWith("-") ? -1 : 1;
  const body = text.startsWith("-") || text.startsWith("+") ? text.slice(1) : text;
  if (body === "0") return 0;
  if (!/^(?:(?:\d+\.?\d*|\.\d+)(?:ns|us|\u00b5s|\u03bcs|ms|s|m|h))+$/u.test(body)) return null;
  let nanoseconds = 0;
  for (const [, amount, unit] of body.matchAll(/(\d+\.?\d*|\.\d+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h)/gu)) {
    nanoseconds += Number(amount) * UNIT_NANOSECONDS[unit!]!;
  }
  // Go's Duration is an int64 of nanoseconds, and Go rejects values that overflow it.
  return nanoseconds <= 2 ** 63 ? (sign * nanoseconds) / 1e6 : null;
}

/** Formats a duration as Go does: "1m30s", "7s", "250ms", "1.5µs", "0s". */
export function formatDuration(ms: number): string {
  if (ms === 0) return "0s";
  const sign = ms < 0 ? "-" : "";
  const nanoseconds = Math.round(Math.abs(ms) * 1e6);
  if (nanoseconds < 1e3) return `${sign}${nanoseconds}ns`;
  if (nanoseconds < 1e6) return `${sign}${nanoseconds / 1e3}µs`;
  if (nanoseconds < 1e9) return `${sign}${nanoseconds / 1e6}ms`;
  const hours = Math.floor(nanoseconds / 3600e9);
  const minutes = Math.floor((nanoseconds % 3600e9) / 60e9);
  const seconds = (nanoseconds % 60e9) / 1e9;
  return `${sign}${hours > 0 ? `${hours}h` : ""}${hours > 0 || minutes > 0 ? `${minutes}m` : ""}${seconds}s`;
}
