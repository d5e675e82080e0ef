/**
 * Tracks unmerged writes: writes that an old cluster acknowledged, and that the new cluster which replaced it lacks.
 *
 * 1. During a network partition, an operator runs `cluster rescue` (recovery from quorum loss) on the minority side.
 *    That creates the new cluster, while the majority continues as the old cluster. Both acknowledge writes.
 * 2. The partition heals. An old member includes its log position in every request from which it could learn that its
 *    cluster was replaced.
 * 3. The member of the new cluster that receives the request records that position before it responds.
 * 4. The response fences the old member. The old cluster's writes then exist only in the old members' data directories.
 * 5. The new cluster reports those writes until an operator has copied them in (merge-plan.ts) or dismissed them.
 */

import type { DismissUnmergedRequest } from "@quorate/api/messages";
import {
  compareLogEnds,
  type LogEnd,
  type RescuePoint,
  type RescueRevisions,
  type UnmergedWrites,
} from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import type { HistoryView } from "../identity/history.ts";
import { authVersionOf, UNUSED_VERSION } from "./auth-differences.ts";
import type { Lineage, LineagePoint, RescuedFork } from "./lineage.ts";

/**
 * The HTTP header in which a member sends its revision and Raft log {@link Position}, as
 * "revision,term,index,appliedIndex,authVersion". An observer that asks about its cluster's predecessor appends "@" and
 * the ID of its own cluster, to which the position belongs.
 */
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
  /**
   * A counter of the changes to users and roles ({@link authVersionOf}). It is needed because such changes create no
   * revision.
   */
  readonly authVersion: number;
}

/**
 * The sender of a request, when that sender belongs to an old cluster which disaster recovery has replaced. IDs are
 * hexadecimal.
 */
export interface OldCaller extends Position {
  readonly clusterId: string;
  /** The sender's member ID; absent if it is unknown. */
  readonly memberId?: string;
  readonly peerUrl: string;
}

/** Whose data a directory has. `nonce` is that of its history, if it records one. */
type CopyIdentity = Pick<CachedMemberList, "clusterId" | "memberId" | "members"> & {
  readonly nonce?: string | undefined;
};

/** The stored facts about the disaster recovery that created this cluster. */
type Rescue = Pick<Lineage, "earlierRescues" | "fork" | "replaces" | "revisions" | "upTo">;

/**
 * Describes the Raft log from which `cluster rescue` (recovery from quorum loss) built a cluster: which cluster the log
 * came from, and where it ended. Members exchange these fields in a Profile (identity/identity-protocol.ts).
 */
type RescuedWal = Pick<Rescue, "replaces" | "upTo"> & { readonly isForked?: true | undefined };

/**
 * The maximum number of records of writes that an old member holds and this cluster lacks. This is far more than a
 * cluster has members.
 */
export const UNMERGED_MAX = 32;

/** Where two clusters diverge that share only revision 1, the empty state in which every cluster starts. */
export const EMPTY_FORK: RescueRevisions = { shared: 1, rescued: 1, first: 2, sharedAuthVersion: UNUSED_VERSION };

export function positionOf({ state, consensus }: Pick<MemberView, "consensus" | "state">): Position {
  const { term, index } = consensus.lastEntry;
  const { revision } = state.store;
  const { appliedIndex } = consensus;
  return { revision, lastEntry: { term, index }, appliedIndex, authVersion: authVersionOf(state.auth) };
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
 * If `cluster rescue` (recovery from quorum loss) built this cluster from an old cluster's data, returns the point at
 * which the two clusters diverged; otherwise undefined. The point applies to all members of the old cluster, but not to
 * members of still older clusters.
 *
 * Also returns undefined if the old cluster had itself been split by --force-new-cluster, because its members then
 * diverged at different points.
 */
export function rescuePointOf(lineage: Rescue | null): RescuePoint | undefined {
  const [point] = rescuePointsOf(lineage);
  return point?.fork === undefined ? point : undefined;
}

/**
 * Returns the fork point of each `cluster rescue` (recovery from quorum loss) that this cluster's data has been through
 * since its last restore from backup, most recent first.
 */
export function rescuePointsOf(lineage: Rescue | null): LineagePoint[] {
  const { replaces: [clusterId] = [], revisions: rescue, upTo, fork, earlierRescues = [] } = lineage ?? {};
  if (clusterId === undefined || rescue === undefined || upTo === undefined) return [];
  return [{ clusterId, upTo, rescue, ...(fork && { fork }) }, ...earlierRescues];
}

/**
 * Returns `known` plus a record of the writes that `caller` holds and this cluster lacks. `caller` is a member of an
 * old cluster that disaster recovery has replaced. Returns `known` itself if the caller has no new writes.
 */
export function withCaller(
  known: readonly UnmergedWrites[],
  lineage: Rescue,
  caller: OldCaller,
): readonly UnmergedWrites[] {
  const found = rescuePointsOf(lineage).find(({ clusterId }) => clusterId === caller.clusterId);
  // Track the caller's writes only if `cluster rescue` (recovery from quorum loss) replaced its cluster. A restore from
  // backup discards later writes intentionally.
  if (found === undefined) return known;
  const { fork, ...point } = found;
  const { shared, rescued, first } = point.rescue;
  assert(shared <= rescued && rescued < first, "a rescue only adds revisions");
  const isOfRescued = fork === undefined || fork.keptIds.includes(caller.memberId ?? "");
  const record = isOfRescued ? writesBeyond(point, caller) : writesBeyondFork(point, fork, caller);
  if (record === null) return known;
  // Both sides of a fork have the old cluster's ID, so only the holder's ID identifies its data directory.
  return withRecord(known, fork && caller.memberId ? { ...record, holderId: caller.memberId } : record);
}

function writesBeyondFork(point: RescuePoint, fork: RescuedFork, caller: OldCaller): UnmergedWrites | null {
  // `fork` describes one use of --force-new-cluster. If that use removed the caller from the cluster, `fork` also tells
  // where the caller's data diverged. Otherwise that point is unknown: the caller either joined one of the two
  // resulting clusters later, or was removed by an earlier use of the flag.
  const isRemoved = fork.removedIds.includes(caller.memberId ?? "");
  const shared = isRemoved ? Math.min(fork.shared, point.rescue.shared) : 0;
  const rescue = { ...point.rescue, shared, sharedAuthVersion: fork.authVersion };
  const record = writesBeyond({ ...point, upTo: isRemoved ? fork.upTo : { term: 0, index: 0 }, rescue }, caller);
  return forced(record, caller);
}

/**
 * Handles a split brain between two clusters that descend from the same cluster, through disaster recovery or
 * --force-new-cluster (identity/history.ts). `own` describes this member's cluster, and `caller` is a member of the
 * other cluster.
 *
 * Returns a record of the writes that `caller` holds and this member's cluster lacks. Returns null if there are no such
 * writes, or they were discarded intentionally.
 */
export function unmergedOfRival(own: HistoryView, { history }: HistoryView, caller: OldCaller): UnmergedWrites | null {
  const { clusterId } = caller;
  if (clusterId !== own.clusterId) return unmergedOfSecondRecovery(caller);
  const { fork, unusedAtRevision: rescued } = own.history ?? {};
  if (fork === undefined || rescued === undefined) return null;
  // True if --force-new-cluster was run separately on two members: one became this cluster, and the other became the
  // caller's cluster. The Raft logs of two such clusters cannot be compared.
  const isSibling = history?.fork !== undefined && history.id !== fork.formerId;
  // `fork` describes only the latest use of --force-new-cluster, so check that it applies to the caller. Suppose that
  // the flag split cluster B off from A, and then this cluster off from B. `fork` then applies to a caller from B, but
  // not to a caller from A.
  const formerId = isSibling ? history.fork.formerId : (history?.id ?? "");
  const isRelated = formerId === fork.formerId || (!isSibling && (formerId === "" || fork.formerId === ""));
  const forkedAt = Math.min(rescued, (isSibling && history.unusedAtRevision) || rescued);
  // Find a revision that this cluster and the caller certainly share: take the revision at which --force-new-cluster
  // split them, and subtract the number of Raft entries that were uncommitted then. That suffices, because an entry
  // creates at most one revision.
  const shared = isRelated ? Math.max(0, forkedAt - fork.uncommittedCount) : 0;
  const rescue = { shared, rescued, first: rescued + 1, sharedAuthVersion: fork.authVersion };
  const upTo = isSibling || !isRelated ? { term: 0, index: 0 } : fork.upTo;
  const record = writesBeyond({ clusterId, upTo, rescue }, caller);
  return forced(record && { ...record, leftAtMs: own.history!.atMs }, caller);
}

function forced(record: UnmergedWrites | null, { memberId }: OldCaller): UnmergedWrites | null {
  return record && { ...record, cause: "force", ...(memberId && { holderId: memberId }) };
}

/** Returns a record of all that `caller` holds, whose cluster has no Raft log in common with this one; null if nothing. */
export function unmergedOfSecondRecovery(caller: OldCaller): UnmergedWrites | null {
  const rescue = { shared: 0, rescued: 0, first: 1, sharedAuthVersion: caller.authVersion };
  const record = writesBeyond({ clusterId: caller.clusterId, upTo: { term: 0, index: 0 }, rescue }, caller);
  return record && { ...record, cause: "secondRecovery" };
}

/** Returns a record of all that `caller` holds, whose cluster began empty with this `nonce`; null if nothing. */
export function unmergedOfSecondBootstrap(caller: OldCaller, nonce: string): UnmergedWrites | null {
  const record = writesBeyond({ clusterId: caller.clusterId, upTo: { term: 0, index: 0 }, rescue: EMPTY_FORK }, caller);
  return record && { ...record, cause: "secondBootstrap", nonce };
}

/**
 * Compares two clusters, `caller` and `own`, that were recovered separately and have now found each other. Returns true
 * if `cluster rescue` (recovery from quorum loss) built `caller` from data that might include acknowledged writes which
 * `own` lacks. That is the case if:
 * - `caller` was built from a later Raft log than `own`; or
 * - the two logs cannot be compared: they come from different clusters, either had been through --force-new-cluster, or
 *   `own` was not built by `cluster rescue`.
 *
 * Assumes that no client has written to `caller` since it was built.
 */
export function hasRescuedMore(caller: RescuedWal, own: RescuedWal): boolean {
  if (caller.upTo === undefined) return false;
  if (caller.isForked || own.isForked) return true;
  if (own.upTo === undefined || caller.replaces[0] !== own.replaces[0]) return true;
  return compareLogEnds(caller.upTo, own.upTo) > 0;
}

/**
 * Identifies the point at which a record's writes diverged. --force-new-cluster keeps the cluster ID, so one machine
 * can be left out of the same cluster twice, with different writes each time.
 */
function forkIdOf({ upTo, rescue, nonce }: UnmergedWrites): string {
  return nonce ?? `${upTo.term}/${upTo.index}/${rescue.first}`;
}

/** True if both records describe one member's writes since one fork, though perhaps not equally many. */
export function isSameBranch(a: UnmergedWrites, b: UnmergedWrites): boolean {
  return (
    a.clusterId === b.clusterId && a.peerUrl === b.peerUrl && a.leftAtMs === b.leftAtMs && forkIdOf(a) === forkIdOf(b)
  );
}

/**
 * Returns the `known` records with `record` added, replacing any earlier record for the same member and fork. Returns
 * `known` itself if `record` has nothing new.
 */
export function withRecord(known: readonly UnmergedWrites[], record: UnmergedWrites): readonly UnmergedWrites[] {
  const earlier = known.find((each) => isSameBranch(each, record));
  // Callers with rejected certificates must not crowd out the others, least of all under cluster IDs of their choice.
  const countMax = record.isUnverified ? UNMERGED_MAX / (record.cause === "secondRecovery" ? 4 : 2) : UNMERGED_MAX;
  if (earlier === undefined) return known.length < countMax ? [...known, record] : known;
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
  // `point.upTo` is the end of the Raft log from which this cluster was recovered. If that log is at least as up to
  // date as the caller's, then by Raft's election rule it has every entry that the caller has committed.
  if (compareLogEnds(lastEntry, point.upTo) <= 0) return null;
  const hasAuthChanges = authVersion > point.rescue.sharedAuthVersion;
  if (revision <= point.rescue.shared && !hasAuthChanges && appliedIndex >= lastEntry.index) return null;
  return { ...point, peerUrl, revision, lastEntry, ...(hasAuthChanges && { hasAuthChanges: true as const }) };
}

/**
 * `record` describes writes that an old member holds and the running cluster lacks. Returns whether a data directory
 * whose WAL ends at `lastEntry` contains none, part or all of those writes. Compares log positions, not revisions,
 * because a partitioned leader's revision may include writes that were never committed.
 */
export function coverageOf(lastEntry: LogEnd, record: UnmergedWrites): "none" | "part" | "all" {
  if (compareLogEnds(lastEntry, record.upTo) <= 0) return "none";
  return compareLogEnds(lastEntry, record.lastEntry) < 0 ? "part" : "all";
}

/**
 * Selects the records that `cluster merge` may close after it has copied the writes of one old data directory into the
 * running cluster. Each record in `known` names an old member that holds writes which the running cluster lacks.
 * Returns, in order, the records whose member has the same Raft history as the merged directory. `currentIds` has the
 * hexadecimal member IDs of the running cluster. `lastEntry` is the end of the directory's Raft log, and `forkedAt` is
 * where --force-new-cluster began its history, if it did.
 *
 * Matching by cluster ID is not enough, because --force-new-cluster keeps that ID. The running cluster, and any other
 * cluster created with that flag, may have the same ID as the merged directory but different writes.
 */
export function recordsOfCopy(
  known: readonly UnmergedWrites[],
  { clusterId, memberId, members, nonce }: CopyIdentity,
  currentIds: readonly string[],
  lastEntry?: LogEnd,
  forkedAt?: LogEnd,
): UnmergedWrites[] {
  const ofSameHistory = known.filter((each) => nonce !== undefined && each.nonce === nonce);
  if (ofSameHistory.length > 0) return ofSameHistory;

  const records = known.filter((each) => each.clusterId === idText(clusterId) && each.nonce === undefined);
  const peerUrls = members.find(({ id }) => id === memberId)?.peerUrls;
  const isAt = (a: LogEnd | undefined, b: LogEnd): boolean => a !== undefined && compareLogEnds(a, b) === 0;
  // A directory that was forced after a rescue left it out has the other old members' writes only up to its fork.
  const mayHold = ({ cause, peerUrl, lastEntry: end }: UnmergedWrites): boolean => {
    if (cause !== undefined || forkedAt === undefined) return true;
    return compareLogEnds(end, forkedAt) <= 0 || (peerUrls?.includes(peerUrl) ?? isAt(lastEntry, end));
  };
  if (records.every(({ cause, holderId }) => cause !== "force" && holderId === undefined))
    return records.filter(mayHold);
  if (currentIds.includes(idText(memberId))) return [];
  // A record without `holderId`, as of 1.0.0, has only a URL. A directory from the forced side of the fork may have
  // that URL too, if its machine rejoined. No member list has an observer's URL, so the end of its Raft log must match.
  const mayBeOwn = ({ holderId, peerUrl, upTo, lastEntry: end }: UnmergedWrites): boolean =>
    peerUrls ? holderId === undefined && peerUrls.includes(peerUrl) && !isAt(forkedAt, upTo) : isAt(lastEntry, end);
  const named = records.filter(({ holderId }) => holderId === idText(memberId));
  const own = named.length > 0 ? named : records.filter(mayBeOwn).slice(0, 1);
  // Index 0 means that this directory has no Raft log in common with the running cluster. It is then unknown whether
  // the directory also contains the other old members' writes.
  if (own.some(({ upTo }) => upTo.index === 0)) return own;
  // A directory that has had a forced start shares its history only with the members that it still lists.
  const isPeer = (each: UnmergedWrites): boolean => {
    if (forkedAt === undefined || own.includes(each)) return true;
    if (each.holderId === undefined)
      return compareLogEnds(forkedAt, each.upTo) < 0 && members.some(({ peerUrls }) => peerUrls.includes(each.peerUrl));
    return members.some(({ id }) => idText(id) === each.holderId);
  };
  return records.filter((each) => isPeer(each) && own.some(({ upTo }) => isAt(upTo, each.upTo)));
}

/**
 * `record` describes writes that the running cluster lacks. Returns true if the old data directory at `path` might be
 * the directory that holds those writes.
 *
 * Only a record from a split brain (cause "split") needs this check. Its cluster ID cannot identify the directory,
 * because all clusters that one machine bootstraps with etcd's flags have the same ID but unrelated data. So:
 * - if the record names a directory, `path` must contain that name. The name includes a timestamp, so it identifies the
 *   directory wherever it is mounted;
 * - otherwise the revision and the last Raft entry must match.
 */
export function mayBeOfCopy(
  record: UnmergedWrites,
  { path, revision, lastEntry }: Pick<Position, "lastEntry" | "revision"> & { readonly path: string },
): boolean {
  if (record.cause !== "split") return true;
  if (record.forRoot !== undefined) return path.split("/").includes(record.forRoot.directory.split("/").at(-1)!);
  return revision === record.revision && compareLogEnds(lastEntry, record.lastEntry) === 0;
}

/** Returns the request that dismisses only `record`, provided that its member has no writes beyond `revision`. */
export function dismissalOf(record: UnmergedWrites, revision: number): DismissUnmergedRequest {
  const { clusterId, peerUrl, leftAtMs = 0 } = record;
  return { clusterId, revision, peerUrl, leftAtMs, forkId: forkIdOf(record) };
}

/** Returns `known` without the records that an operator's request selects. */
export function withoutMerged(
  known: readonly UnmergedWrites[],
  { clusterId, revision, peerUrl, leftAtMs, forkId }: DismissUnmergedRequest,
): UnmergedWrites[] {
  const isNamed = (each: UnmergedWrites): boolean =>
    each.clusterId === clusterId &&
    ["", each.peerUrl].includes(peerUrl) &&
    [0, each.leftAtMs].includes(leftAtMs) &&
    ["", forkIdOf(each)].includes(forkId);
  return known.filter((each) => !isNamed(each) || each.revision > revision);
}
