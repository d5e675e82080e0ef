/**
 * An observer holds only data replicated from the members. So if its files are corrupt, or belong to another history
 * than its cluster's, it quarantines them and resyncs under a new ID without an operator. This file decides when
 * another cluster has replaced the observer's, which quarantined directories are deleted, and how long to back off.
 *
 * Files of another history may have writes that the cluster lacks, or be the only copy of a cluster whose voters have
 * restarted empty.
 *
 * Invariants:
 * - the largest intact directory is never deleted, so no number of empty starts evicts it;
 * - corrupt files never evict intact ones.
 */
import { fanOut } from "@quorate/member";
import { assert } from "@quorate/platform";
import type { ResyncCause } from "../supervisor/actions.ts";
import { timeText } from "../time-text.ts";

export interface Quarantined {
  readonly isCorrupt: boolean;
  /** Returns the size of the directory's databases. It is called for intact directories only. */
  sizeBytes(): number;
}

/** The number of most recent intact directories to keep, including the new one. */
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
  /** Asks a member whether its cluster has replaced the observer's. Null if it has not, or does not answer. */
  supersession(
    peerUrl: string,
  ): Promise<{ readonly clusterId: string; readonly by: string; readonly atMs: number } | null>;
  /** Whether a voter with the observer's join secret has another CA. False without a secret, or with a join token in --join. */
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
  // Skip connected members: they belong to the same cluster, and would face hundreds of handshakes during a leader
  // election.
  const strangers = seeds.filter((url) => !connected.includes(url));
  const [news] = (await fanOut(strangers, (url) => search.supersession(url))).answers.values();
  if (news !== undefined) {
    const why = `the cluster was ${news.by === "rescue" ? "rescued" : "restored"} at ${timeText(news.atMs)}`;
    return { clusterId: news.clusterId, why };
  }
  if (connected.length > 0 || !(await search.isOtherCaFound())) return null;
  return { clusterId: null, why: "the names of --join lead to a new cluster with the same secret" };
}
