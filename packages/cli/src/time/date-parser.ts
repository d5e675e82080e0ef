/**
 * Parses dates and times of day for time-arguments.ts. The result is a time span whose length depends on the precision
 * of the input. For example, "2026-12" is a whole month, and "18:00" is one minute.
 */
import { firstTimeOf, occurrencesOf, readingAt } from "./local-time.ts";

/** A span of Unix time in milliseconds, inclusive at both ends. */
export interface TimeSpan {
  readonly firstMs: number;
  readonly lastMs: number;
}

/**
 * A time of day, as a span: its offset from midnight, and its length. The length depends on the precision of the input:
 * "18:00" is one minute long.
 */
interface Clock {
  readonly startMs: number;
  readonly lengthMs: number;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const WEEKDAYS = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

const DAY = String.raw`today|yesterday|${WEEKDAYS.join("|")}|\d{4}[-/]\d\d?[-/]\d\d?|\d{4}-\d\d?`;
const CLOCK = String.raw`noon|midnight|\d\d?(?::\d\d(?::\d\d(?:[.,]\d+)?)?)?(?: ?[ap]\.?m\.?)?`;
/** Matches a time zone. Go prints a zone name after the offset, so one is allowed there. */
const ZONE = String.raw`z|utc|gmt|(?:utc|gmt)?(?<offset>[+-]\d\d?(?::?\d\d)?)(?: [a-z]{3,5})?`;
const DAY_AND_CLOCK = new RegExp(
  `^(?<day>${DAY})?(?:(?:^|t|,? (?:at )?)(?<clock>${CLOCK}))?(?<zone>(?<=[^ ]) ?(?:${ZONE}))?$`,
);
/** Matches ISO 8601 without separators, as in the file names of backups. */
const COMPACT = /^([12]\d{3})(\d\d)(\d\d)(?:t(\d\d)(\d\d)(\d\d)?|$)/;

/**
 * Parses `typed`, which must be in lower case with single spaces, into a time span. Returns null if the syntax does not
 * match, and an error text if a field is out of range.
 *
 * | input | meaning |
 * | --- | --- |
 * | `2026-12` | that month |
 * | `2026-12-24`, `2026/12/24`, `today`, `yesterday`, `monday` | that day; for a weekday, the latest that has begun |
 * | `02:00`, `9am`, `noon`, `02:13:30`, `02:13:30.250` | the latest such minute, second or millisecond that has begun |
 * | `yesterday 18:00`, `2026-12-24T18`, `2026-12-24T18:00:00+01:00` | that minute, hour or second |
 *
 * If a local time occurs twice because daylight saving time ended, the span reaches from its first occurrence to the
 * end of the last occurrence that has begun. If the clock skipped the time, the span is empty: `lastMs` is just before
 * the jump, and `firstMs` is at the jump.
 */
export function calendarSpanOf(typed: string, nowMs: number): TimeSpan | string | null {
  const parts = DAY_AND_CLOCK.exec(withSeparators(typed))?.groups;
  if (parts === undefined || (parts.day ?? parts.clock) === undefined) return null;
  const { day, zone, offset } = parts;
  const isMonth = /^\d+-\d+$/.test(day ?? "");
  // Reject ambiguous input: a bare number must not be read as an hour, and "2026-12-245" must not be read as a month
  // followed by a zone offset.
  if (day === undefined && /^\d+$/.test(parts.clock!)) return null;
  if (isMonth && (parts.clock ?? offset) !== undefined) return null;
  if (parts.clock === undefined && /^-/.test(zone ?? "")) return null;
  const clock = parts.clock === undefined ? null : clockOf(parts.clock);
  if (clock === null && parts.clock !== undefined) return "no clock shows that time";
  const offsetMs = zone === undefined ? undefined : offsetMsOf(offset ?? "+0");
  if (offsetMs === null) return "no time zone has that offset";
  const midnight = midnightOf(day ?? "today", nowMs);
  if (midnight === null) return "the calendar since 1970 has no such date";

  const lengthMs = clock?.lengthMs ?? (isMonth ? monthMsFrom(midnight) : DAY_MS);
  const on = (daysLater: number): TimeSpan => {
    const start = midnight + daysLater * DAY_MS + (clock?.startMs ?? 0);
    if (offsetMs === undefined) return localSpanOf(start, lengthMs, nowMs);
    return { firstMs: start - offsetMs, lastMs: start - offsetMs + lengthMs - 1 };
  };
  // Without a date, also try later days, because in another time zone it may already be tomorrow.
  const daysLater = day === undefined ? [2, 1, 0, -1, -2, -3] : WEEKDAYS.includes(day) ? [0, -7] : [0];
  return daysLater.map(on).find(({ firstMs }) => firstMs <= nowMs) ?? on(0);
}

/** Adds separators to compact ISO 8601, and moves a trailing "today" or "yesterday" in front of the time of day. */
function withSeparators(typed: string): string {
  return typed
    .replace(COMPACT, (_, year, month, day, hour, minute, second) => {
      const clock = hour === undefined ? "" : `t${hour}:${minute}${second === undefined ? "" : `:${second}`}`;
      return `${year}-${month}-${day}${clock}`;
    })
    .replace(/^(.+) (today|yesterday)$/, "$2 $1");
}

/** Converts a span that begins at the local wall-clock time `start` to Unix time. */
function localSpanOf(start: number, lengthMs: number, nowMs: number): TimeSpan {
  const firstMs = firstTimeOf(start);
  const last = start + lengthMs - 1;
  const [once = firstTimeOf(last) - 1, again] = occurrencesOf(last);
  const hasRecurred = again !== undefined && (occurrencesOf(start)[1] ?? firstMs) <= nowMs;
  return { firstMs, lastMs: hasRecurred ? again : once };
}

/** Parses a time of day. Returns null if a field is out of range. */
function clockOf(text: string): Clock | null {
  if (text === "noon" || text === "midnight")
    return { startMs: text === "noon" ? 12 * HOUR_MS : 0, lengthMs: MINUTE_MS };
  const [, hours, minutes, seconds, fraction = "", half] = /^(\d+)(?::(\d+))?(?::(\d+))?(?:[.,](\d+))? ?([ap])?/.exec(
    text,
  )!;
  const [hour, minute, second] = [Number(hours), Number(minutes ?? 0), Number(seconds ?? 0)];
  if ((half === undefined ? hour > 23 : hour < 1 || hour > 12) || minute > 59 || second > 59) return null;
  const hourOfDay = half === undefined ? hour : (hour % 12) + (half === "p" ? 12 : 0);
  const startMs =
    hourOfDay * HOUR_MS + minute * MINUTE_MS + second * 1000 + Number(fraction.padEnd(3, "0").slice(0, 3));
  if (seconds !== undefined) return { startMs, lengthMs: 10 ** Math.max(0, 3 - fraction.length) };
  // "9am" means the minute 09:00, not the whole hour.
  return { startMs, lengthMs: (minutes ?? half) === undefined ? HOUR_MS : MINUTE_MS };
}

/** Returns the local wall-clock time at the start of a day or month, or null if the date does not exist. */
function midnightOf(day: string, nowMs: number): number | null {
  const today = Math.floor(readingAt(nowMs) / DAY_MS) * DAY_MS;
  if (day === "today") return today;
  if (day === "yesterday") return today - DAY_MS;
  if (WEEKDAYS.includes(day)) return today - ((new Date(today).getUTCDay() - WEEKDAYS.indexOf(day) + 7) % 7) * DAY_MS;
  const [year, month, number = 1] = day.split(/[-/]/).map(Number) as [number, number, number?];
  const date = new Date(Date.UTC(year, month - 1, number));
  return year >= 1970 && date.getUTCMonth() === month - 1 && date.getUTCDate() === number ? date.getTime() : null;
}

function monthMsFrom(midnight: number): number {
  const date = new Date(midnight);
  return Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1) - midnight;
}

/**
 * Converts a zone offset such as "+1", "+01", "+0100" or "+01:00" to milliseconds. Returns null if it is out of range.
 */
function offsetMsOf(offset: string): number | null {
  const [, sign, hours, minutes = 0] = /^([+-])(\d\d?)(?::?(\d\d))?$/.exec(offset)!;
  if (Number(hours) > 14 || Number(minutes) > 59) return null;
  return (sign === "-" ? -1 : 1) * (Number(hours) * HOUR_MS + Number(minutes) * MINUTE_MS);
}
