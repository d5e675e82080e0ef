/**
 * A history is one unbroken line of Raft logs and revisions. Every bootstrap, restore, rescue and --force-new-cluster
 * start begins a new history. The cluster ID cannot identify a history, because `snapshot restore` and
 * --force-new-cluster keep that ID, as in etcd.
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
 * Describes how and when a cluster history began: by a bootstrap, restore, rescue or --force-new-cluster. IDs are
 * hexadecimal.
 */
export interface History {
  readonly id: string;
  readonly by: "bootstrap" | "restore" | "rescue" | "force";
  /** The Unix time (ms) at which the history began; 0 for a bootstrap. */
  readonly atMs: number;
  /**
   * The peer URLs of the old cluster's members that the recovery left out. A second, competing recovery may have run at
   * one of these URLs.
   */
  readonly formerUrls: readonly string[];
  /** Present only after --force-new-cluster. */
  readonly fork?: Fork | undefined;
  /** The revision at which the history begins. After --force-new-cluster it is absent until the member is ready. */
  readonly unusedAtRevision?: number | undefined;
  /** The `authVersionOf` before the first client request. Absent until the member is ready. */
  readonly unusedAuthVersion?: number | undefined;
}

/** The fields that a rescue keeps of a history started by --force-new-cluster. */
export type ForcedHistory = Pick<History, "formerUrls" | "unusedAtRevision"> & { readonly fork: Fork };

/** The point at which --force-new-cluster forked from the old history. */
export interface Fork {
  /** The ID of the history from which --force-new-cluster forked; "" if that ID was not known. */
  readonly formerId: string;
  readonly removedIds: readonly string[];
  /** The peer URLs of the removed members, in the order of `removedIds`. */
  readonly removedUrls: readonly string[];
  /** The last Raft log entry that the forced member had before --force-new-cluster. */
  readonly upTo: LogEnd;
  /** The number of trailing Raft log entries that were not known to be committed. */
  readonly uncommittedCount: number;
  /** A lower bound for the auth version (`authVersionOf`) at the time of the --force-new-cluster start. */
  readonly authVersion: number;
}

/**
 * Whether clients may have written to a cluster since its history began. "undecided" means that the member has yet to
 * apply some entries.
 */
export type Use = "unused" | "undecided" | "used";

/** A member's report of its history. IDs are hexadecimal. */
export interface HistoryView {
  readonly clusterId: string;
  readonly memberId: string;
  /** The IDs of the clusters that this member's cluster has replaced by a rescue or restore. */
  readonly replaces: readonly string[];
  /**
   * The member's history. Null if the member does not know its history, because its cluster began with etcd or an
   * earlier release, or because the member has just joined.
   */
  readonly history: History | null;
  readonly use: Use;
  readonly hasLeader: boolean;
}

/** Returns the history of a bootstrapped cluster. All initial members derive the same ID without communicating. */
export function bootstrapHistory(clusterId: bigint): History {
  return { id: idText(clusterId), by: "bootstrap", atMs: 0, formerUrls: [] };
}

/**
 * Returns the history ID for a restore at `revision`. It is the same for all members restored from one snapshot, and
 * never 0.
 */
export function restoredHistoryId(clusterId: bigint, revision: number): string {
  // The multiplier is odd, so different revisions give different IDs modulo 2^64.
  const id = BigInt.asUintN(64, clusterId + (BigInt(revision) + 1n) * 0x9e3779b97f4a7c15n);
  return idText(id === 0n ? 1n : id);
}

/**
 * Returns true if the two members have different histories that descend from the same cluster, so that only one of the
 * histories may continue.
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

/** Returns true if the history `own` must stop in favor of `other`. `own` must be current; `other` may be stale. */
export function yieldsTo(own: HistoryView, other: HistoryView): boolean {
  assert(areRivals(own, other), "only a rival is yielded to");
  const isOtherLater = isLater(other.history, own.history);
  const [ownUse, otherUse] = [useAgainst(own, other), useAgainst(other, own)];
  if (ownUse === "used") return otherUse === "used" && isOtherLater;
  if (ownUse === "undecided" || otherUse === "undecided" || !other.hasLeader) return false;
  return otherUse === "used" || isOtherLater;
}

/**
 * Returns whether the history `own` counts as written to by clients when it is compared with a competing history. A
 * history that --force-new-cluster started after an earlier recovery contains that recovery's writes, which a
 * competitor from before the recovery lacks.
 */
export function useAgainst(own: HistoryView, { history }: HistoryView): Use {
  const formerId = own.history?.fork?.formerId;
  if (formerId === undefined || formerId === "" || formerId === own.clusterId) return own.use;
  return history?.id === formerId || history?.fork?.formerId === formerId ? own.use : "used";
}

/** Returns a phrase that names the origin of a history, such as "a restore", for messages. */
export function originText({ by }: History): string {
  return by === "force" ? "a start with --force-new-cluster" : `a ${by}`;
}

function hasForcedOut({ history }: HistoryView, { memberId }: HistoryView): boolean {
  return history?.fork?.removedIds.includes(memberId) === true;
}

/** Returns true if history `a` began after `b`. An unknown history counts as the earliest. */
function isLater(a: History | null, b: History | null): boolean {
  if (a === null || a.by === "bootstrap") return false;
  if (b === null || b.by === "bootstrap") return true;
  return a.atMs === b.atMs ? a.id > b.id : a.atMs > b.atMs;
}
