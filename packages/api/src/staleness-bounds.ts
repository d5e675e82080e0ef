/**
 * Bounded staleness for reads: the gRPC metadata keys that set a bound and report a response's age, and the parsers for
 * their values. This is a Quorate extension that etcd ignores. Members, the gateway and the CLI all parse the values
 * here.
 */
import { formatDuration, parseDurationMs } from "@quorate/platform";

/**
 * Maximum staleness: the response includes every write acknowledged at least this long before the request arrived. A Go
 * duration, such as `2s`.
 */
export const MAX_AGE = "quorate-max-age";
/** Minimum revision: the response reflects this revision or a later one. */
export const MIN_REVISION = "quorate-min-revision";
/**
 * The response header of a bounded read: an upper bound on its staleness, measured as for {@link MAX_AGE}, or
 * "unknown".
 */
export const AGE = "quorate-age";
/** The prefix of the error message when the member lags too far to meet a bound. The status is Unavailable. */
export const BEHIND = "etcdserver: member is behind";

export interface Bound {
  /** The maximum staleness; Infinity for no limit. */
  readonly maxAgeMs: number;
  /** The minimum revision; 0 for no limit. */
  readonly minRevision: number;
}

/** Parses a maximum age. Returns milliseconds, or an error text to append to the name of the option or header. */
export function parseMaxAge(text: string): number | string {
  const typed = text.replaceAll(" ", "").toLowerCase();
  const ms = parseDurationMs(typed);
  if (ms !== null) return ms >= 0 ? ms : "must not be negative";
  if (/^\d{1,15}(?:\.\d{1,9})?$/.test(typed)) return `needs a unit, such as ${typed}s or ${typed}ms`;
  return "must be a duration, such as 500ms, 2s or 1m30s";
}

/** Parses a minimum revision. Returns the revision, or an error text as {@link parseMaxAge} does. */
export function parseMinRevision(text: string): number | string {
  const revision = /^\d+$/.test(text.trim()) ? Number(text) : Number.NaN;
  return Number.isSafeInteger(revision) ? revision : "must be a whole number from 0 to 2^53 - 1";
}

/** The value of {@link AGE}, rounded up to milliseconds. */
export function ageText(ageMs: number): string {
  return ageMs === Number.POSITIVE_INFINITY ? "unknown" : formatDuration(Math.ceil(ageMs));
}
