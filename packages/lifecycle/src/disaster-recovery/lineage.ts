/**
 * Prevents a split brain after disaster recovery (`quorate cluster rescue` or `restore`). A recovery replaces an old
 * cluster with a new cluster. If members of the old cluster come back, they could elect their own leader. So the new
 * cluster stores its lineage, a record of the clusters that it replaces, and fences each old member that connects.
 *
 * The new cluster responds to every peer request from an old member with 410 or 403, "removed", on which etcd exits. A
 * header has the reason, and the ID under which the new cluster expects the member, if any. GET /members/lineage gets
 * the same information with status 200, for commands and observers.
 *
 * The lineage is a row of the "cluster" table that no other code reads. Snapshots carry the row to every later member,
 * so it needs no Raft log entry. The lineage applies only in the cluster whose ID it records, because a backup may be
 * restored with any IDs, including the old cluster's.
 */
import type { BackupSettings, LogEnd, RescuePoint, RescueRevisions } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { TableChange } from "@quorate/mvcc";
import type { Fork } from "../identity/history.ts";

/**
 * The notice that a cluster created by disaster recovery sends to a member of the old cluster, to say that the old
 * cluster has been replaced. IDs are hexadecimal.
 */
export interface Supersession {
  readonly clusterId: string;
  readonly by: "rescue" | "restore";
  /** The time of the recovery, in milliseconds since 1970. */
  readonly atMs: number;
  /** The ID under which the new cluster expects the requesting member; null if the new cluster does not include it. */
  readonly memberId: string | null;
  /**
   * The position of the last Raft log entry in the data from which the new cluster was built. Present only after
   * `cluster rescue` (recovery from quorum loss), not after a restore from backup.
   */
  readonly upTo?: LogEnd | undefined;
}

/**
 * The stored record of the disaster recovery (`cluster rescue` or `cluster restore`) that created a cluster. IDs are
 * hexadecimal.
 */
export interface Lineage extends Omit<Supersession, "memberId"> {
  /**
   * The revisions at which this cluster diverged from the old cluster in `cluster rescue` (recovery from quorum loss).
   * Absent after a restore from backup. Also absent if the build of commit f942494b did the recovery, because that
   * build did not record them.
   */
  readonly revisions?: RescueRevisions | undefined;
  /**
   * Present only after this sequence: --force-new-cluster split cluster B off from cluster A, and `cluster rescue`
   * (recovery from quorum loss) later built this cluster from B's data. Describes the point at which B split off from
   * A.
   */
  readonly fork?: RescuedFork | undefined;
  /**
   * The earlier runs of `cluster rescue` (recovery from quorum loss) that this cluster's data has been through, if any.
   * They are kept because members of those earlier clusters may still return.
   */
  readonly earlierRescues?: readonly LineagePoint[] | undefined;
  /** The IDs of the replaced clusters, most recent first. */
  readonly replaces: readonly string[];
  /** The old ID of the member on whose machine the recovery ran. Release 1.0.0 does not record it. */
  readonly originalId?: string | undefined;
  /** Maps the old ID of each member that was carried over into the new cluster to its new ID. */
  readonly successors: Readonly<Record<string, string>>;
  /** The replaced cluster's backup settings; absent if it had none, or they are unknown. */
  readonly backups?: BackupSettings | undefined;
}

/**
 * Describes the first step of this sequence: --force-new-cluster split cluster B off from cluster A, and `cluster
 * rescue` (recovery from quorum loss) later built this cluster from B's data.
 *
 * A and B have the same cluster ID. So an old member that connects with that ID may come from A, and its Raft log then
 * cannot be compared with B's.
 */
export interface RescuedFork extends Pick<Fork, "authVersion" | "removedIds" | "upTo"> {
  /** The IDs of the members of the cluster that --force-new-cluster created. */
  readonly keptIds: readonly string[];
  /**
   * The last revision that the cluster created by --force-new-cluster certainly shares with the cluster that it split
   * off from.
   */
  readonly shared: number;
}

export interface LineagePoint extends RescuePoint {
  readonly fork?: RescuedFork | undefined;
}

const KEY = Buffer.from("quorateLineage");

export function lineageRow(lineage: Lineage): TableChange {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(lineage)) };
}

/**
 * Returns the record of the disaster recovery that created this cluster (its lineage); null if this cluster has not
 * replaced another cluster.
 */
export function lineageOf(state: Pick<MemberView["state"], "backend" | "membership">): Lineage | null {
  const lineage = storedLineage(state);
  return lineage?.clusterId === idText(state.membership.clusterId) ? lineage : null;
}

/** Returns the old IDs of the members that a recovery has carried over; undefined if there was no recovery. */
export function replacedMemberIds(state: Pick<MemberView["state"], "backend" | "membership">): string[] | undefined {
  const lineage = lineageOf(state);
  if (lineage === null) return undefined;

  const { originalId, successors } = lineage;
  return [...(originalId === undefined ? [] : [originalId]), ...Object.keys(successors)];
}

/**
 * Returns the record of the last disaster recovery that this database has been through, or null. The record names the
 * cluster that the recovery created. Unlike {@link lineageOf}, this function does not check that the database still
 * belongs to that cluster.
 */
export function storedLineage({ backend }: Pick<MemberView["state"], "backend">): Lineage | null {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? null : (JSON.parse(Buffer.from(row).toString()) as Lineage);
}

/**
 * Returns the "your cluster has been replaced" notice for member `memberId` of cluster `clusterId`, both hexadecimal.
 * Returns null unless disaster recovery created the local cluster to replace that cluster.
 */
export function supersessionFor(
  member: Pick<MemberView, "isStopping" | "state">,
  clusterId: string,
  memberId: string,
): Supersession | null {
  const { state } = member;
  if (clusterId === "" || clusterId === idText(state.membership.clusterId) || member.isStopping) return null;
  const lineage = lineageOf(state);
  if (lineage === null || !lineage.replaces.includes(clusterId)) return null;
  const successor = lineage.successors[memberId];
  // Disaster recovery has reserved a new member ID for the requesting member. Offer that ID only if no member has
  // started under it yet. Otherwise the ID may already have been used to vote, and a stale copy of the old member must
  // not get it too.
  const awaited = state.membership
    .members()
    .find(({ id, clientUrls }) => idText(id) === successor && clientUrls.length === 0);
  const { by, atMs, upTo } = lineage;
  return { clusterId: lineage.clusterId, by, atMs, upTo, memberId: awaited === undefined ? null : idText(awaited.id) };
}

/**
 * Returns true if a cluster created by disaster recovery is still waiting for one of the old cluster's members to start
 * under its new ID. A member has client URLs once it has started.
 */
export function isForming({ state }: Pick<MemberView, "state">): boolean {
  const expected = Object.values(lineageOf(state)?.successors ?? {});
  return state.membership
    .members()
    .some(({ id, clientUrls }) => clientUrls.length === 0 && expected.includes(idText(id)));
}
