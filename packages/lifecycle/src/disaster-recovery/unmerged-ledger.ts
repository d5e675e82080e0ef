/**
 * Maintains a member's ledger of unmerged writes. These are writes that an old cluster acknowledged, and that the
 * cluster which replaced it lacks (unmerged-writes.ts). The ledger has a record for each old member that holds such
 * writes. A record stays open until an operator dismisses it.
 *
 * Members copy each other's open records, so that a record outlives the member that created it. They also copy
 * dismissed records, so that a member that was down cannot undo a dismissal.
 *
 * Invariant: an open record is closed only by a dismissal that names the same old member and fork point, and covers all
 * of the record's writes.
 */
import type { DismissUnmergedRequest } from "@quorate/api/messages";
import { compareLogEnds, type UnmergedWrites } from "@quorate/health";
import { assert } from "@quorate/platform";
import { isSameBranch, UNMERGED_MAX, withoutMerged, withRecord } from "./unmerged-writes.ts";

export interface Ledger {
  readonly open: readonly UnmergedWrites[];
  /**
   * The records that an operator has dismissed, oldest first. Each record describes writes that an old member holds and
   * this cluster lacks.
   */
  readonly dismissed: readonly UnmergedWrites[];
}

/**
 * Returns `ledger` with `record` added to its open records. A record describes writes that an old member holds and this
 * cluster lacks. Like all functions in this file, this one returns the same array object for a list that has not
 * changed.
 */
export function withOpen({ open, dismissed }: Ledger, record: UnmergedWrites): Ledger {
  return { open: dismissed.some((each) => covers(each, record)) ? open : withRecord(open, record), dismissed };
}

/** Returns `ledger` with the records that an operator's request selects moved from open to dismissed. */
export function withDismissal(ledger: Ledger, request: DismissUnmergedRequest): Ledger {
  const kept = withoutMerged(ledger.open, request);
  const result = ledger.open.filter((each) => !kept.includes(each)).reduce(withDismissed, ledger);
  const areOthersOpen = kept.every((each) => result.open.includes(each));
  assert(areOthersOpen, "a dismissal closes only the records that it selects");
  return result;
}

/**
 * Returns this member's `ledger` (its open and dismissed records of writes that the cluster lacks), combined with the
 * ledgers that the other members report.
 */
export function withCopies(ledger: Ledger, others: readonly Ledger[]): Ledger {
  // Copy another member's dismissed record only if the local list has room for it, or if it closes a local open record.
  // The list has a size limit, so otherwise two members with full lists would forever evict records and copy them back
  // from each other.
  const copy = (into: Ledger, record: UnmergedWrites): Ledger =>
    into.dismissed.length < UNMERGED_MAX || into.open.some((each) => covers(record, each))
      ? withDismissed(into, record)
      : into;
  const dismissed = others.flatMap((each) => each.dismissed);
  const open = others.flatMap((each) => each.open).filter((record) => !dismissed.some((each) => covers(each, record)));
  return open.reduce(withOpen, dismissed.reduce(copy, ledger));
}

/**
 * Returns the elements of `list` that are well-formed UnmergedWrites records, which describe writes that only an old
 * member holds. `list` was read from a file or a status report.
 */
export function recordsAmong(list: unknown): UnmergedWrites[] {
  return Array.isArray(list) ? list.filter(isRecord) : [];
}

function withDismissed({ open, dismissed }: Ledger, record: UnmergedWrites): Ledger {
  const isCovered = (each: UnmergedWrites): boolean => covers(record, each);
  const isKnown = dismissed.some((each) => covers(each, record));
  return {
    open: open.some(isCovered) ? open.filter((each) => !isCovered(each)) : open,
    dismissed: isKnown ? dismissed : [...dismissed.filter((each) => !isCovered(each)), record].slice(-UNMERGED_MAX),
  };
}

/**
 * Returns true if dismissing the record `dismissed` also dismisses all writes of `record`. Each record describes writes
 * that an old member holds and this cluster lacks.
 */
function covers(dismissed: UnmergedWrites, record: UnmergedWrites): boolean {
  // Release 1.0.0 does not record the time of a forced start.
  const leftAtMs = dismissed.leftAtMs ?? (record.cause === "force" ? record.leftAtMs : undefined);
  if (!isSameBranch({ ...dismissed, ...(leftAtMs !== undefined && { leftAtMs }) }, record)) return false;
  const order = compareLogEnds(record.lastEntry, dismissed.lastEntry);
  // A shorter Raft log is normally covered by the dismissal of a longer one. But index 0 means that the old member has
  // no Raft log in common with this cluster. A shorter log may then hold different writes, so require an exact match.
  // The same holds for an unverified claim, which may be exaggerated in order to hide real writes.
  if (dismissed.upTo.index === 0 || dismissed.isUnverified)
    return order === 0 && record.revision === dismissed.revision;
  return order <= 0 && record.revision <= dismissed.revision;
}

function isRecord(record: UnmergedWrites | null): boolean {
  const { clusterId, peerUrl, revision, lastEntry, upTo, rescue } = record ?? {};
  return (
    [clusterId, peerUrl].every((each) => typeof each === "string") &&
    [revision, rescue?.shared, rescue?.rescued, rescue?.first, rescue?.sharedAuthVersion].every(Number.isSafeInteger) &&
    [lastEntry?.term, lastEntry?.index, upTo?.term, upTo?.index].every(Number.isSafeInteger)
  );
}
