/**
 * A rescue on the small side of a network partition leaves two clusters that both acknowledge writes until they meet. Then the old
 * members are fenced, and their writes are in their data directories only. The new cluster must not forget that.
 *
 * So each request by which a member can learn that it is superseded says how far that member has come. The member of the new cluster
 * records it before it answers, and reports it until an operator has merged the writes (merge-plan.ts) or dismissed them.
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

/** How far a member has come. */
export interface Position {
  readonly revision: number;
  readonly lastEntry: LogEnd;
  /** `revision` counts the entries up to this one. After a crash, acknowledged writes are among the later ones. */
  readonly appliedIndex: number;
  /** Its {@link authVersionOf}. Changes of users and roles make no revision. */
  readonly authVersion: number;
}

/** A member of a replaced cluster that has called. Ids are hexadecimal. */
export interface OldCaller extends Position {
  readonly clusterId: string;
  /** Default: unknown. */
  readonly memberId?: string;
  readonly peerUrl: string;
}

/** The rescued copy had been through a forced start. So the old cluster's ID is also that of members whose WALs have no order with it. */
export interface RescuedFork extends Pick<Fork, "authVersion" | "removedIds" | "upTo"> {
  /** The members of the forced history. */
  readonly keptIds: readonly string[];
  /** The last revision that is known to be common to both histories. */
  readonly shared: number;
}

export interface LineagePoint extends RescuePoint {
  readonly fork?: RescuedFork | undefined;
}

/** These fields of the new cluster's Lineage (lineage.ts). */
interface Rescue {
  readonly replaces: readonly string[];
  readonly upTo?: LogEnd | undefined;
  readonly revisions?: RescueRevisions | undefined;
  readonly fork?: RescuedFork | undefined;
  readonly earlierRescues?: readonly LineagePoint[] | undefined;
}

/** These fields of a Profile (identity/identity-protocol.ts). */
type RescuedWal = Pick<Rescue, "replaces" | "upTo"> & { readonly isForked?: true | undefined };

/** These fields of a copy's Roster (directory/member-list-cache.ts). */
interface CopyMemberList {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly members: readonly Member[];
}

/** Far more than the members of one cluster. */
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

/** Null unless `text` is what {@link positionText} returns. */
export function positionIn(text: string): Position | null {
  const numbers = /^\d{1,16}(,\d{1,16}){4}$/.exec(text)?.[0].split(",").map(Number);
  if (numbers === undefined || !numbers.every(Number.isSafeInteger)) return null;
  const [revision, term, index, appliedIndex, authVersion] = numbers as [number, number, number, number, number];
  return { revision, lastEntry: { term, index }, appliedIndex, authVersion };
}

/**
 * Where every copy of the rescued cluster has left this one. Undefined unless a rescue has made the cluster, and after a fork. The revisions
 * say nothing of an earlier cluster than the rescued one.
 */
export function rescuePointOf(lineage: Rescue | null): RescuePoint | undefined {
  const [point] = rescuePointsOf(lineage);
  return point?.fork === undefined ? point : undefined;
}

/** The rescue that has made the cluster, and those before it since the last restore, the latest first. */
export function rescuePointsOf(lineage: Rescue | null): LineagePoint[] {
  const { replaces: [clusterId] = [], revisions: rescue, upTo, fork, earlierRescues = [] } = lineage ?? {};
  if (clusterId === undefined || rescue === undefined || upTo === undefined) return [];
  return [{ clusterId, upTo, rescue, ...(fork && { fork }) }, ...earlierRescues];
}

/** `known` with what the caller holds beyond the rescued data. Returns `known` itself if there is nothing new. */
export function withCaller(
  known: readonly UnmergedWrites[],
  lineage: Rescue,
  caller: OldCaller,
): readonly UnmergedWrites[] {
  const found = rescuePointsOf(lineage).find(({ clusterId }) => clusterId === caller.clusterId);
  // A restore gives later writes up on purpose.
  if (found === undefined) return known;
  const { fork, ...point } = found;
  const { shared, rescued, first } = point.rescue;
  assert(shared <= rescued && rescued < first, "a rescue only adds revisions");
  const isOfRescued = fork === undefined || fork.keptIds.includes(caller.memberId ?? "");
  const record = isOfRescued ? writesBeyond(point, caller) : writesBeyondFork(point, fork, caller);
  return record === null ? known : withRecord(known, record);
}

function writesBeyondFork(point: RescuePoint, fork: RescuedFork, caller: OldCaller): UnmergedWrites | null {
  // Any other member has joined one of the two sides later, or was left out by an earlier forced start.
  const isRemoved = fork.removedIds.includes(caller.memberId ?? "");
  const shared = isRemoved ? Math.min(fork.shared, point.rescue.shared) : 0;
  const rescue = { ...point.rescue, shared, sharedAuthVersion: fork.authVersion };
  const record = writesBeyond({ ...point, upTo: isRemoved ? fork.upTo : { term: 0, index: 0 }, rescue }, caller);
  return record && { ...record, cause: "force" };
}

/** What the member of a rival history holds that `own` lacks (identity/history.ts); null if it is nothing, or was given up on purpose. */
export function unmergedOfRival(own: HistoryView, { history }: HistoryView, caller: OldCaller): UnmergedWrites | null {
  const { clusterId } = caller;
  if (clusterId !== own.clusterId) {
    const rescue = { shared: 0, rescued: 0, first: 1, sharedAuthVersion: caller.authVersion };
    const record = writesBeyond({ clusterId, upTo: { term: 0, index: 0 }, rescue }, caller);
    return record && { ...record, cause: "secondRecovery" };
  }
  const { fork, unusedAtRevision: rescued } = own.history ?? {};
  if (fork === undefined || rescued === undefined) return null;
  // Another member of the same history was forced, too. The two logs have no order.
  const isSibling = history?.fork !== undefined && history.id !== fork.formerId;
  // After a second forced start, the fork says nothing of the members that the first has left behind.
  const formerId = isSibling ? history.fork.formerId : (history?.id ?? "");
  const isRelated = formerId === fork.formerId || (!isSibling && (formerId === "" || fork.formerId === ""));
  const forkedAt = Math.min(rescued, (isSibling && history.unusedAtRevision) || rescued);
  // An entry makes one revision at most.
  const shared = isRelated ? Math.max(0, forkedAt - fork.uncommittedCount) : 0;
  const rescue = { shared, rescued, first: rescued + 1, sharedAuthVersion: fork.authVersion };
  const upTo = isSibling || !isRelated ? { term: 0, index: 0 } : fork.upTo;
  const record = writesBeyond({ clusterId, upTo, rescue }, caller);
  return record && { ...record, cause: "force" };
}

/**
 * Whether a rescue that nobody has written to may hold acknowledged writes that its rival `own` lacks: it was made from a later WAL, or
 * from another cluster, or from the other side of a fork.
 */
export function hasRescuedMore(caller: RescuedWal, own: RescuedWal): boolean {
  if (caller.upTo === undefined) return false;
  if (caller.isForked || own.isForked) return true;
  if (own.upTo === undefined || caller.replaces[0] !== own.replaces[0]) return true;
  return compareLogEnds(caller.upTo, own.upTo) > 0;
}

/** `known` with `record`, which replaces an earlier one of its member. Returns `known` itself if there is nothing new. */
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
  // By Raft's election rule, a WAL that is at least as up to date as the caller's has all that the caller has committed.
  if (compareLogEnds(lastEntry, point.upTo) <= 0) return null;
  const hasAuthChanges = authVersion > point.rescue.sharedAuthVersion;
  if (revision <= point.rescue.shared && !hasAuthChanges && appliedIndex >= lastEntry.index) return null;
  return { ...point, peerUrl, revision, lastEntry, ...(hasAuthChanges && { hasAuthChanges: true as const }) };
}

/**
 * How much of a holder's writes a copy of the old cluster has whose WAL ends at `lastEntry`. Revisions cannot tell: a partitioned leader
 * has counted writes that were never committed.
 */
export function coverageOf(lastEntry: LogEnd, record: UnmergedWrites): "none" | "part" | "all" {
  if (compareLogEnds(lastEntry, record.upTo) <= 0) return "none";
  return compareLogEnds(lastEntry, record.lastEntry) < 0 ? "part" : "all";
}

/**
 * The records whose holders have the history of the copy with this roster, in the order of `known`. Only those may end by a merge of the
 * copy. `currentIds`: the members of the cluster that goes on, hexadecimal.
 *
 * A forced start keeps the cluster ID. So the ID is also that of the cluster that goes on, and of each other member that was forced.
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
  // Without a common log, nothing is known about how two holders relate.
  return own.upTo.index === 0 ? [own] : records.filter(({ upTo }) => compareLogEnds(upTo, own.upTo) === 0);
}

/**
 * Whether `record` is about the copy at `path`. Only a record of a split can tell: the clusters that one machine starts with etcd's flags
 * share their ID and nothing else. The name of a directory in aside/ has the time, so it identifies the copy wherever that is mounted.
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
 * `known` without the holders that have nothing beyond `revision` of the cluster `clusterId`. `peerUrl`: only that one; default: all.
 * `leftAtMs`: only the record of that split; default: all.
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
