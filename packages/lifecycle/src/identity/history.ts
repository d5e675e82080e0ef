/**
 * Decides which cluster must stop when a recovery has left two clusters that descend from the same data. For example,
 * member A is restarted with --force-new-cluster while members B and C keep running.
 *
 * Terms:
 * - A "history" is one unbroken line of Raft logs and revisions. A new one begins with every bootstrap, restore,
 *   `cluster rescue` (recovery from quorum loss) and --force-new-cluster start. The cluster ID cannot identify a
 *   history, because `snapshot restore` and --force-new-cluster keep that ID, as in etcd, and the same flags bootstrap
 *   the same ID again. Its ID and its nonce (nonce-agreement.ts) do.
 * - A history is "used" once clients have written to it.
 * - A history "yields" when its members stop so that the other history can continue.
 *
 * Members of different histories exchange no Raft messages. When two such members meet, {@link yieldsTo} decides:
 * - A second bootstrap, by a machine that has lost its disk, yields to the history that the machine was a member of.
 * - If only one history is used, the unused history yields.
 * - If both are used, or neither is, the history that began earlier yields.
 *
 * So a mistaken restore or forced start never stops a working cluster, unless clients have written to both histories.
 *
 * Invariants, which history.test.ts checks for all cases:
 * - two histories never both yield, however stale their knowledge of each other is, because a used history stays used;
 * - a history yields only to a history that has a leader, or to a later history that is used. The exception is a second
 *   bootstrap of one member, whose peers may be unable to elect a leader without it.
 */
import type { LogEnd } from "@quorate/health";
import { clusterIdOf, idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { Claim } from "./identity-header.ts";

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
   * The peer URLs of the old cluster's members that the recovery left out. Someone may have recovered a second cluster
   * from one of those members, so the recovered cluster polls these URLs.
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
   * The history ID that the member had before --force-new-cluster gave it a new one; "" if it was unknown. A history ID
   * identifies one unbroken line of Raft logs.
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
 * A member's report of how its cluster began and whether clients have written to it. Two members compare their reports
 * to find out whether a recovery has split them into two clusters, and if so, which cluster must stop. IDs are
 * hexadecimal.
 */
export interface HistoryView {
  readonly clusterId: string;
  readonly memberId: string;
  /** The IDs of the old clusters that this member's cluster has replaced through disaster recovery. */
  readonly replaces: readonly string[];
  /**
   * How and when the member's cluster began. Null if the member does not know: either it has just joined, or its
   * cluster was first started with etcd or an older Quorate release.
   */
  readonly history: History | null;
  readonly claim: Pick<Claim, "nonce">;
  /** The members that have started in this history and still belong to it. 1.3.0 does not send them. */
  readonly startedIds?: readonly string[] | undefined;
  readonly use: Use;
  readonly hasLeader: boolean;
}

/**
 * Returns the History record of a cluster that began with an ordinary bootstrap. Its ID is the cluster ID, so all
 * initial members agree on it without communicating. Only the nonce tells two bootstraps apart.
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
 * Returns true if the two members belong to two clusters that descend from the same data, so that only one of the
 * clusters may continue. This happens after a recovery or --force-new-cluster, for example when one failed cluster is
 * recovered twice on different machines.
 */
export function areRivals(a: HistoryView, b: HistoryView): boolean {
  if (a.clusterId !== b.clusterId) {
    // If one of the two clusters was created to replace the other, there is nothing to decide here: the new cluster
    // already rejects the old cluster's members by their cluster ID (disaster-recovery/lineage.ts).
    if (a.replaces.includes(b.clusterId) || b.replaces.includes(a.clusterId)) return false;
    return a.history !== null && b.history !== null && a.replaces.some((id) => b.replaces.includes(id));
  }
  if (haveOtherLogs(a, b)) return true;
  if (a.history !== null && b.history !== null) return a.history.id !== b.history.id;
  return hasForcedOut(a, b) || hasForcedOut(b, a);
}

/**
 * True if the machine of `view` was a member of the history of `other`, lost its disk, and bootstrapped the same cluster
 * ID again. The proof needs no clock: the other history has seen this member start, and this one has never seen the
 * other member.
 */
export function isSecondBootstrap(view: HistoryView, other: HistoryView): boolean {
  if (view.history?.by !== "bootstrap" || view.clusterId !== other.clusterId) return false;
  return haveOtherLogs(view, other) && hasSeenStart(other, view.memberId) && !hasSeenStart(view, other.memberId);
}

/** True if this member began its cluster alone. Every history with that cluster ID has had it as a member. */
export function isFounder(memberId: bigint, clusterId: bigint): boolean {
  return clusterIdOf([memberId]) === clusterId;
}

/**
 * Given two clusters that descend from the same data, returns true if this member's cluster (`own`) must stop so that
 * `other` can continue. If clients have written to only one of them, that one continues; otherwise the one that began
 * later does. `own` must be current; `other` may be stale.
 */
export function yieldsTo(own: HistoryView, other: HistoryView): boolean {
  assert(areRivals(own, other), "only a rival is yielded to");
  if (isSecondBootstrap(other, own)) return false;
  // One forgotten machine of a cluster that was given up must not stop the several that have replaced it.
  if (isSecondBootstrap(own, other)) return own.startedIds?.length === 1 || canGoOnWithout(other, own);

  const isOtherLater = isLater(other.history, own.history);
  const [ownUse, otherUse] = [useAgainst(own, other), useAgainst(other, own)];
  if (ownUse === "used") return otherUse === "used" && isOtherLater;
  if (ownUse === "undecided" || otherUse === "undecided" || !other.hasLeader) return false;
  return otherUse === "used" || isOtherLater;
}

/**
 * Returns whether this member's cluster (`own`) counts as having client writes that a second cluster, descended from
 * the same data, lacks. Normally only the writes since the latest recovery or forced start of `own` count.
 *
 * The exception: `own` was recovered, accepted writes, and was then restarted with --force-new-cluster. A second
 * cluster that does not descend from that recovery lacks those writes too, so against it `own` always counts as "used".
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

/** True if the two logs did not begin with the same bootstrap or restore. */
function haveOtherLogs({ claim: a }: HistoryView, { claim: b }: HistoryView): boolean {
  return a.nonce !== undefined && b.nonce !== undefined && a.nonce !== b.nonce;
}

/** A leader that was paused still says that it leads, so its quorum must also be left among the other machines. */
function canGoOnWithout(
  { hasLeader, startedIds = [] }: HistoryView,
  { startedIds: takenIds = [] }: HistoryView,
): boolean {
  const left = startedIds.filter((id) => !takenIds.includes(id));
  return hasLeader && left.length > startedIds.length / 2;
}

function hasSeenStart({ clusterId, startedIds = [] }: HistoryView, memberId: string): boolean {
  return startedIds.includes(memberId) || isFounder(BigInt(`0x${memberId}`), BigInt(`0x${clusterId}`));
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
