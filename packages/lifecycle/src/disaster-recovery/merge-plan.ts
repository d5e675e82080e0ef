/**
 * Decides what `quorate cluster merge` does with one key that two clusters have in common since a rescue (unmerged-writes.ts). It
 * compares the last states by their revisions, so it works although either history may be compacted.
 *
 *              shared      rescued
 *   ─────────────┼───────────┤        first ├────────────▶ the new cluster
 *                └───────────────────────────────────────▶ the old cluster
 *
 * Between `shared` and `rescued` lie the entries that the rescued member did not know to be committed. The old cluster has either the
 * same ones there or, if the rescued member was its partitioned leader, others.
 *
 * Invariant: nothing that was written in the new cluster is overwritten or deleted, except as a conflict.
 */
import type { RescueRevisions } from "@quorate/health";
import { assert } from "@quorate/world";

export interface KeyState {
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** May be left empty in the old cluster's state if `modRevision` is at most `shared`. */
  readonly value: Uint8Array;
}

export interface KeyStates {
  /** Undefined: the key does not exist there. */
  readonly old: KeyState | undefined;
  readonly current: KeyState | undefined;
  /** Whether the key existed when the new cluster began; null if that revision is compacted. */
  readonly wasRescued: boolean | null;
}

export interface MergeStep {
  /** What the old cluster has done with the key. */
  readonly change: "put" | "delete";
  /** "conflict": the new cluster has changed the key too. "lease": the key lives by a lease, whose holder has to write it again. */
  readonly obstacle: "conflict" | "lease" | null;
}

/** Null if the old cluster has not changed the key, or the new one has the result already. */
export function mergeStepOf({ old, current, wasRescued }: KeyStates, rescue: RescueRevisions): MergeStep | null {
  const isChangedHere = current !== undefined && current.modRevision > rescue.rescued;
  const step = (change: MergeStep["change"], isConflict: boolean): MergeStep => {
    assert(isConflict || !isChangedHere, "a write of the new cluster is replaced only as a conflict");
    const hasLease = (old?.lease ?? 0n) !== 0n || (current?.lease ?? 0n) !== 0n;
    return { change, obstacle: hasLease ? "lease" : isConflict ? "conflict" : null };
  };
  if (old === undefined) {
    if (current === undefined || current.createRevision > rescue.rescued) return null;
    // The old cluster may never have had a key that was created after `shared`, and clients of the new one have seen it.
    return step("delete", isChangedHere || current.createRevision > rescue.shared);
  }
  if (old.modRevision <= rescue.shared) return null;
  if (current === undefined) return step("put", wasRescued ?? old.createRevision <= rescue.rescued);
  const isSame = Buffer.compare(old.value, current.value) === 0 && old.lease === current.lease;
  return isSame ? null : step("put", isChangedHere);
}
