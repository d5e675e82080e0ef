/** Reads dates and times of day for time-arguments.ts. What is typed names a span of time: a month, a day, a minute or less, by its last field. */
import { firstTimeOf, occurrencesOf, readingAt } from "./local-time.ts";

/** Unix times (ms), both included. */
export interface TimeSpan {
  readonly firstMs: number;
  readonly lastMs: number;
}

/** A time of day: when it begins after midnight, and how long the clock shows it. */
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
/** Go prints a name behind the offset. */
const ZONE = String.raw`z|utc|gmt|(?:utc|gmt)?(?<offset>[+-]\d\d?(?::?\d\d)?)(?: [a-z]{3,5})?`;
const DAY_AND_CLOCK = new RegExp(
  `^(?<day>${DAY})?(?:(?:^|t|,? (?:at )?)(?<clock>${CLOCK}))?(?<zone>(?<=[^ ]) ?(?:${ZONE}))?$`,
);
/** ISO 8601 without separators, as in the names of backups. */
const COMPACT = /^([12]\d{3})(\d\d)(\d\d)(?:t(\d\d)(\d\d)(\d\d)?|$)/;

/**
 * The span that `typed` names, which is in lower case with single spaces. Returns null if it has no such form, and the cause if its
 * fields are out of range.
 *
 * | typed | names |
 * | --- | --- |
 * | `2026-12` | that month |
 * | `2026-12-24`, `2026/12/24`, `today`, `yesterday`, `monday` | that day; of a weekday, the latest that has begun |
 * | `02:00`, `9am`, `noon`, `02:13:30`, `02:13:30.250` | the latest such minute, second or millisecond that has begun |
 * | `yesterday 18:00`, `2026-12-24T18`, `2026-12-24T18:00:00+01:00` | that minute, hour or second |
 *
 * Where the clock was put back, a span without a zone reaches from its first occurrence to the end of the last one that has begun. If
 * the clock has jumped over it, it is empty: `lastMs` is just before the jump, and `firstMs` at it.
 */
export function calendarSpanOf(typed: string, nowMs: number): TimeSpan | string | null {
  const parts = DAY_AND_CLOCK.exec(withSeparators(typed))?.groups;
  if (parts === undefined || (parts.day ?? parts.clock) === undefined) return null;
  const { day, zone, offset } = parts;
  const isMonth = /^\d+-\d+$/.test(day ?? "");
  // A number alone is no hour, and "2026-12-245" is no month with an offset.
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
  // In another zone it may be tomorrow already.
  const daysLater = day === undefined ? [2, 1, 0, -1, -2, -3] : WEEKDAYS.includes(day) ? [0, -7] : [0];
  return daysLater.map(on).find(({ firstMs }) => firstMs <= nowMs) ?? on(0);
}

/** Also moves a day behind a time of day to the front. */
function withSeparators(typed: string): string {
  return typed
    .replace(COMPACT, (_, year, month, day, hour, minute, second) => {
      const clock = hour === undefined ? "" : `t${hour}:${minute}${second === undefined ? "" : `:${second}`}`;
      return `${year}-${month}-${day}${clock}`;
    })
    .replace(/^(.+) (today|yesterday)$/, "$2 $1");
}

/** `start` is a reading of the local clock. */
function localSpanOf(start: number, lengthMs: number, nowMs: number): TimeSpan {
  const firstMs = firstTimeOf(start);
  const last = start + lengthMs - 1;
  const [once = firstTimeOf(last) - 1, again] = occurrencesOf(last);
  const hasRecurred = again !== undefined && (occurrencesOf(start)[1] ?? firstMs) <= nowMs;
  return { firstMs, lastMs: hasRecurred ? again : once };
}

/** Null if a field is out of range. */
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
  // "9am" means 09:00, and not the hour that follows.
  return { startMs, lengthMs: (minutes ?? half) === undefined ? HOUR_MS : MINUTE_MS };
}

/** The reading of the clock at the start of a day or a month; null if there is no such date. */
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

/** The milliseconds of an offset such as "+1", "+01", "+0100" or "+01:00"; null if it is out of range. */
function offsetMsOf(offset: string): number | null {
  const [, sign, hours, minutes = 0] = /^([+-])(\d\d?)(?::?(\d\d))?$/.exec(offset)!;
  if (Number(hours) > 14 || Number(minutes) > 59) return null;
  return (sign === "-" ? -1 : 1) * (Number(hours) * HOUR_MS + Number(minutes) * MINUTE_MS);
}
