/**
 * An observer holds only data replicated from the members. So if an observer's files are corrupt, or belong to a
 * different history than its cluster's, the observer quarantines the files and resyncs under a new ID, without an
 * operator. This file decides when another cluster has replaced the observer's cluster, which quarantined directories
 * are deleted, and how long to back off.
 *
 * Quarantined files from a different history are worth keeping: they may have writes that the cluster lacks, or be the
 * only copy of a cluster whose voters have restarted empty.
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
 * The number of intact quarantined directories to keep: the most recent ones, including the directory being
 * quarantined.
 */
const INTACT_KEPT = 3;
/** Corruption that recurs within this time suggests a failing disk. */
const REPEATED_WITHIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;

/**
 * Returns the `earlier` quarantined directories (oldest first) to delete when a directory with data is quarantined for
 * `cause`.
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
 * Returns the delay before a resync, in milliseconds; null for none. `sinceMs` is the time since the previous resync.
 * The delay grows with repeated corruption, to limit the load on the disk and the members.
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
   * Resolves with true if a voter with the observer's join secret uses a different CA than the observer. Always false
   * without a join secret, or if --join has a join token.
   */
  isOtherCaFound(): Promise<boolean>;
}

/**
 * For an observer without a leader, finds the cluster that has replaced the observer's cluster, with its ID if known.
 * Resolves with null if there is none.
 */
export async function findReplacement(
  search: ReplacementSearch,
): Promise<{ readonly clusterId: string | null; readonly why: string } | null> {
  const { seeds, connected } = search;
  // Skip the members that this observer is connected to. They belong to the same cluster, and would otherwise receive
  // handshakes from hundreds of observers during a leader election.
  const strangers = seeds.filter((url) => !connected.includes(url));
  const [news] = (await fanOut(strangers, (url) => search.supersession(url))).answers.values();
  if (news !== undefined) {
    const why = `the cluster was ${news.by === "rescue" ? "rescued" : "restored"} at ${timeText(news.atMs)}`;
    return { clusterId: news.clusterId, why };
  }
  if (connected.length > 0 || !(await search.isOtherCaFound())) return null;
  return { clusterId: null, why: "the names of --join lead to a new cluster with the same secret" };
}
