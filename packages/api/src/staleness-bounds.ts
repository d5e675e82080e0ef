/**
 * Bounded staleness for reads, a Quorate extension that etcd ignores. A client uses gRPC metadata to limit how stale a
 * response may be, and the response reports its age. This file defines the metadata keys, and the parsers for their
 * values that members, the HTTP gateway and the CLI share.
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
 * The response header that reports how stale a read may be, if the client set a staleness limit. Its value is an upper
 * bound, measured as for {@link MAX_AGE}, or "unknown".
 */
export const AGE = "quorate-age";
/**
 * The start of the error message for a read that the member cannot serve within the client's staleness limit, because
 * the member lags too far behind. The gRPC status is Unavailable.
 */
export const BEHIND = "etcdserver: member is behind";

export interface Bound {
  /** The maximum staleness; Infinity for no limit. */
  readonly maxAgeMs: number;
  /** The minimum revision; 0 for no limit. */
  readonly minRevision: number;
}

/**
 * Parses a read's staleness limit, a Go duration such as `2s`, into milliseconds. For invalid input, returns an error
 * text, which the caller appends to the name of the flag or header.
 */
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
