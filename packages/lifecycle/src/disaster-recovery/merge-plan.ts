/**
 * Decides what `quorate cluster merge` does with a copy of a cluster's data that holds writes which the running cluster
 * lacks. The copy is the data directory of a diverged or superseded member. The plan is a three-way merge of the latest
 * states, key by key.
 *
 *              shared      rescued
 *   ─────────────┼───────────┤        first ├────────────▶ the cluster
 *                └───────────────────────────────────────▶ the copy
 *
 * The three revisions differ only after a rescue. The revisions between `shared` and `rescued` come from entries that
 * the rescued member did not know to be committed. The copy has the same entries in that range, or different entries if
 * the rescued member was a partitioned leader.
 *
 * Invariants:
 * - a change is applied without the operator's choice only if the cluster is known not to have modified the key since
 *   the fork. So if the fork is unknown, every change needs the operator's choice;
 * - each change in the copy is applied or reported, unless the cluster already has its result;
 * - no flag deletes a key that the copy is not known to have deleted, or that is attached to a lease in the cluster.
 */
import type { RescueRevisions } from "@quorate/health";
import { assert } from "@quorate/platform";

/**
 * The revisions at which the history of the data being merged (the copy) diverged from the running cluster's history.
 */
export interface Fork extends Pick<RescueRevisions, "shared" | "rescued" | "first"> {
  /** True if the operator has specified the fork revision, which may therefore be wrong. Default: false. */
  readonly isAssumed?: boolean;
}

/** Returns the fork point of two histories that are identical up to `revision`. */
export function forkAt(revision: number): Fork {
  return { shared: revision, rescued: revision, first: revision };
}

/** A digest of the changes of each revision. */
export type RevisionDigests = ReadonlyMap<number, number>;

export interface ComparedRevisions {
  /**
   * Neither the copy nor the cluster has compacted any revision after this revision. At least 1, the revision of an
   * empty store.
   */
  readonly compactRevision: number;
  /** The last revision that both the cluster and the data being merged have reached. */
  readonly lastRevision: number;
}

/**
 * Returns the last revision up to which the cluster and the data being merged have identical histories; null if that
 * revision was compacted.
 */
export function commonRevision(
  copy: RevisionDigests,
  cluster: RevisionDigests,
  { compactRevision, lastRevision }: ComparedRevisions,
): number | null {
  assert(compactRevision >= 1, "a history begins at revision 1");
  let common = compactRevision;
  while (common < lastRevision && copy.get(common + 1) === cluster.get(common + 1)) common++;
  return common > compactRevision || compactRevision === 1 ? common : null;
}

/** A record in the history of a key. */
export interface KeyVersion {
  /** The key's create revision; 0 for a tombstone. */
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** The value, or a digest of it. */
  readonly value: Uint8Array;
}

/** What remains of one key's history after compaction, in either the running cluster or the data being merged. */
export interface KeyHistory {
  /** The key's latest record; undefined if there is no record of the key. */
  readonly last: KeyVersion | undefined;
  /** The key's last record at or before the fork revision (`shared`): the base of the three-way merge. */
  readonly base: KeyVersion | undefined;
  /** The revision of the last deletion; 0 if there is no record of one. */
  readonly deletedRevision: number;
  /**
   * The store's compacted revision. The key's records up to this revision may be gone, except a record that was still
   * current at this revision.
   */
  readonly compactRevision: number;
}

/** The history of a key without records. */
export function emptyHistory(compactRevision: number): KeyHistory {
  return { last: undefined, base: undefined, deletedRevision: 0, compactRevision };
}

/** Returns `history` with `version` appended. */
export function withVersion(history: KeyHistory, version: KeyVersion, fork: Fork | null): KeyHistory {
  assert(version.modRevision >= (history.last?.modRevision ?? 0), "records come in the order of their revisions");
  return {
    last: version,
    base: fork !== null && version.modRevision <= fork.shared ? version : history.base,
    deletedRevision: version.createRevision === 0 ? version.modRevision : history.deletedRevision,
    compactRevision: history.compactRevision,
  };
}

/**
 * Why a change from the copy (the data being merged) is not applied unless the operator chooses to.
 * - "conflict": the cluster has changed the key too, or may have.
 * - "missing": the cluster lacks the key, and it is unknown whether the cluster has deleted it.
 * - "extra": only the cluster has the key, and it is unknown whether the copy has deleted it.
 * - "lease": the change attaches the key to a lease, or deletes a key that has a lease. The lease's holder decides
 *   whether such a key exists.
 */
export type Obstacle = "conflict" | "missing" | "extra" | "lease";

export interface MergeStep {
  /** The operation that makes the key in the running cluster match the key in the data being merged. */
  readonly change: "put" | "delete";
  readonly obstacle: Obstacle | null;
}

/**
 * Returns how to merge one key from `copy` into `cluster`. Returns null if the copy has not changed the key, or the
 * cluster already has the same result. `fork` is null if the fork point is unknown.
 */
export function mergeStepOf(copy: KeyHistory, cluster: KeyHistory, fork: Fork | null): MergeStep | null {
  assert(fork === null || (fork.shared <= fork.rescued && fork.rescued <= fork.first), "a rescue only adds revisions");
  const [wanted, current] = [existing(copy.last), existing(cluster.last)];
  if (hasSameContents(wanted, current)) return null;
  const found = fork === null ? withoutFork(copy, cluster) : afterFork(copy, cluster, fork);
  if (found === "unchanged") return null;
  const change = wanted === undefined ? "delete" : "put";
  const lease = (wanted ?? current)!.lease;
  if (lease !== 0n && (change === "delete" || lease !== current?.lease)) return { change, obstacle: "lease" };
  const isLeftAlone = fork !== null && (cluster.last?.modRevision ?? 0) <= fork.first;
  assert(found !== null || isLeftAlone, "a write of the cluster is replaced only as a conflict");
  return { change, obstacle: found };
}

/**
 * The outcome of comparing one key in the cluster and in the data being merged. "unchanged" means that only the cluster
 * has changed the key.
 */
type Verdict = Exclude<Obstacle, "lease"> | "unchanged" | null;

function withoutFork(copy: KeyHistory, cluster: KeyHistory): Verdict {
  if (copy.last === undefined) return copy.compactRevision > 1 ? "extra" : "unchanged";
  return cluster.last === undefined ? "missing" : "conflict";
}

function afterFork(copy: KeyHistory, cluster: KeyHistory, fork: Fork): Verdict {
  const { shared, rescued, first, isAssumed = false } = fork;
  const [wanted, current, base] = [existing(copy.last), existing(cluster.last), existing(copy.base)];
  const isBaseKnown = copy.base !== undefined || copy.compactRevision <= shared;
  const isCopyChanged = copy.last === undefined ? !isBaseKnown : copy.last.modRevision > shared;
  if (current === undefined) {
    const isDeleted = cluster.deletedRevision > first;
    const isHidden = cluster.compactRevision > first;
    const wasShared = base !== undefined || wanted!.createRevision <= shared;
    // If the key supposedly existed before the fork, but the cluster lacks it and never deleted it, then the real fork
    // is earlier than the given fork revision. Report that as a conflict.
    if (!isDeleted && !isHidden)
      return wasShared && shared === rescued ? "conflict" : isCopyChanged ? null : "unchanged";
    if (!isCopyChanged) return "unchanged";
    return isDeleted || wasShared ? "conflict" : "missing";
  }
  if (current.modRevision <= shared) {
    // After the fork, the same revision number may stand for different writes in the copy and in the cluster. So
    // compare the contents as well as the revisions.
    const isBase = base?.modRevision === current.modRevision && hasSameContents(base, current);
    if (isBaseKnown ? isBase : !isAssumed) return null;
    return copy.last === undefined ? "extra" : "conflict";
  }
  if (!isCopyChanged) return "unchanged";
  if (wanted !== undefined) return current.modRevision > rescued ? "conflict" : null;
  // The cluster created this key after the fork, so the copy cannot have deleted it. But the copy may have deleted an
  // earlier key of the same name, which is a conflict.
  if (current.createRevision > rescued) return base === undefined ? "unchanged" : "conflict";
  // This key was created after the last shared revision, so the copy may never have had it. Clients of the cluster have
  // seen the key, so it is not deleted without the operator's choice.
  if (current.createRevision > shared) return copy.last === undefined ? "extra" : "conflict";
  if (isAssumed && copy.last === undefined) return "extra";
  return current.modRevision > rescued ? "conflict" : null;
}

/** The merge overrides that the operator has enabled. */
export interface Choices {
  /**
   * True to resolve conflicts in favor of the data being merged, wherever that data is known to have a value or a
   * deletion for the key.
   */
  readonly overwrites: boolean;
  /** True to create keys that the cluster lacks, even if it is unknown whether the cluster has deleted them. */
  readonly createsMissing: boolean;
}

export function isChosen({ change, obstacle }: MergeStep, { overwrites, createsMissing }: Choices): boolean {
  switch (obstacle) {
    case null:
      return true;
    case "conflict":
      return overwrites;
    case "missing":
      return overwrites || createsMissing;
    case "lease":
      return overwrites && change === "put";
    case "extra":
      return false;
  }
}

function existing(version: KeyVersion | undefined): KeyVersion | undefined {
  return version?.createRevision === 0 ? undefined : version;
}

function hasSameContents(a: KeyVersion | undefined, b: KeyVersion | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.lease === b.lease && Buffer.compare(a.value, b.value) === 0;
}
