/**
 * Bounds on how old the answer to a read may be: the metadata by which a call sets them and is told its age, and how their values
 * are written. They are Quorate's own, and etcd ignores them. Members, the gateway and commands all read the values here.
 */
import { formatDuration, parseDurationMs } from "@quorate/platform";

/** The answer has every write that was confirmed to anybody this long before the request arrived. A Go duration, such as `2s`. */
export const MAX_AGE = "quorate-max-age";
/** The answer is from this revision or a later one. */
export const MIN_REVISION = "quorate-min-revision";
/** In the headers of the answer to a call with a bound: its age at most, as {@link MAX_AGE} counts it, or "unknown". */
export const AGE = "quorate-age";
/** The text of a refusal begins with this if the member cannot keep a bound. Its status is Unavailable. */
export const BEHIND = "etcdserver: member is behind";

export interface Bound {
  /** Infinity: any age. */
  readonly maxAgeMs: number;
  /** 0: any revision. */
  readonly minRevision: number;
}

/** Milliseconds, or what is wrong with the text, as the rest of a sentence that begins with the name under which it was given. */
export function parseMaxAge(text: string): number | string {
  const typed = text.replaceAll(" ", "").toLowerCase();
  const ms = parseDurationMs(typed);
  if (ms !== null) return ms >= 0 ? ms : "must not be negative";
  if (/^\d{1,15}(?:\.\d{1,9})?$/.test(typed)) return `needs a unit, such as ${typed}s or ${typed}ms`;
  return "must be a duration, such as 500ms, 2s or 1m30s";
}

/** A revision, or what is wrong with the text, as {@link parseMaxAge} says it. */
export function parseMinRevision(text: string): number | string {
  const revision = /^\d+$/.test(text.trim()) ? Number(text) : Number.NaN;
  return Number.isSafeInteger(revision) ? revision : "must be a whole number from 0 to 2^53 - 1";
}

/** The value of {@link AGE}, rounded up to milliseconds. */
export function ageText(ageMs: number): string {
  return ageMs === Number.POSITIVE_INFINITY ? "unknown" : formatDuration(Math.ceil(ageMs));
}
