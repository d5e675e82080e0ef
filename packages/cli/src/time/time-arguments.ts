/** Parses the time arguments of --since and --until, and formats times for suggested commands. Both use the local time zone. */

import type { Moment } from "@quorate/backups/catalog/archive";
import { MONTHS_OR_MINUTES, mayMeanMonths, SPAN_UNIT_MS } from "@quorate/platform";
import { localTimeText } from "@quorate/platform/formats";
import { UsageError } from "../command/errors.ts";
import { calendarSpanOf, type TimeSpan } from "./date-parser.ts";
import { occurrencesOf, readingAt } from "./local-time.ts";

const AMOUNT =
  /(\d+(?:\.\d+)?) ?(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:ours?|rs?)?|d(?:ays?)?|w(?:eeks?)?)(?![a-z]) ?/g;
/**
 * Matches a Unix time in seconds or milliseconds. Without a leading "@", it needs at least ten digits, like any time
 * since 2001. That way a duration without its unit, such as "90", is an error and not a time in 1970.
 */
const UNIX_TIME =
  /^(?:@?(?<milliseconds>[1-9]\d{12})|(?:@(?=\d)|(?=[1-9]\d{9}(?:\.|$)))(?<seconds>\d{1,10})(?:\.(?<fraction>\d+))?)$/;

/** Explanations for invalid time arguments. The first matching pattern wins. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/^\+|^in |^now ?\+|^tomorrow|^next /, "that is in the future"],
  [
    /(\d|\ba |^last )\s?(mo|mos|months?|y|yrs?|years?)\b/,
    "months and years differ in length: write 30d, 365d or a date",
  ],
  [/\d ?(ms|us|\u00b5s|\u03bcs|ns)\b/, "the smallest unit is s, as in 0.5s"],
  [
    /^-?\d+(\.\d+)?$/,
    "a number needs a unit, as in 6h, or a colon, as in 06:00; a Unix time is in seconds or milliseconds",
  ],
  [
    /^\d\d?[-./]\d\d?([-./]|$)|\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)/,
    "write a date as year-month-day, such as 2026-12-24",
  ],
  [
    /(\d|[ap]m) (?![ap]m$|ago$|utc$|gmt$)([a-z]{1,4}t|[a-z]+\/[a-z_]+)$/,
    "write a time zone as UTC or as an offset, such as +01:00",
  ],
];

/**
 * Returns the first and last millisecond of the time that `text` denotes. Throws a CommandError that names `flagName`
 * and the cause if `text` is not a valid time or begins after `nowMs`.
 *
 * | input | meaning |
 * | --- | --- |
 * | `now` | `nowMs` |
 * | `90s`, `1h30m`, `2d`, `3 hours ago`, `-6h`, `now-6h` | the instant that long before `nowMs`; a day has 24 hours |
 * | `@1798285200`, `1798285200`, `1798285200123` | that second or millisecond of Unix time |
 * | a date, a time of day, or both | see {@link calendarSpanOf} |
 */
export function pastSpanOf(flagName: string, text: string, nowMs: number): TimeSpan {
  const typed = normalized(text);
  const span = mayMeanMonths(text)
    ? MONTHS_OR_MINUTES
    : (relativeSpanOf(typed, nowMs) ?? unixSpanOf(typed) ?? calendarSpanOf(typed, nowMs));
  if (span === null || typeof span === "string") {
    const cause = span ?? CAUSES.find(([pattern]) => pattern.test(typed))?.[1];
    const examples = 'such as 02:00, yesterday, "2026-12-24 18:00" or 1h';
    const message = `--${flagName} takes a time, a date or a duration, ${examples}, and not ${JSON.stringify(text)}`;
    throw new UsageError(cause === undefined ? message : `${message}: ${cause}`);
  }
  if (span.firstMs > nowMs) {
    throw new UsageError(
      `--${flagName} ${localTimeText(span.firstMs)} is in the future: it is ${localTimeText(nowMs)}`,
    );
  }
  // Never return 0, which members interpret as an unknown time.
  return { firstMs: Math.max(1, span.firstMs), lastMs: Math.max(1, span.lastMs) };
}

/** Returns the Unix time (ms) at which the time that `text` denotes begins. Throws like {@link pastSpanOf}. */
export function pastTimeOf(flagName: string, text: string, nowMs: number): number {
  return pastSpanOf(flagName, text, nowMs).firstMs;
}

/** Parses one moment. A number is a revision, so a Unix time needs an "@". Throws like {@link pastSpanOf}. */
export function momentOf(typed: string, nowMs: number, flagName = "to"): Moment {
  const text = typed.trim();
  if (text.toLowerCase() === "latest") return {};
  if (/^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text))) return { revision: Number(text) };
  return { timeMs: pastTimeOf(flagName, text, nowMs) };
}

/**
 * True if `text` is a time of day that is still to come today. {@link pastSpanOf} interprets such a time as
 * yesterday's.
 */
export function isLaterToday(text: string, nowMs: number): boolean {
  const today = calendarSpanOf("today", nowMs) as TimeSpan;
  const span = calendarSpanOf(normalized(text), today.lastMs);
  return span !== null && typeof span !== "string" && span.firstMs > nowMs && span.firstMs <= today.lastMs;
}

/**
 * Formats a time for a suggested command line: like {@link localTimeText}, but in UTC if the local time occurs twice because
 * daylight saving time ends.
 */
export function unambiguousTimeText(timeMs: number): string {
  if (occurrencesOf(readingAt(timeMs)).length === 1) return localTimeText(timeMs);
  return `${new Date(timeMs).toISOString().slice(0, 19)}Z`;
}

/**
 * Parses a lower-case duration such as "90s", "1h30m" or "2 days" into milliseconds. Returns null for any other text.
 */
export function durationOf(typed: string): number | null {
  if (typed === "" || typed.replace(AMOUNT, "") !== "") return null;
  const parts = [...typed.matchAll(AMOUNT)].map(([, amount, unit]) => Number(amount) * SPAN_UNIT_MS[unit![0]!]!);
  return Math.round(parts.reduce((sum, ms) => sum + ms));
}

function normalized(text: string): string {
  return text.trim().toLowerCase().replace(/\s+/g, " ").replaceAll("\u2212", "-");
}

function relativeSpanOf(typed: string, nowMs: number): TimeSpan | null {
  const amounts = typed.replace(/^(now ?)?- ?| ago$/g, "").replace(/^an? /, "1 ");
  const agoMs = typed === "now" ? 0 : durationOf(amounts);
  return agoMs === null ? null : { firstMs: nowMs - agoMs, lastMs: nowMs - agoMs };
}

function unixSpanOf(typed: string): TimeSpan | null {
  const parts = UNIX_TIME.exec(typed)?.groups;
  if (parts === undefined) return null;
  const { milliseconds, seconds, fraction = "" } = parts;
  const firstMs = Number(milliseconds ?? seconds + fraction.padEnd(3, "0").slice(0, 3));
  const lengthMs = milliseconds === undefined ? 10 ** Math.max(0, 3 - fraction.length) : 1;
  return { firstMs, lastMs: firstMs + lengthMs - 1 };
}
