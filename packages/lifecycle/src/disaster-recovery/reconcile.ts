/**
 * Decides which writes of a diverged member `quorate reconcile` applies to its cluster. It is a three-way merge, key by key.
 *
 *                         ┌── the member's writes
 *   ── common revision ───┤
 *                         └── the cluster's writes, which are never overwritten
 */
import { assert, compareBytes } from "@quorate/world";

/** A digest of the changes of each revision. */
export type RevisionDigests = ReadonlyMap<number, number>;

export interface ComparedRevisions {
  /** Both histories are complete after this revision. At least 1, the revision of an empty store. */
  readonly compactRevision: number;
  /** Both histories have reached it. */
  readonly lastRevision: number;
}

/** The last revision up to which both histories are the same; null if a compaction hides it. */
export function commonRevision(
  member: RevisionDigests,
  cluster: RevisionDigests,
  { compactRevision, lastRevision }: ComparedRevisions,
): number | null {
  assert(compactRevision >= 1, "a history begins at revision 1");
  let common = compactRevision;
  while (common < lastRevision && member.get(common + 1) === cluster.get(common + 1)) common++;
  return common > compactRevision || compactRevision === 1 ? common : null;
}

/** A version of a key; undefined stands for a key that does not exist. */
export interface KeyVersion {
  readonly value: Uint8Array;
  readonly lease: bigint;
  readonly modRevision: number;
}

/** "same": the cluster has what the member has. "conflict": both have changed the key. */
export type Merge = "put" | "delete" | "same" | "conflict";

/**
 * For a key that the member has changed after the common revision, at which it was `base`. `hasClusterDeleted`: the cluster has
 * deleted the key since then, which the versions do not show if it has also created it since then.
 */
export function mergeOf(
  { base, member, cluster }: Record<"base" | "member" | "cluster", KeyVersion | undefined>,
  hasClusterDeleted: boolean,
): Merge {
  if (hasSameContents(member, cluster)) return "same";
  // After the histories have diverged, one revision may name different writes.
  const isUnchanged = cluster?.modRevision === base?.modRevision && hasSameContents(base, cluster);
  if (hasClusterDeleted || !isUnchanged) return member === undefined && base === undefined ? "same" : "conflict";
  return member === undefined ? "delete" : "put";
}

function hasSameContents(a: KeyVersion | undefined, b: KeyVersion | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.lease === b.lease && compareBytes(a.value, 0, a.value.length, b.value, 0, b.value.length) === 0;
}
