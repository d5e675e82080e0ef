/**
 * Decides what `quorate cluster merge` does with a copy of a cluster's data that holds writes which the running cluster lacks. The copy
 * is the data directory of a diverged or a superseded member. The plan is a three-way merge of the last states, key by key.
 *
 *              shared      rescued
 *   ─────────────┼───────────┤        first ├────────────▶ the cluster
 *                └───────────────────────────────────────▶ the copy
 *
 * Only a rescue sets the three revisions apart. Between `shared` and `rescued` lie the entries that the rescued member did not know to be
 * committed. The copy has either the same ones there or, if the rescued member was its partitioned leader, others.
 *
 * Invariants:
 *  - a change is free of obstacles only if the cluster is known to have left the key alone since the fork. So without a known fork, no
 *    change is;
 *  - a change of the copy is applied or listed, unless the cluster has its result already;
 *  - no flag deletes a key that the copy is not known to have deleted, or that a lease keeps alive in the cluster.
 */
import type { RescueRevisions } from "@quorate/health";
import { assert } from "@quorate/platform";

/** Where the histories of the copy and the cluster have diverged. */
export interface Fork extends Pick<RescueRevisions, "shared" | "rescued" | "first"> {
  /** True if the operator has specified the fork revision, which may therefore be wrong. Default: false. */
  readonly isAssumed?: boolean;
}

/** The fork of two histories that are the same up to `revision`. */
export function forkAt(revision: number): Fork {
  return { shared: revision, rescued: revision, first: revision };
}

/** A digest of the changes of each revision. */
export type RevisionDigests = ReadonlyMap<number, number>;

export interface ComparedRevisions {
  /** Both histories are complete after this revision. At least 1, the revision of an empty store. */
  readonly compactRevision: number;
  /** The last revision that both histories have reached. */
  readonly lastRevision: number;
}

/** The last revision up to which both histories are the same; null if a compaction hides it. */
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

/** The part of one key's history that the copy or the cluster still has after compaction. */
export interface KeyHistory {
  /** Undefined if there is no record of the key. */
  readonly last: KeyVersion | undefined;
  /** The last record up to the revision `shared`. */
  readonly base: KeyVersion | undefined;
  /** The revision of the last deletion; 0 if there is no record of one. */
  readonly deletedRevision: number;
  /** Records up to this revision may have been compacted, except those that were still current at this revision. */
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
 * Why a change is not applied without the operator's choice.
 *  - "conflict": the cluster has changed the key too, or may have.
 *  - "missing": the cluster lacks the key, and it is unknown whether the cluster has deleted it.
 *  - "extra": only the cluster has the key, and it is unknown whether the copy has deleted it.
 *  - "lease": the change gives the key a lease, or deletes a key that has one. The lease's holder decides whether such a key exists.
 */
export type Obstacle = "conflict" | "missing" | "extra" | "lease";

export interface MergeStep {
  /** The operation that makes the cluster's key equal to the copy's. */
  readonly change: "put" | "delete";
  readonly obstacle: Obstacle | null;
}

/** Null if the copy has not changed the key, or the cluster has the result already. `fork` is null if it is unknown. */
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

/** The outcome of comparing one key. "unchanged" means that the copy did not cause the difference. */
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
    // If the cluster lacks a supposedly shared key that it never deleted, the real fork is earlier than the given one.
    if (!isDeleted && !isHidden)
      return wasShared && shared === rescued ? "conflict" : isCopyChanged ? null : "unchanged";
    if (!isCopyChanged) return "unchanged";
    return isDeleted || wasShared ? "conflict" : "missing";
  }
  if (current.modRevision <= shared) {
    // After the fork, one revision may name different writes. So equal revisions count only with equal contents.
    const isBase = base?.modRevision === current.modRevision && hasSameContents(base, current);
    if (isBaseKnown ? isBase : !isAssumed) return null;
    return copy.last === undefined ? "extra" : "conflict";
  }
  if (!isCopyChanged) return "unchanged";
  if (wanted !== undefined) return current.modRevision > rescued ? "conflict" : null;
  // The copy cannot have deleted a key that the cluster has created later, but it may have deleted an earlier key of that name.
  if (current.createRevision > rescued) return base === undefined ? "unchanged" : "conflict";
  // The copy may never have had a key that was created after `shared`, and clients of the cluster have seen it.
  if (current.createRevision > shared) return copy.last === undefined ? "extra" : "conflict";
  if (isAssumed && copy.last === undefined) return "extra";
  return current.modRevision > rescued ? "conflict" : null;
}

/** The merge overrides that the operator has enabled. */
export interface Choices {
  /** The copy wins wherever it is known to have a value or a deletion. */
  readonly overwrites: boolean;
  /** Keys that are "missing" are created. */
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
