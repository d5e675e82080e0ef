/**
 * Decides which records of unmerged writes (unmerged-writes.ts) a member keeps. Members copy each other's open records,
 * so that a record outlives the member that created it. They also copy dismissed records, so that a member that was
 * down cannot undo a dismissal.
 *
 * Invariant: an open record is closed only by a dismissal that names the same old member and fork point, and covers all
 * of the record's writes.
 */
import { compareLogEnds, type UnmergedWrites } from "@quorate/health";
import { UNMERGED_MAX, withoutMerged, withRecord } from "./unmerged-writes.ts";

export interface Ledger {
  readonly open: readonly UnmergedWrites[];
  /** The records of unmerged writes that an operator has dismissed, oldest first. */
  readonly dismissed: readonly UnmergedWrites[];
}

/**
 * Returns `ledger` with `record` added to its open records. Like all functions in this file, it returns the same array
 * object for a list that has not changed.
 */
export function withOpen({ open, dismissed }: Ledger, record: UnmergedWrites): Ledger {
  return { open: dismissed.some((each) => covers(each, record)) ? open : withRecord(open, record), dismissed };
}

/**
 * Returns `ledger` after an operator has dismissed records of unmerged writes. The other arguments select the records,
 * as in {@link withoutMerged}.
 */
export function withDismissal(
  ledger: Ledger,
  clusterId: string,
  revision: number,
  peerUrl: string,
  leftAtMs = 0,
): Ledger {
  const kept = withoutMerged(ledger.open, clusterId, revision, peerUrl, leftAtMs);
  return ledger.open.filter((each) => !kept.includes(each)).reduce(withDismissed, ledger);
}

/** Returns `ledger` merged with the ledgers that the other members report. */
export function withCopies(ledger: Ledger, others: readonly Ledger[]): Ledger {
  // Once the list of dismissed records is full, copy a dismissal only if it closes an open record. Otherwise members
  // with full lists would endlessly pass each other the records that they have evicted.
  const copy = (into: Ledger, record: UnmergedWrites): Ledger =>
    into.dismissed.length < UNMERGED_MAX || into.open.some((each) => covers(record, each))
      ? withDismissed(into, record)
      : into;
  const dismissed = others.flatMap((each) => each.dismissed);
  const open = others.flatMap((each) => each.open).filter((record) => !dismissed.some((each) => covers(each, record)));
  return open.reduce(withOpen, dismissed.reduce(copy, ledger));
}

/** Returns the well-formed records of unmerged writes in a list that was read from a file or a status report. */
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
 * Returns true if the dismissed record covers all writes of `record`. --force-new-cluster keeps the cluster ID, so the
 * same member can be excluded from the same cluster twice; the fork point distinguishes the two records.
 */
function covers(dismissed: UnmergedWrites, record: UnmergedWrites): boolean {
  const { clusterId, peerUrl, upTo, rescue } = dismissed;
  if (record.clusterId !== clusterId || record.peerUrl !== peerUrl || record.leftAtMs !== dismissed.leftAtMs)
    return false;
  if (compareLogEnds(record.upTo, upTo) !== 0 || record.rescue.first !== rescue.first) return false;
  const order = compareLogEnds(record.lastEntry, dismissed.lastEntry);
  // If the two clusters share no Raft log, a shorter WAL may hold different writes, so the dismissal must match the
  // record exactly.
  if (upTo.index === 0) return order === 0 && record.revision === dismissed.revision;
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
