/**
 * Plans `quorate cluster merge`, which copies into the running cluster the writes that only an old member's data
 * directory holds. The old member has diverged from the cluster, or belongs to a cluster that disaster recovery has
 * replaced. The plan is a three-way merge of the latest states, key by key.
 *
 * Terms:
 * - the copy: the old member's data directory;
 * - the fork: the point at which the copy and the cluster diverged, given as the revisions `shared`, `rescued` and
 *   `first`.
 *
 * The three revisions differ only after `cluster rescue`, which rebuilds a cluster from the data of one member, A,
 * after quorum loss:
 * - `shared` is the last revision that A knew to be committed;
 * - `rescued` is the revision after all of A's Raft entries were applied. Between `shared` and `rescued`, the copy has
 *   the same entries as A, or different entries if A was a partitioned leader;
 * - `first` is the revision at which the rebuilt cluster began.
 *
 *                shared      rescued
 *     ─────────────┼───────────┤        first ├────────────▶ the cluster
 *                  └───────────────────────────────────────▶ the copy
 *
 * Invariants:
 * - a change is applied without the operator's choice only if the cluster is known not to have modified the key since
 *   the fork. So if the fork is unknown, every change needs the operator's choice;
 * - each change in the copy is applied or reported, unless the cluster already has its result;
 * - no flag deletes a key that the copy is not known to have deleted, or that is attached to a lease in the cluster.
 */
import { actionOf, hasSameContents } from "@quorate/changes";
import type { RescueRevisions } from "@quorate/health";
import { assert } from "@quorate/platform";

/**
 * The revisions at which an old member's data diverged from the running cluster. `cluster merge` copies the later
 * writes from that data into the cluster.
 */
export interface Fork extends Pick<RescueRevisions, "shared" | "rescued" | "first"> {
  /**
   * True if the operator supplied the revision at which the old member's data and the cluster diverged. Such a revision
   * might be wrong. Default: false.
   */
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
   * The revision after which both stores (the running cluster and the old member's data) still have their uncompacted
   * history. At least 1, the revision of an empty store.
   */
  readonly compactRevision: number;
  /** The last revision that both the running cluster and the old member's data have reached. */
  readonly lastRevision: number;
}

/**
 * Returns the last revision up to which the running cluster and an old member's data have identical histories; null if
 * that revision was compacted.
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

/**
 * What remains of one key's history after compaction, in one of the two stores that are compared: the running cluster
 * or an old member's data.
 */
export interface KeyHistory {
  /** The key's latest record; undefined if there is no record of the key. */
  readonly last: KeyVersion | undefined;
  /**
   * The key's last record from before the running cluster and the old member's data diverged (at or before revision
   * `shared`). It is the base of the three-way merge.
   */
  readonly base: KeyVersion | undefined;
  /** The revision at which the key was last deleted; 0 if no deletion is on record. */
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
 * Why `cluster merge` needs the operator's choice before it applies a change from an old member's data (the copy) to
 * the running cluster.
 * - "conflict": the cluster has changed the key too, or may have.
 * - "missing": the cluster lacks the key, and it is unknown whether the cluster has deleted it.
 * - "extra": only the cluster has the key, and it is unknown whether the copy has deleted it.
 * - "lease": the change attaches the key to a lease, or deletes a key that has a lease. The lease's holder decides
 *   whether such a key exists.
 */
export type Obstacle = "conflict" | "missing" | "extra" | "lease";

export interface MergeStep {
  /** The operation that makes the key in the running cluster match the key in the old member's data. */
  readonly change: "put" | "delete";
  readonly obstacle: Obstacle | null;
}

/**
 * Returns how to bring one key's change from an old member's data (`copy`) into the running cluster. Returns null if
 * the copy has not changed the key, or the cluster already has the same result. `fork` is the point at which the two
 * diverged, or null if that is unknown.
 */
export function mergeStepOf(copy: KeyHistory, cluster: KeyHistory, fork: Fork | null): MergeStep | null {
  assert(fork === null || (fork.shared <= fork.rescued && fork.rescued <= fork.first), "a rescue only adds revisions");
  const [wanted, current] = [existing(copy.last), existing(cluster.last)];

  // A put of the copy may keep the key's lease or remove it, but not attach another.
  const allowsLease = wanted !== undefined && (wanted.lease === 0n || wanted.lease === current?.lease);
  const action = actionOf(wanted, current, { allowsLease });
  if (action === "same") return null;

  const found = fork === null ? withoutFork(copy, cluster) : afterFork(copy, cluster, fork);
  if (found === "unchanged") return null;

  const change = wanted === undefined ? "delete" : "put";
  if (action === "leased") return { change, obstacle: "lease" };

  const isLeftAlone = fork !== null && (cluster.last?.modRevision ?? 0) <= fork.first;
  assert(found !== null || isLeftAlone, "a write of the cluster is replaced only as a conflict");
  return { change, obstacle: found };
}

/**
 * The outcome of comparing one key in the running cluster and in an old member's data. "unchanged" means that the old
 * member has not changed the key, and only the cluster has.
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
    // The running cluster lacks this key and has not deleted it. If the key is older than the revision at which the old
    // member's data supposedly diverged from the cluster, the cluster should have it. The two must then have diverged
    // earlier, so report a conflict.
    if (!isDeleted && !isHidden)
      return wasShared && shared === rescued ? "conflict" : isCopyChanged ? null : "unchanged";
    if (!isCopyChanged) return "unchanged";
    return isDeleted || wasShared ? "conflict" : "missing";
  }
  if (current.modRevision <= shared) {
    // Once the old member's data and the cluster have diverged, they may use the same revision number for different
    // writes. So compare the contents as well as the revisions.
    const isBase = base?.modRevision === current.modRevision && hasSameContents(base, current);
    if (isBaseKnown ? isBase : !isAssumed) return null;
    return copy.last === undefined ? "extra" : "conflict";
  }
  if (!isCopyChanged) return "unchanged";
  if (wanted !== undefined) return current.modRevision > rescued ? "conflict" : null;
  // The old member's data lacks this key, and the running cluster created it after the two diverged, so there is
  // nothing to delete. But if a key of the same name existed before they diverged, the old member has deleted that
  // earlier key, which is a conflict.
  if (current.createRevision > rescued) return base === undefined ? "unchanged" : "conflict";
  // The old member's data lacks this key, but may never have had it: the key was created after `shared`, the last
  // revision that this data certainly has in common with the running cluster. Clients of the cluster have seen the key,
  // so do not delete it automatically.
  if (current.createRevision > shared) return copy.last === undefined ? "extra" : "conflict";
  if (isAssumed && copy.last === undefined) return "extra";
  return current.modRevision > rescued ? "conflict" : null;
}

/**
 * The operator's choices for the doubtful cases of `cluster merge`, which copies an old member's writes into the
 * running cluster.
 */
export interface Choices {
  /**
   * Decides what happens to a key that both the old member and the running cluster have changed. If true, the old
   * member's change overwrites the cluster's, provided that the old member is known to have written or deleted the key.
   */
  readonly overwrites: boolean;
  /** True to create keys that the cluster lacks, even if it is unknown whether the cluster has deleted them. */
  readonly createsMissing: boolean;
}

export function isChosen({ change, obstacle }: MergeStep, { overwrites, createsMissing }: Choices): boolean {
  const lease = overwrites && change === "put";
  const chosen = { conflict: overwrites, missing: overwrites || createsMissing, lease, extra: false };
  return obstacle === null || chosen[obstacle];
}

function existing(version: KeyVersion | undefined): KeyVersion | undefined {
  return version?.createRevision === 0 ? undefined : version;
}
