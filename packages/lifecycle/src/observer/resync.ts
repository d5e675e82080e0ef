/**
 * An observer has only what the members have sent it. So when its files are corrupt, or of another history than its cluster's, it
 * quarantines them and resyncs with a new id, and no operator is needed. This file decides when another cluster has replaced its own,
 * which quarantined directories are deleted, and how long it pauses.
 *
 * Files of another history may have writes that the cluster lacks, or be the only copy of a cluster whose voters have begun again empty.
 *
 * Invariants:
 *  - the largest intact directory is never deleted, so no number of empty starts displaces it;
 *  - corrupt files never displace intact ones.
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

/** So many intact directories are kept for being the latest, the new one included. */
const INTACT_KEPT = 3;
/** Corruption so soon after the last is a sign of a bad disk. */
const REPEATED_WITHIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;

/** Which of the `earlier` directories, oldest first, are deleted when one with data is quarantined for this cause. */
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
 * The pause before a resync, in milliseconds; null for none. `sinceMs`: the time since the one before. With repeated corruption the
 * pause grows, which spares the disk and the members.
 */
export function resyncPauseMs(cause: ResyncCause, sinceMs: number): number | null {
  return cause === "damaged" && sinceMs < REPEATED_WITHIN_MS ? Math.min(Math.max(0, 2 * sinceMs), PAUSE_MS_MAX) : null;
}

export interface ReplacementSearch {
  /** Peer URLs of members, as far as the observer knows any. */
  readonly seeds: readonly string[];
  /** Those at which the observer is connected to a member. */
  readonly connected: readonly string[];
  /** Asks a member whether its cluster has replaced the observer's. Null if it has not, or does not answer. */
  supersession(
    peerUrl: string,
  ): Promise<{ readonly clusterId: string; readonly by: string; readonly atMs: number } | null>;
  /** Whether a voter with the observer's join secret has another CA. False without a secret, or with a join token in --join. */
  isOtherCaFound(): Promise<boolean>;
}

/** For an observer without a leader: the cluster that has replaced its own, with its id if that is known; null if none is found. */
export async function findReplacement(
  search: ReplacementSearch,
): Promise<{ readonly clusterId: string | null; readonly why: string } | null> {
  const { seeds, connected } = search;
  // A member that is connected is of the same cluster, and is spared hundreds of handshakes while it elects a leader.
  const strangers = seeds.filter((url) => !connected.includes(url));
  const [news] = (await fanOut(strangers, (url) => search.supersession(url))).answers.values();
  if (news !== undefined) {
    const why = `the cluster was ${news.by === "rescue" ? "rescued" : "restored"} at ${timeText(news.atMs)}`;
    return { clusterId: news.clusterId, why };
  }
  if (connected.length > 0 || !(await search.isOtherCaFound())) return null;
  return { clusterId: null, why: "the names of --join lead to a new cluster with the same secret" };
}
