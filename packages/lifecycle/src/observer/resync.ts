/**
 * The rules for a resync, in which an observer moves its files aside into a quarantine directory, and starts over with
 * empty data and a new ID. An observer holds only data replicated from the members, so it resyncs without an operator.
 * There are two causes:
 *
 * - Its files are corrupt.
 * - Its files are intact but no longer match the cluster, for example because the cluster was restored from a backup.
 *   Such files are worth keeping: they may have writes that the cluster lacks, or be the only copy left after all
 *   voters have restarted empty.
 *
 * This file decides whether another cluster has replaced the observer's cluster, which quarantine directories are
 * deleted, and how long to wait between resyncs.
 *
 * Invariants:
 * - the files from before a rescue or restore (cause "superseded") are never deleted;
 * - the largest quarantine directory with intact files is never deleted, however often the cluster restarts empty;
 * - quarantining corrupt files never causes intact files to be deleted.
 */
import type { CallingObserver } from "@quorate/health";
import { fanOut } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
import { isoTimeText } from "@quorate/platform/formats";
import type { PeerQueries } from "../bootstrap/discovery-deps.ts";
import { POSITION_HEADER, positionIn } from "../disaster-recovery/unmerged-writes.ts";
import { idOf } from "../identity/compatibility.ts";
import type { ResyncCause } from "../supervisor/actions.ts";
import { listOfSeeds } from "./discovery.ts";

export interface Quarantined {
  readonly isCorrupt: boolean;
  /**
   * Returns the size of the databases in this quarantined directory. Called only for directories that are not corrupt.
   */
  sizeBytes(): number;
}

/**
 * Each time an observer starts over with empty data, it moves its old data directory aside. This many of the most
 * recent uncorrupted directories are kept, counting the one being moved aside now.
 */
const INTACT_KEPT = 3;
/** Corruption that recurs within this time suggests a failing disk. */
const REPEATED_WITHIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;

/**
 * Limits the old data directories that an observer keeps. Each time the observer starts over with empty data, it moves
 * its current directory aside, and this function returns the older directories to delete. `cause` is why the observer
 * starts over. `earlier` lists the directories that were moved aside before, oldest first.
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
 * Returns how long an observer waits before it starts over with empty data, in milliseconds; null for no delay.
 * `sinceMs` is the time since it last did so. The delay grows with repeated corruption, to limit the load on the disk
 * and the members.
 */
export function resyncPauseMs(cause: ResyncCause, sinceMs: number): number | null {
  return cause === "damaged" && sinceMs < REPEATED_WITHIN_MS ? Math.min(Math.max(0, 2 * sinceMs), PAUSE_MS_MAX) : null;
}

export interface ReplacementSearch {
  /** The members' peer URLs that the observer knows. */
  readonly seeds: readonly string[];
  /** The peer URLs at which the observer is connected to a member. */
  readonly connected: readonly string[];
  /** The hexadecimal ID of the observer's cluster. */
  readonly clusterId: string;
  /** False until the observer has received its first entries or database. */
  readonly hasData: boolean;
  readonly client: Pick<PeerQueries, "members">;
  /** The recovery that created the observer's cluster; null if there was none. */
  readonly lineage: { readonly clusterId: string; readonly replaces: readonly string[] } | null;
  /**
   * Asks the member at `peerUrl` whether it belongs to a cluster that was created from the observer's cluster by a
   * restore or a disaster recovery, and so replaces it. Resolves with null if not, or if the member does not respond.
   * With `clusterId`, asks about that cluster instead. Either way, the member records the writes that only the observer holds.
   */
  supersession(
    peerUrl: string,
    clusterId?: string,
  ): Promise<{ readonly clusterId: string; readonly by: string; readonly atMs: number } | null>;
  /**
   * Detects that the cluster was created again from scratch. Resolves with true if a voter has the same --join-secret
   * as this observer but a different CA, and so belongs to a different cluster. Always false without --join-secret, or
   * if --join has a join token.
   */
  isOtherCaFound(): Promise<boolean>;
}

/**
 * Called when an observer has no leader. Checks whether the reason is that its cluster has been replaced: restored from
 * a backup, recovered after quorum loss, or created again from scratch. Resolves with the replacement cluster,
 * including its ID if known, or with null if there is none.
 */
export async function findReplacement(
  search: ReplacementSearch,
): Promise<{ readonly clusterId: string | null; readonly why: string } | null> {
  const { seeds, connected, lineage } = search;
  // Query only the members that this observer is not connected to. A connected member is known to be in the observer's
  // own cluster. Querying it would also add load: during every leader election, hundreds of observers would do so at
  // once.
  const strangers = seeds.filter((url) => !connected.includes(url));
  const ask = async (clusterId?: string) => {
    const { answers } = await fanOut(strangers, (url) => search.supersession(url, clusterId));
    return [...answers.values()].find((each) => each.clusterId !== lineage?.clusterId);
  };
  // Of two recoveries from one cluster, one yields. Its members join the other, which knows only their common predecessor.
  const formerId = connected.length === 0 ? lineage?.replaces[0] : undefined;
  const news = (await ask()) ?? (formerId === undefined ? undefined : await ask(formerId));
  if (news !== undefined) {
    const why = `the cluster was ${news.by === "rescue" ? "rescued" : "restored"} at ${isoTimeText(news.atMs)}`;
    return { clusterId: news.clusterId, why };
  }
  if (connected.length > 0) return null;
  // Without data, the observer has no lineage to ask about, and nothing to lose.
  const list = search.hasData ? "" : await listOfSeeds(search, search.client);
  if (typeof list !== "string" && idText(list.clusterId) !== search.clusterId)
    return { clusterId: idText(list.clusterId), why: "the cluster was replaced before this observer had its data" };
  if (!(await search.isOtherCaFound())) return null;
  return { clusterId: null, why: "the names of --join lead to a new cluster with the same secret" };
}

/**
 * Returns the observer of cluster `clusterId` that has sent this head of an HTTP request from `address`, if the request
 * is the question of {@link findReplacement}; otherwise null.
 */
export function callingObserverIn(
  head: string,
  address: string,
  clusterId: bigint | undefined,
): CallingObserver | null {
  const header = (name: string): string => new RegExp(`^${name}: (.{1,1024})\r$`, "im").exec(head)?.[1] ?? "";
  const [id, position] = [idOf(header("x-server-from")), positionIn(header(POSITION_HEADER))];
  if (id === null || position === null || idOf(header("x-etcd-cluster-id")) !== clusterId) return null;
  const clientUrls = header("x-peerurls").split(",");
  return { id: idText(id), name: address, clientUrls, appliedIndex: position.appliedIndex };
}
