/**
 * Resolves a point in time, called a "moment" in the code, to a revision, or explains why that is impossible. A moment
 * comes from the page's URL. It is either a revision, such as `17`, or a time with its zone, such as
 * `2026-12-24T17:00:00Z`. A shared link therefore means the same to everyone.
 */

/** The calls to the member's quorate.History service, which maps between times and revisions. */
export interface HistoryCalls {
  /**
   * Returns the revisions just before and after a time. Returns null if the cluster is unavailable, because a single
   * member cannot determine those revisions on its own.
   */
  readonly bounds: (timeMs: number) => Promise<Bounds | null>;
  /** Returns the Unix time in milliseconds of each revision. Revisions whose time is unknown are omitted. */
  readonly times: (revisions: readonly number[]) => Promise<ReadonlyMap<number, number>>;
}

export interface Bounds {
  /** The last revision that is known to be older than the requested time; 0 if there is none. */
  readonly revisionBefore: number;
  /** Every change made since the requested time has this revision or a higher one. */
  readonly firstRevisionSince: number;
  /** The oldest and the newest revision that can still be read. */
  readonly oldest: number;
  readonly newest: number;
}

export interface Past {
  readonly kind: "found";
  readonly moment: string;
  readonly revision: number;
  /** The requested time, or else the revision's time; null if unknown. */
  readonly timeMs: number | null;
  /**
   * False if the revision might not match the requested time exactly, because the timestamps of nearby changes are
   * unknown or out of order.
   */
  readonly isExact: boolean;
  /** Whether the previous and the next revision can be read. */
  readonly hasEarlier: boolean;
  readonly hasLater: boolean;
}

export interface NoPast {
  /**
   * Why the point in time cannot be shown. "unknown" means that no change is known to be older than the requested time.
   */
  readonly kind: "malformed" | "future" | "compacted" | "unknown";
  readonly moment: string;
  readonly kept: Kept;
}

/** The extent of the retained history. */
export interface Kept {
  readonly oldest: number;
  /** The oldest change that can be read and whose time is known; null if there is none. */
  readonly firstTimed: { readonly revision: number; readonly timeMs: number } | null;
}

/** The revision of a store's first change. An empty store is at revision 1. */
export const FIRST_CHANGE = 2;
/** The number of revisions sampled per request when searching for the first revision with a known time. */
const PROBES = 32;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

/**
 * Resolves `moment` (a revision or a time from the URL) to a revision. Rejects if a call fails, or if `moment` is a
 * time and the cluster is unavailable.
 */
export async function findPast(calls: HistoryCalls, moment: string, nowMs: number): Promise<Past | NoPast> {
  const askedRevision = revisionOf(moment);
  const askedMs = timeOf(moment);
  const bounds = await calls.bounds(Math.max(1, askedMs ?? 1));
  if (bounds === null) {
    if (askedRevision === null) throw new Error("the revision of a time can be found only while the cluster answers");
    return foundAt(calls, moment, askedRevision, { oldest: askedRevision, newest: askedRevision });
  }
  const none = async (kind: NoPast["kind"]): Promise<NoPast> => ({ kind, moment, kept: await findKept(calls, bounds) });
  if (askedRevision !== null) {
    if (askedRevision > bounds.newest) return none("future");
    if (askedRevision < bounds.oldest) return none("compacted");
    return foundAt(calls, moment, askedRevision, bounds);
  }
  if (askedMs === null) return none("malformed");
  if (askedMs > nowMs) return none("future");
  const { revisionBefore: revision, firstRevisionSince, oldest, newest } = bounds;
  if (revision < oldest) {
    // Report the requested time as compacted only if the oldest remaining revision has a timestamp. Without that
    // timestamp, the reason is unknown.
    return none((await calls.times([oldest])).has(oldest) ? "compacted" : "unknown");
  }
  const hasLater = revision < newest;
  const isNextKnown = !hasLater || (await calls.times([revision + 1])).has(revision + 1);
  const isExact = isNextKnown && firstRevisionSince > revision;
  return { kind: "found", moment, revision, timeMs: askedMs, isExact, hasEarlier: revision > oldest, hasLater };
}

async function foundAt(
  calls: HistoryCalls,
  moment: string,
  revision: number,
  { oldest, newest }: Pick<Bounds, "oldest" | "newest">,
): Promise<Past> {
  const timeMs = (await calls.times([revision])).get(revision) ?? null;
  const sides = { hasEarlier: revision > oldest, hasLater: revision < newest };
  return { kind: "found", moment, revision, timeMs, isExact: true, ...sides };
}

/**
 * Finds the oldest revision that has a recorded timestamp. After an upgrade or a restore, only the newer revisions have
 * timestamps. The search samples revisions rather than reading all of them. In a cluster with mixed versions, it may
 * therefore miss an older timestamp.
 */
export async function findKept(calls: HistoryCalls, bounds: Pick<Bounds, "oldest" | "newest">): Promise<Kept> {
  let firstTimed: Kept["firstTimed"] = null;
  let from = Math.max(bounds.oldest, FIRST_CHANGE);
  let to = bounds.newest;
  while (from <= to) {
    const count = Math.min(PROBES, to - from + 1);
    const step = (to - from) / Math.max(1, count - 1);
    const probes = Array.from({ length: count }, (_, i) => from + Math.round(i * step));
    const times = await calls.times(probes);
    const at = probes.findIndex((revision) => times.has(revision));
    if (at < 0) break;
    const revision = probes[at]!;
    firstTimed = { revision, timeMs: times.get(revision)! };
    from = at === 0 ? revision : probes[at - 1]! + 1;
    to = revision - 1;
  }
  return { oldest: bounds.oldest, firstTimed };
}

/** Parses a point in time from the URL as a revision. Returns null if the text is not a revision number. */
export function revisionOf(moment: string): number | null {
  return /^[1-9]\d*$/.test(moment) && Number.isSafeInteger(Number(moment)) ? Number(moment) : null;
}

/**
 * Parses a point in time from the URL as a timestamp, in Unix milliseconds. Returns null if the text is not a
 * timestamp.
 */
export function timeOf(moment: string): number | null {
  const timeMs = TIME.test(moment) ? Date.parse(moment) : Number.NaN;
  return Number.isNaN(timeMs) ? null : timeMs;
}

export function momentOfTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(".000Z", "Z");
}
