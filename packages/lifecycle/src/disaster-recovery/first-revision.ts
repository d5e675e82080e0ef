/**
 * Chooses the revision at which a cluster begins after disaster recovery (`cluster rescue` or `cluster restore`). That
 * revision must exceed every revision that clients of the lost cluster have seen. Otherwise their cached revisions and
 * fencing tokens would refer to different data. The revision should also stay far below 10^14, where Lua clients start
 * to round numbers.
 *
 * No surviving data proves which revision the lost cluster reached. The files may be old. Another cluster may have been
 * restored from them and then lost too. A running member may have been started on an empty disk with the same IDs.
 *
 * So the revision is derived from the clock, as a counter that starts in 2026 and grows faster than any cluster can
 * write. That counter is always ahead of a cluster that began at an earlier value of the counter. The new cluster
 * begins above the counter only if a known revision is already above it. Any such lead is a risk, because a later
 * restore from files could not know about it.
 */
import { ROUNDED_FROM_REVISION } from "@quorate/health";
import { assert } from "@quorate/platform";

/** A safety margin: more revisions than a cluster creates between two backups. */
const MARGIN = 1_000_000_000;
/** The assumed maximum write rate: 100,000 writes per second, sustained. */
const REVISIONS_PER_MS = 100;
/**
 * The beginning of 2026, in UTC. A recovered cluster's first revision is derived from the time that has passed since
 * then.
 */
const COUNTER_START_MS = 1_767_225_600_000;
/**
 * A time in 2054. A recovered cluster's first revision is derived from the clock, and later times are capped at this
 * one. A clock that is far ahead would otherwise produce a 15-digit revision, which Lua clients round.
 */
const COUNTER_END_MS = COUNTER_START_MS + (0.9 * ROUNDED_FROM_REVISION) / REVISIONS_PER_MS;
/**
 * The revisions per millisecond in an older formula. The Quorate build of commit f942494b started a restored cluster at
 * a revision equal to the microseconds since 1970. A cluster that was restored by that build has such high revisions,
 * so its next recovery must use the same formula to start above them.
 */
const OLD_REVISIONS_PER_MS = 1000;
const CLOCK_SKEW_MAX_MS = 60 * 60_000;

export interface KnownRevisions {
  /**
   * The revision of each data directory and snapshot that was read, with the Unix time (ms) at which it was written.
   * Never empty.
   */
  readonly copies: readonly { readonly revision: number; readonly writtenMs: number }[];
  /** The revisions reported by members that are still running. */
  readonly reported: readonly number[];
}

/** Returns the first revision of the recovered cluster. `nowMs` is Unix time. */
export function firstRevision({ copies, reported }: KnownRevisions, nowMs: number): number {
  assert(copies.length > 0, "a new cluster begins with a copy");
  const latest = Math.max(...copies.map(({ revision }) => revision), ...reported);
  // Do not trust a file modification time from before COUNTER_START_MS. Such a time might be fake, because archives and
  // container images date their files to 1970.
  const reachable = copies.map(
    ({ revision, writtenMs }) => revision + (writtenMs < COUNTER_START_MS ? 0 : revisionsBetween(writtenMs, nowMs)),
  );
  const bound = Math.max(...reachable, ...reported);
  const counter = latest < ROUNDED_FROM_REVISION ? counterAt(nowMs) : Math.floor(nowMs) * OLD_REVISIONS_PER_MS;
  const first = counter > Math.max(bound, MARGIN) ? counter : bound + MARGIN;
  assert(
    copies.every(({ revision }) => first > revision),
    "a recovered cluster begins above the revisions of all copies",
  );
  return first;
}

/**
 * Returns true if this machine's clock is evidently behind: `nowMs` is before 2026, or more than an hour before one of
 * the recovered data directories or snapshots was written. {@link firstRevision} is derived from the clock, so it may
 * then be too low.
 */
export function isClockBehind(copies: KnownRevisions["copies"], nowMs: number): boolean {
  return nowMs < COUNTER_START_MS || copies.some(({ writtenMs }) => writtenMs > nowMs + CLOCK_SKEW_MAX_MS);
}

/** Returns the maximum number of revisions that a cluster is assumed to create between two Unix times (ms). */
export function revisionsBetween(fromMs: number, untilMs: number): number {
  return Math.max(0, counterAt(untilMs) - counterAt(fromMs));
}

function counterAt(timeMs: number): number {
  return Math.max(0, Math.floor(Math.min(timeMs, COUNTER_END_MS)) - COUNTER_START_MS) * REVISIONS_PER_MS;
}
