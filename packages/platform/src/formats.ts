/** Formats times, durations and sizes for people: in commands' output, findings, log lines and the console. */
// biome-ignore-all lint/style/noRestrictedGlobals: these functions format a time that is given, and read no clock.

/** Formats a Unix time as ISO 8601 in UTC, like "2030-01-31T00:00:00.000Z". */
export function isoTimeText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** Formats a Unix time like "2030-01-31 00:00 UTC". */
export function utcTimeText(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}

/** Formats a Unix time in the local time zone, like "2026-12-24 18:00:00". */
export function localTimeText(timeMs: number): string {
  const localMs = timeMs - new Date(timeMs).getTimezoneOffset() * 60_000;
  return new Date(localMs).toISOString().slice(0, 19).replace("T", " ");
}

/** Like {@link localTimeText}, with the zone: "2026-12-24 18:00:00 -05:00" or "2026-12-24 23:00:00 UTC". */
export function zonedTimeText(timeMs: number): string {
  const minutesWest = new Date(timeMs).getTimezoneOffset();
  if (minutesWest === 0) return `${localTimeText(timeMs)} UTC`;

  const hoursAndMinutes = isoTimeText(Math.abs(minutesWest) * 60_000).slice(11, 16);
  return `${localTimeText(timeMs)} ${minutesWest > 0 ? "-" : "+"}${hoursAndMinutes}`;
}

/** Formats a measured duration like "0.04 ms", "120 ms", "1.5 s", "12 min" or "3 h". */
export function durationText(ms: number): string {
  if (ms < 0.095 && ms > 0) return `${ms.toFixed(2)} ms`;
  if (ms < 9.95) return `${ms.toFixed(1)} ms`;
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

const UNITS: readonly string[] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/** Formats a size like etcd's tools, such as "75 MB" or "8.2 kB": powers of 1,000, with one decimal below 10. */
export function sizeText(bytes: number): string {
  if (bytes < 10) return `${Math.round(bytes)} B`;
  const step = Math.floor(Math.log(bytes) / Math.log(1000));
  const value = Math.floor((bytes / 1000 ** step) * 10 + 0.5) / 10;
  return `${value < 10 ? value.toFixed(1) : halfToEven(value)} ${UNITS[step]}`;
}

/** Rounds half to even, as Go does when it prints a float without decimals. */
function halfToEven(value: number): number {
  const below = Math.floor(value);
  if (value - below !== 0.5) return Math.round(value);
  return below % 2 === 0 ? below : below + 1;
}
