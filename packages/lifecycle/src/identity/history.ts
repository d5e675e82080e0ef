/**
 * A history is one unbroken line of Raft logs and revisions. A new history begins with every bootstrap, restore,
 * `cluster rescue` (recovery from quorum loss) and --force-new-cluster start. The cluster ID cannot identify a history,
 * because `snapshot restore` and --force-new-cluster keep that ID, as in etcd.
 *
 * Members of different histories exchange no Raft messages. When two histories that descend from the same cluster meet,
 * {@link yieldsTo} decides which one yields (stops). A history is "used" once clients have written to it.
 *
 *                             the other history is unused        the other history is used
 *   this history is unused    yields if the other is later       yields
 *   this history is used      continues                          yields if the other is later
 *
 * So a mistaken restore or forced start never stops a working cluster, unless clients have written to both histories.
 *
 * Invariants, which history.test.ts checks for all cases:
 * - two histories never both yield, however stale their knowledge of each other is, because a used history stays used;
 * - a history yields only to a history that has a leader, or to a later history that is used.
 */
import type { LogEnd } from "@quorate/health";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";

/**
 * Describes how and when a cluster's current line of Raft logs (its history) began: by a bootstrap, a restore, `cluster
 * rescue` (recovery from quorum loss) or --force-new-cluster. IDs are hexadecimal.
 */
export interface History {
  readonly id: string;
  readonly by: "bootstrap" | "restore" | "rescue" | "force";
  /** The Unix time (ms) of the recovery or --force-new-cluster start that created this cluster; 0 for a bootstrap. */
  readonly atMs: number;
  /**
   * The peer URLs of the old cluster's members that the recovery left out. A second, competing recovery may have run at
   * one of these URLs.
   */
  readonly formerUrls: readonly string[];
  /** Present only after --force-new-cluster. */
  readonly fork?: Fork | undefined;
  /**
   * The store's revision right after the recovery, before any client has written. After --force-new-cluster it is
   * absent until the member is ready.
   */
  readonly unusedAtRevision?: number | undefined;
  /**
   * The counter of changes to users and roles (`authVersionOf`) before this cluster served its first client request.
   * Absent until the member is ready.
   */
  readonly unusedAuthVersion?: number | undefined;
}

/**
 * The facts about a --force-new-cluster start that are kept if `cluster rescue` (recovery from quorum loss) later
 * builds a new cluster from the same data.
 */
export type ForcedHistory = Pick<History, "formerUrls" | "unusedAtRevision"> & { readonly fork: Fork };

/** The point at which --force-new-cluster split a member off from its old cluster. */
export interface Fork {
  /**
   * The old cluster's history ID (the ID of its line of Raft logs) before --force-new-cluster; "" if that ID was not
   * known.
   */
  readonly formerId: string;
  readonly removedIds: readonly string[];
  /** The peer URLs of the removed members, in the order of `removedIds`. */
  readonly removedUrls: readonly string[];
  /** The last Raft log entry that the forced member had before --force-new-cluster. */
  readonly upTo: LogEnd;
  /**
   * The number of entries at the end of the member's Raft log that were not known to be committed at the
   * --force-new-cluster start.
   */
  readonly uncommittedCount: number;
  /**
   * A lower bound for the counter of changes to users and roles (`authVersionOf`) at the time of the
   * --force-new-cluster start.
   */
  readonly authVersion: number;
}

/**
 * Whether clients may have written to a cluster since it was bootstrapped or recovered. "undecided" means that the
 * member must apply more entries before it knows.
 */
export type Use = "unused" | "undecided" | "used";

/**
 * A member's report of where its cluster came from (its history). Two members compare these reports to decide whether
 * their clusters compete, and which must stop. IDs are hexadecimal.
 */
export interface HistoryView {
  readonly clusterId: string;
  readonly memberId: string;
  /** The IDs of the old clusters that this member's cluster has replaced through disaster recovery. */
  readonly replaces: readonly string[];
  /**
   * How and when the member's cluster began. Null if the member does not know, because its cluster began with etcd or
   * an earlier release, or because the member has just joined.
   */
  readonly history: History | null;
  readonly use: Use;
  readonly hasLeader: boolean;
}

/**
 * Returns the History record of a cluster that began with an ordinary bootstrap. Its ID is the cluster ID, so all
 * initial members agree on it without communicating.
 */
export function bootstrapHistory(clusterId: bigint): History {
  return { id: idText(clusterId), by: "bootstrap", atMs: 0, formerUrls: [] };
}

/**
 * Returns the history ID of a cluster that is restored from a snapshot at `revision`. This ID tells the restored
 * cluster from the original, which may have the same cluster ID. It is the same for all members restored from one
 * snapshot, and never 0.
 */
export function restoredHistoryId(clusterId: bigint, revision: number): string {
  // The multiplier is odd, so different revisions give different IDs modulo 2^64.
  const id = BigInt.asUintN(64, clusterId + (BigInt(revision) + 1n) * 0x9e3779b97f4a7c15n);
  return idText(id === 0n ? 1n : id);
}

/**
 * Returns true if the two members belong to competing clusters, of which only one may continue. Such clusters descend
 * from the same cluster, and were separated by a recovery or by --force-new-cluster.
 */
export function areRivals(a: HistoryView, b: HistoryView): boolean {
  if (a.clusterId !== b.clusterId) {
    // If one cluster has replaced the other, they do not compete: the new cluster fences the old one by its cluster ID
    // (disaster-recovery/lineage.ts).
    if (a.replaces.includes(b.clusterId) || b.replaces.includes(a.clusterId)) return false;
    return a.history !== null && b.history !== null && a.replaces.some((id) => b.replaces.includes(id));
  }
  if (a.history !== null && b.history !== null) return a.history.id !== b.history.id;
  return hasForcedOut(a, b) || hasForcedOut(b, a);
}

/**
 * Decides between two competing clusters that descend from the same cluster. Returns true if this member's side (`own`)
 * must stop in favor of `other`. `own` must be current; `other` may be stale.
 */
export function yieldsTo(own: HistoryView, other: HistoryView): boolean {
  assert(areRivals(own, other), "only a rival is yielded to");
  const isOtherLater = isLater(other.history, own.history);
  const [ownUse, otherUse] = [useAgainst(own, other), useAgainst(other, own)];
  if (ownUse === "used") return otherUse === "used" && isOtherLater;
  if (ownUse === "undecided" || otherUse === "undecided" || !other.hasLeader) return false;
  return otherUse === "used" || isOtherLater;
}

/**
 * Returns whether this member's cluster (`own`) counts as having client writes that the given competing cluster lacks.
 * Normally only writes since the latest recovery count. But if `own` was recovered and later started with
 * --force-new-cluster, it also holds the writes from between those two events. It then counts as "used" against a
 * competitor from before the recovery.
 */
export function useAgainst(own: HistoryView, { history }: HistoryView): Use {
  const formerId = own.history?.fork?.formerId;
  if (formerId === undefined || formerId === "" || formerId === own.clusterId) return own.use;
  return history?.id === formerId || history?.fork?.formerId === formerId ? own.use : "used";
}

/** Returns a phrase for messages that says how a cluster began, such as "a restore". */
export function originText({ by }: History): string {
  return by === "force" ? "a start with --force-new-cluster" : `a ${by}`;
}

function hasForcedOut({ history }: HistoryView, { memberId }: HistoryView): boolean {
  return history?.fork?.removedIds.includes(memberId) === true;
}

/**
 * Returns true if the recovery or --force-new-cluster start described by `a` happened after that of `b`. Null (unknown)
 * counts as the earliest.
 */
function isLater(a: History | null, b: History | null): boolean {
  if (a === null || a.by === "bootstrap") return false;
  if (b === null || b.by === "bootstrap") return true;
  return a.atMs === b.atMs ? a.id > b.id : a.atMs > b.atMs;
}
