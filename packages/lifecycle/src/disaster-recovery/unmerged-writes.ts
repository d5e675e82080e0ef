/**
 * Tracks acknowledged writes that only fenced members of a replaced cluster hold. A rescue on the minority side of a
 * network partition leaves two clusters that both acknowledge writes until the partition heals. The old members are
 * then fenced, and their writes exist only in their data directories.
 *
 * So every request through which a member can learn that its cluster was replaced carries that member's log position.
 * The receiving member of the new cluster records the position before it responds, and keeps reporting the unmerged
 * writes until an operator has merged (merge-plan.ts) or dismissed them.
 */
import {
  compareLogEnds,
  type LogEnd,
  type RescuePoint,
  type RescueRevisions,
  type UnmergedWrites,
} from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { Fork, HistoryView } from "../identity/history.ts";
import { authVersionOf } from "./auth-differences.ts";

/** Carries a {@link Position} as "revision,term,index,appliedIndex,authVersion". */
export const POSITION_HEADER = "x-quorate-position";

/** A member's progress: its revision, Raft log position and auth version. */
export interface Position {
  readonly revision: number;
  readonly lastEntry: LogEnd;
  /**
   * The member's applied index, to which `revision` corresponds. After a crash, entries beyond this index may include
   * acknowledged writes.
   */
  readonly appliedIndex: number;
  /** The member's {@link authVersionOf}. Changes to users and roles create no revision. */
  readonly authVersion: number;
}

/** A member of a replaced cluster that has sent a request. IDs are hexadecimal. */
export interface OldCaller extends Position {
  readonly clusterId: string;
  /** The sender's member ID; absent if it is unknown. */
  readonly memberId?: string;
  readonly peerUrl: string;
}

/**
 * Describes a --force-new-cluster start in the past of the rescued data. After such a start, members with the old
 * cluster ID may have WALs that cannot be ordered against the rescued WAL.
 */
export interface RescuedFork extends Pick<Fork, "authVersion" | "removedIds" | "upTo"> {
  /** The IDs of the members of the cluster that --force-new-cluster created. */
  readonly keptIds: readonly string[];
  /** The last revision that is known to be common to the clusters before and after --force-new-cluster. */
  readonly shared: number;
}

export interface LineagePoint extends RescuePoint {
  readonly fork?: RescuedFork | undefined;
}

/** The fields of the new cluster's Lineage (lineage.ts) that this file uses. */
interface Rescue {
  readonly replaces: readonly string[];
  readonly upTo?: LogEnd | undefined;
  readonly revisions?: RescueRevisions | undefined;
  readonly fork?: RescuedFork | undefined;
  readonly earlierRescues?: readonly LineagePoint[] | undefined;
}

/** The fields of a Profile (identity/identity-protocol.ts) that describe a rescued WAL. */
type RescuedWal = Pick<Rescue, "replaces" | "upTo"> & { readonly isForked?: true | undefined };

/** The fields of a copy's cached member list (directory/member-list-cache.ts) that this file uses. */
interface CopyMemberList {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly members: readonly Member[];
}

/** The maximum number of records of unmerged writes. This is far more than a cluster has members. */
export const UNMERGED_MAX = 32;

export function positionOf({ state, consensus }: Pick<MemberView, "consensus" | "state">): Position {
  const {
    lastEntry: { term, index },
    appliedIndex,
  } = consensus;
  return {
    revision: state.store.revision,
    lastEntry: { term, index },
    appliedIndex,
    authVersion: authVersionOf(state.auth),
  };
}

export function positionText(member: Pick<MemberView, "consensus" | "state">): string {
  const { revision, lastEntry, appliedIndex, authVersion } = positionOf(member);
  return `${revision},${lastEntry.term},${lastEntry.index},${appliedIndex},${authVersion}`;
}

/** Parses a log position in the format of {@link positionText}; null if `text` is malformed. */
export function positionIn(text: string): Position | null {
  const numbers = /^\d{1,16}(,\d{1,16}){4}$/.exec(text)?.[0].split(",").map(Number);
  if (numbers === undefined || !numbers.every(Number.isSafeInteger)) return null;
  const [revision, term, index, appliedIndex, authVersion] = numbers as [number, number, number, number, number];
  return { revision, lastEntry: { term, index }, appliedIndex, authVersion };
}

/**
 * Returns the point at which the data of every member of the rescued cluster diverges from this cluster. Returns
 * undefined if no rescue created this cluster, or if the rescued data had been through --force-new-cluster. The
 * returned revisions do not apply to clusters older than the rescued cluster.
 */
export function rescuePointOf(lineage: Rescue | null): RescuePoint | undefined {
  const [point] = rescuePointsOf(lineage);
  return point?.fork === undefined ? point : undefined;
}

/** Returns the rescue that created this cluster and the earlier rescues since the last restore, most recent first. */
export function rescuePointsOf(lineage: Rescue | null): LineagePoint[] {
  const { replaces: [clusterId] = [], revisions: rescue, upTo, fork, earlierRescues = [] } = lineage ?? {};
  if (clusterId === undefined || rescue === undefined || upTo === undefined) return [];
  return [{ clusterId, upTo, rescue, ...(fork && { fork }) }, ...earlierRescues];
}

/**
 * Returns the `known` records of unmerged writes, plus a record of the writes that the old member `caller` holds beyond
 * the rescued data. Returns `known` itself if the caller has no new writes.
 */
export function withCaller(
  known: readonly UnmergedWrites[],
  lineage: Rescue,
  caller: OldCaller,
): readonly UnmergedWrites[] {
  const found = rescuePointsOf(lineage).find(({ clusterId }) => clusterId === caller.clusterId);
  // Record nothing unless a rescue replaced the caller's cluster. A restore discards later writes intentionally.
  if (found === undefined) return known;
  const { fork, ...point } = found;
  const { shared, rescued, first } = point.rescue;
  assert(shared <= rescued && rescued < first, "a rescue only adds revisions");
  const isOfRescued = fork === undefined || fork.keptIds.includes(caller.memberId ?? "");
  const record = isOfRescued ? writesBeyond(point, caller) : writesBeyondFork(point, fork, caller);
  return record === null ? known : withRecord(known, record);
}

function writesBeyondFork(point: RescuePoint, fork: RescuedFork, caller: OldCaller): UnmergedWrites | null {
  // The fork point applies only to members that this --force-new-cluster start removed. Any other member joined one of
  // the two clusters later, or was excluded by an earlier --force-new-cluster start.
  const isRemoved = fork.removedIds.includes(caller.memberId ?? "");
  const shared = isRemoved ? Math.min(fork.shared, point.rescue.shared) : 0;
  const rescue = { ...point.rescue, shared, sharedAuthVersion: fork.authVersion };
  const record = writesBeyond({ ...point, upTo: isRemoved ? fork.upTo : { term: 0, index: 0 }, rescue }, caller);
  return record && { ...record, cause: "force" };
}

/**
 * Returns a record of the writes that a member of a competing cluster history (identity/history.ts) holds and this
 * member's history `own` lacks. Returns null if there are no such writes, or they were discarded intentionally.
 */
export function unmergedOfRival(own: HistoryView, { history }: HistoryView, caller: OldCaller): UnmergedWrites | null {
  const { clusterId } = caller;
  if (clusterId !== own.clusterId) {
    const rescue = { shared: 0, rescued: 0, first: 1, sharedAuthVersion: caller.authVersion };
    const record = writesBeyond({ clusterId, upTo: { term: 0, index: 0 }, rescue }, caller);
    return record && { ...record, cause: "secondRecovery" };
  }
  const { fork, unusedAtRevision: rescued } = own.history ?? {};
  if (fork === undefined || rescued === undefined) return null;
  // True if a second member of the same original cluster was also started with --force-new-cluster. The Raft logs of
  // the two forced clusters cannot be ordered.
  const isSibling = history?.fork !== undefined && history.id !== fork.formerId;
  // Find the history that the caller came from. After a second --force-new-cluster start, the latest fork point does
  // not apply to the members that the first forced start excluded.
  const formerId = isSibling ? history.fork.formerId : (history?.id ?? "");
  const isRelated = formerId === fork.formerId || (!isSibling && (formerId === "" || fork.formerId === ""));
  const forkedAt = Math.min(rescued, (isSibling && history.unusedAtRevision) || rescued);
  // A Raft entry creates at most one revision, so subtracting the number of uncommitted entries gives a revision that
  // both sides of the fork share.
  const shared = isRelated ? Math.max(0, forkedAt - fork.uncommittedCount) : 0;
  const rescue = { shared, rescued, first: rescued + 1, sharedAuthVersion: fork.authVersion };
  const upTo = isSibling || !isRelated ? { term: 0, index: 0 } : fork.upTo;
  const record = writesBeyond({ clusterId, upTo, rescue }, caller);
  return record && { ...record, cause: "force" };
}

/**
 * Returns true if `caller`, a rescued cluster without client writes, may hold acknowledged writes that the competing
 * cluster `own` lacks. That is the case if `caller` was rescued from a later WAL, from another cluster, or from the
 * other side of a --force-new-cluster fork.
 */
export function hasRescuedMore(caller: RescuedWal, own: RescuedWal): boolean {
  if (caller.upTo === undefined) return false;
  if (caller.isForked || own.isForked) return true;
  if (own.upTo === undefined || caller.replaces[0] !== own.replaces[0]) return true;
  return compareLogEnds(caller.upTo, own.upTo) > 0;
}

/**
 * Returns the `known` records with `record` added, replacing any earlier record for the same member. Returns `known`
 * itself if `record` has nothing new.
 */
export function withRecord(known: readonly UnmergedWrites[], record: UnmergedWrites): readonly UnmergedWrites[] {
  const earlier = known.find(
    ({ clusterId, peerUrl, leftAtMs }) =>
      clusterId === record.clusterId && peerUrl === record.peerUrl && leftAtMs === record.leftAtMs,
  );
  if (earlier === undefined) return known.length < UNMERGED_MAX ? [...known, record] : known;
  const isLonger = compareLogEnds(record.lastEntry, earlier.lastEntry) > 0;
  if (!isLonger && earlier.revision >= record.revision) return known;
  const furthest = {
    revision: Math.max(record.revision, earlier.revision),
    lastEntry: isLonger ? record.lastEntry : earlier.lastEntry,
    ...(earlier.hasAuthChanges && { hasAuthChanges: true as const }),
  };
  return [...known.filter((each) => each !== earlier), { ...record, ...furthest }];
}

function writesBeyond(point: RescuePoint, caller: OldCaller): UnmergedWrites | null {
  const { peerUrl, revision, lastEntry, appliedIndex, authVersion } = caller;
  // By Raft's election rule, if the rescued WAL is at least as up to date as the caller's WAL, it has every entry that
  // the caller has committed.
  if (compareLogEnds(lastEntry, point.upTo) <= 0) return null;
  const hasAuthChanges = authVersion > point.rescue.sharedAuthVersion;
  if (revision <= point.rescue.shared && !hasAuthChanges && appliedIndex >= lastEntry.index) return null;
  return { ...point, peerUrl, revision, lastEntry, ...(hasAuthChanges && { hasAuthChanges: true as const }) };
}

/**
 * Returns whether none, part or all of the unmerged writes in `record` are in a copy of the old cluster's data whose
 * WAL ends at `lastEntry`. Compares log positions, not revisions, because a partitioned leader's revision may include
 * writes that were never committed.
 */
export function coverageOf(lastEntry: LogEnd, record: UnmergedWrites): "none" | "part" | "all" {
  if (compareLogEnds(lastEntry, record.upTo) <= 0) return "none";
  return compareLogEnds(lastEntry, record.lastEntry) < 0 ? "part" : "all";
}

/**
 * Returns the records of unmerged writes whose members have the same history as the given data copy, in the order of
 * `known`. Merging the copy may close only those records. `currentIds` has the hexadecimal member IDs of the surviving
 * cluster.
 *
 * The cluster ID is not enough to select the records: --force-new-cluster keeps that ID, so the surviving cluster and
 * every other forced member may have the same ID as the copy.
 */
export function recordsOfCopy(
  known: readonly UnmergedWrites[],
  { clusterId, memberId, members }: CopyMemberList,
  currentIds: readonly string[],
): UnmergedWrites[] {
  const records = known.filter((each) => each.clusterId === idText(clusterId));
  if (records.every(({ cause }) => cause !== "force")) return records;
  const peerUrls = members.find(({ id }) => id === memberId)?.peerUrls ?? [];
  const own = records.find(({ peerUrl }) => peerUrls.includes(peerUrl));
  if (own === undefined || currentIds.includes(idText(memberId))) return [];
  // If the copy shares no Raft log with the surviving cluster, it is unknown how other members' writes relate to the
  // copy, so return only the copy's own record.
  return own.upTo.index === 0 ? [own] : records.filter(({ upTo }) => compareLogEnds(upTo, own.upTo) === 0);
}

/**
 * Returns true if `record` may refer to the data copy at `path`. Only the record of a split brain needs this check,
 * because all clusters that one machine bootstraps with etcd's flags have the same ID but unrelated data. The name of a
 * quarantine directory in aside/ has a timestamp, so the name identifies the copy wherever it is mounted.
 */
export function mayBeOfCopy(
  record: UnmergedWrites,
  { path, revision, lastEntry }: Pick<Position, "lastEntry" | "revision"> & { readonly path: string },
): boolean {
  if (record.cause !== "split") return true;
  if (record.forRoot !== undefined) return path.split("/").includes(record.forRoot.directory.split("/").at(-1)!);
  return revision === record.revision && compareLogEnds(lastEntry, record.lastEntry) === 0;
}

/**
 * Returns the `known` records of unmerged writes, without those of members of cluster `clusterId` that have no writes
 * beyond `revision`. If `peerUrl` is given, removes only that member's record. If `leftAtMs` is given, removes only the
 * record of the split brain that was resolved at that time.
 */
export function withoutMerged(
  known: readonly UnmergedWrites[],
  clusterId: string,
  revision: number,
  peerUrl = "",
  leftAtMs = 0,
): UnmergedWrites[] {
  const isNamed = (each: UnmergedWrites): boolean =>
    each.clusterId === clusterId && ["", each.peerUrl].includes(peerUrl) && [0, each.leftAtMs].includes(leftAtMs);
  return known.filter((each) => !isNamed(each) || each.revision > revision);
}
