/**
 * Chooses the revision at which a rescued or restored cluster begins. It must exceed every revision that clients of the lost cluster
 * have seen, or their caches and fencing tokens would match other contents. It should stay far below 10^14, which Lua clients round.
 *
 * If a member still runs, it reports the latest revision. Files alone may be old, and another cluster may have been restored from them
 * and lost since. Then the clock gives the bound: a counter that started in 2026 and grows faster than a cluster writes is ahead of every
 * cluster that began at an earlier value of that counter.
 */
import { ROUNDED_FROM_REVISION } from "@quorate/health";
import { assert } from "@quorate/world";

/** More than a cluster writes between two backups. */
const MARGIN = 1_000_000_000;
/** 100,000 writes a second, day and night. */
const REVISIONS_PER_MS = 100;
const COUNTER_START_MS = Date.UTC(2026, 0, 1);
/** The counter stops here, in 2054, so that a clock that is far ahead cannot raise the revision to 15 digits. */
const COUNTER_END_MS = COUNTER_START_MS + (0.9 * ROUNDED_FROM_REVISION) / REVISIONS_PER_MS;
/** The counter of commit f942494b: microseconds since 1970. Clusters that it restored have to stay ahead of that one. */
const OLD_REVISIONS_PER_MS = 1000;

export interface KnownRevisions {
  /** The data directories and snapshots that were read, with the Unix time (ms) at which each was written. At least one. */
  readonly copies: readonly { readonly revision: number; readonly writtenMs: number }[];
  /** What the members that still run have reported. */
  readonly reported: readonly number[];
  /** In a restore, the backup's revision. Members that are below it were started empty, and know nothing of the lost cluster. */
  readonly backupRevision?: number;
}

/** `nowMs`: Unix time. */
export function firstRevision({ copies, reported, backupRevision = 0 }: KnownRevisions, nowMs: number): number {
  assert(copies.length > 0, "a new cluster begins with a copy");
  const latest = Math.max(...copies.map(({ revision }) => revision), ...reported);
  if (reported.some((revision) => revision >= backupRevision)) return latest + MARGIN;
  // A date before the counter's start is of no use, and may be none: archives and container images date their files 1970.
  const reachable = copies.map(
    ({ revision, writtenMs }) =>
      revision + (writtenMs < COUNTER_START_MS ? 0 : Math.max(0, counterAt(nowMs) - counterAt(writtenMs))),
  );
  const counter = latest < ROUNDED_FROM_REVISION ? counterAt(nowMs) : Math.floor(nowMs) * OLD_REVISIONS_PER_MS;
  return Math.max(Math.max(...reachable) + MARGIN, counter);
}

function counterAt(timeMs: number): number {
  return Math.max(0, Math.floor(Math.min(timeMs, COUNTER_END_MS)) - COUNTER_START_MS) * REVISIONS_PER_MS;
}
