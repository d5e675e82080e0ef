/** Times as people type them for --since and --at, and as they are shown. Both are in the time zone of this process. */
import { SPAN_UNIT_MS } from "@quorate/world";
import { badArguments } from "../ctl/command.ts";

const AMOUNT =
  /(\d+(?:\.\d+)?) ?(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:ours?|rs?)?|d(?:ays?)?|w(?:eeks?)?)(?![a-z]) ?/g;
const DAY_AND_CLOCK =
  /^(?:(?<day>today|yesterday|\d{4}-\d\d?-\d\d?)(?:[ t]|$))?(?:(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?<fraction>\.\d+)?)? ?(?<zone>z|utc|[+-]\d\d:?\d\d)?)?$/;

/**
 * The Unix time (ms) that `text` means. Throws CommandError, which names `flagName`, if it means none or one that is yet to come.
 *
 * | typed | means |
 * | --- | --- |
 * | `90s`, `1h30m`, `2d`, `3 hours ago` | so long before `nowMs` |
 * | `02:00`, `02:13:30` | the last time that the clock showed this |
 * | `today`, `yesterday`, `2026-12-24` | the beginning of that day |
 * | `yesterday 18:00`, `2026-12-24 18:00`, `2026-12-24T18:00:00+01:00` | that time |
 */
export function pastTimeOf(flagName: string, text: string, nowMs: number): number {
  const typed = text.trim().toLowerCase().replace(/\s+/g, " ");
  const agoMs = durationOf(typed.replace(/ ago$/, ""));
  const timeMs = agoMs === null ? calendarTimeOf(typed, nowMs) : Math.max(1, nowMs - agoMs);
  if (timeMs === null) {
    const examples = 'such as 02:00, yesterday, "2026-12-24 18:00" or 1h';
    throw badArguments(
      `--${flagName} takes a time, a date or a duration, ${examples}, and not ${JSON.stringify(text)}`,
    );
  }
  if (timeMs > nowMs) throw badArguments(`--${flagName} ${timeText(timeMs)} is yet to come: it is ${timeText(nowMs)}`);
  return timeMs;
}

/** "2026-12-24 18:00:00" */
export function timeText(timeMs: number): string {
  const localMs = timeMs - new Date(timeMs).getTimezoneOffset() * 60_000;
  return new Date(localMs).toISOString().slice(0, 19).replace("T", " ");
}

/** Milliseconds of "90s", "1h30m" or "2 days"; null for anything else. */
export function durationOf(typed: string): number | null {
  if (typed === "" || typed.replace(AMOUNT, "") !== "") return null;
  const parts = [...typed.matchAll(AMOUNT)].map(([, amount, unit]) => Number(amount) * SPAN_UNIT_MS[unit![0]!]!);
  return Math.round(parts.reduce((sum, ms) => sum + ms));
}

function calendarTimeOf(typed: string, nowMs: number): number | null {
  const parts = typed === "" ? undefined : DAY_AND_CLOCK.exec(typed)?.groups;
  if (parts === undefined) return null;
  const { day, zone } = parts;
  const [hour = 0, minute = 0, second = 0, fraction = 0] = ["hour", "minute", "second", "fraction"].map((name) =>
    Number(parts[name] ?? 0),
  );
  const date = dateOf(day ?? "today", nowMs);
  if (date === null || hour > 23 || minute > 59 || second > 59) return null;
  const on = (daysLater: number): number => {
    const fields = [date.getFullYear(), date.getMonth(), date.getDate() + daysLater, hour, minute, second] as const;
    const wholeMs = zone === undefined ? new Date(...fields).getTime() : Date.UTC(...fields) - offsetMsOf(zone);
    return wholeMs + Math.floor(fraction * 1000);
  };
  if (day !== undefined) return on(0);
  // In another zone it may be tomorrow already.
  return [1, 0, -1, -2].map(on).find((timeMs) => timeMs <= nowMs)!;
}

/** Null for a day that no calendar has. */
function dateOf(day: string, nowMs: number): Date | null {
  const now = new Date(nowMs);
  if (day === "today") return now;
  if (day === "yesterday") return new Date(now.getFullYear(), now.getMonth(), now.getDate() - 1, 12);
  const [year, month, number] = day.split("-").map(Number) as [number, number, number];
  const date = new Date(year, month - 1, number, 12);
  return year >= 1970 && date.getMonth() === month - 1 && date.getDate() === number ? date : null;
}

function offsetMsOf(zone: string): number {
  const [, sign, hours = 0, minutes = 0] = /([+-])(\d\d):?(\d\d)/.exec(zone) ?? [];
  return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}
