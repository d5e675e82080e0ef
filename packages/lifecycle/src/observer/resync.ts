/**
 * Decides when and how an observer (a read replica) starts over with empty data. An observer holds only data replicated
 * from the members, so this needs no operator. If its files are corrupt, or no longer match its cluster (as after a
 * restore), the observer moves the files aside (quarantines them) and resyncs under a new ID. This file decides when
 * another cluster has replaced the observer's cluster, which quarantined directories are deleted, and how long to back
 * off.
 *
 * Intact files that no longer match the cluster are worth keeping. They may have writes that the cluster lacks, or be
 * the only copy of a cluster whose voters have restarted empty.
 *
 * Invariants:
 * - the largest intact quarantined directory is never deleted, however often the cluster restarts empty;
 * - quarantining corrupt files never causes intact files to be deleted.
 */
import { fanOut } from "@quorate/member";
import { assert } from "@quorate/platform";
import type { ResyncCause } from "../supervisor/actions.ts";
import { timeText } from "../time-text.ts";

export interface Quarantined {
  readonly isCorrupt: boolean;
  /**
   * Returns the size of the databases in this quarantined directory. Called only for directories that are not corrupt.
   */
  sizeBytes(): number;
}

/**
 * How many of an observer's old, intact data directories are kept when it starts over with empty data. The most recent
 * ones are kept, including the one being moved aside now.
 */
const INTACT_KEPT = 3;
/** Corruption that recurs within this time suggests a failing disk. */
const REPEATED_WITHIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;

/**
 * Returns the old data directories to delete when an observer (read replica) moves one more aside, for the reason
 * `cause`. `earlier` lists the directories that were moved aside before, oldest first.
 */
export function displacedBy<T extends Quarantined>(cause: ResyncCause, earlier: readonly T[]): T[] {
  const intact = cause === "damaged" ? [] : earlier.filter(({ isCorrupt }) => !isCorrupt);
  const sizes = intact.map((each) => each.sizeBytes());
  const largest = intact[sizes.indexOf(Math.max(...sizes))];
  const displaced =
    cause === "damaged"
      ? earlier.filter(({ isCorrupt }) => isCorrupt)
      : intact.slice(0, 1 - INTACT_KEPT).filter((each) => each !== largest);
  assert(largest === undefined || !displaced.includes(largest), "the largest intact directory is kept");
  assert(cause !== "damaged" || displaced.every(({ isCorrupt }) => isCorrupt), "corrupt files displace no intact ones");
  return displaced;
}

/**
 * Returns how long an observer (read replica) waits before it starts over with empty data, in milliseconds; null for no
 * delay. `sinceMs` is the time since it last did so. The delay grows with repeated corruption, to limit the load on the
 * disk and the members.
 */
export function resyncPauseMs(cause: ResyncCause, sinceMs: number): number | null {
  return cause === "damaged" && sinceMs < REPEATED_WITHIN_MS ? Math.min(Math.max(0, 2 * sinceMs), PAUSE_MS_MAX) : null;
}

export interface ReplacementSearch {
  /** The members' peer URLs that the observer knows. */
  readonly seeds: readonly string[];
  /** The peer URLs at which the observer is connected to a member. */
  readonly connected: readonly string[];
  /**
   * Asks a member whether its cluster has replaced the observer's cluster. Resolves with null if not, or if the member
   * does not respond.
   */
  supersession(
    peerUrl: string,
  ): Promise<{ readonly clusterId: string; readonly by: string; readonly atMs: number } | null>;
  /**
   * Resolves with true if a voter that has the same --join-secret as this observer uses a different CA, which means
   * that the voter is in a different cluster. Always false without --join-secret, or if --join has a join token.
   */
  isOtherCaFound(): Promise<boolean>;
}

/**
 * Checks whether another cluster has replaced the cluster of an observer (read replica) that has no leader. Resolves
 * with the new cluster, including its ID if known, or with null if there is none.
 */
export async function findReplacement(
  search: ReplacementSearch,
): Promise<{ readonly clusterId: string | null; readonly why: string } | null> {
  const { seeds, connected } = search;
  // Do not query the members that this observer is connected to, which are known to be in the same cluster. Otherwise
  // hundreds of observers would query them at once during every leader election.
  const strangers = seeds.filter((url) => !connected.includes(url));
  const [news] = (await fanOut(strangers, (url) => search.supersession(url))).answers.values();
  if (news !== undefined) {
    const why = `the cluster was ${news.by === "rescue" ? "rescued" : "restored"} at ${timeText(news.atMs)}`;
    return { clusterId: news.clusterId, why };
  }
  if (connected.length > 0 || !(await search.isOtherCaFound())) return null;
  return { clusterId: null, why: "the names of --join lead to a new cluster with the same secret" };
}
