/**
 * A rescue on the small side of a network partition leaves two clusters that both acknowledge writes until they meet. Then the old
 * members are fenced, and their writes are in their data directories only. The new cluster must not forget that.
 *
 * So each request by which a member can learn that it is superseded says how far that member has come. The member of the new cluster
 * records it before it answers, and reports it until an operator has merged the writes (merge-plan.ts) or dismissed them.
 */
import { compareEnds, type LogEnd, type RescuePoint, type RescueRevisions, type UnmergedWrites } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { assert } from "@quorate/world";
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
  readonly peerUrl: string;
}

/** These fields of the new cluster's Lineage (lineage.ts). */
interface Rescue {
  readonly replaces: readonly string[];
  readonly upTo?: LogEnd | undefined;
  readonly revisions?: RescueRevisions | undefined;
}

/** Far more than the members of one cluster. */
export const UNMERGED_MAX = 32;

export function positionText({ state, consensus }: Pick<MemberView, "consensus" | "state">): string {
  const { term, index } = consensus.lastEntry;
  return `${state.store.revision},${term},${index},${consensus.appliedIndex},${authVersionOf(state.auth)}`;
}

/** Null unless `text` is what {@link positionText} returns. */
export function positionIn(text: string): Position | null {
  const numbers = /^\d{1,16}(,\d{1,16}){4}$/.exec(text)?.[0].split(",").map(Number);
  if (numbers === undefined || !numbers.every(Number.isSafeInteger)) return null;
  const [revision, term, index, appliedIndex, authVersion] = numbers as [number, number, number, number, number];
  return { revision, lastEntry: { term, index }, appliedIndex, authVersion };
}

/** Undefined unless a rescue has made the cluster. The revisions say nothing of an earlier cluster than the rescued one. */
export function rescuePointOf(lineage: Rescue | null): RescuePoint | undefined {
  const { replaces: [clusterId] = [], revisions: rescue, upTo } = lineage ?? {};
  return clusterId === undefined || rescue === undefined || upTo === undefined
    ? undefined
    : { clusterId, upTo, rescue };
}

/** `known` with what the caller holds beyond the rescued data. Returns `known` itself if there is nothing new. */
export function withCaller(
  known: readonly UnmergedWrites[],
  lineage: Rescue,
  { clusterId, peerUrl, revision, lastEntry, appliedIndex, authVersion }: OldCaller,
): readonly UnmergedWrites[] {
  const point = rescuePointOf(lineage);
  // A restore gives later writes up on purpose.
  if (point?.clusterId !== clusterId) return known;
  const { rescue: revisions, upTo } = point;
  assert(revisions.shared <= revisions.rescued && revisions.rescued < revisions.first, "a rescue only adds revisions");
  // By Raft's election rule, a WAL that is at least as up to date as the caller's has all that the caller has committed.
  if (compareEnds(lastEntry, upTo) <= 0) return known;
  const hasAuthChanges = authVersion > revisions.sharedAuthVersion;
  if (revision <= revisions.shared && !hasAuthChanges && appliedIndex >= lastEntry.index) return known;
  const earlier = known.find((each) => each.clusterId === clusterId && each.peerUrl === peerUrl);
  if (earlier === undefined && known.length >= UNMERGED_MAX) return known;
  const isLonger = earlier === undefined || compareEnds(lastEntry, earlier.lastEntry) > 0;
  if (!isLonger && earlier.revision >= revision) return known;
  const furthest = {
    revision: Math.max(revision, earlier?.revision ?? 0),
    lastEntry: isLonger ? lastEntry : earlier.lastEntry,
    ...((hasAuthChanges || earlier?.hasAuthChanges) && { hasAuthChanges: true as const }),
  };
  return [...known.filter((each) => each !== earlier), { ...point, peerUrl, ...furthest }];
}

/**
 * How much of a holder's writes a copy of the old cluster has whose WAL ends at `lastEntry`. Revisions cannot tell: a partitioned leader
 * has counted writes that were never committed.
 */
export function coverageOf(lastEntry: LogEnd, record: UnmergedWrites): "none" | "part" | "all" {
  if (compareEnds(lastEntry, record.upTo) <= 0) return "none";
  return compareEnds(lastEntry, record.lastEntry) < 0 ? "part" : "all";
}

/** `known` without the holders that have nothing beyond `revision` of the cluster `clusterId`. */
export function withoutMerged(known: readonly UnmergedWrites[], clusterId: string, revision: number): UnmergedWrites[] {
  return known.filter((each) => each.clusterId !== clusterId || each.revision > revision);
}
