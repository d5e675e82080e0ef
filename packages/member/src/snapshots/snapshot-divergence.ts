/** Checks that a leader's snapshot continues this member's key history, before the snapshot replaces it. */
import { type RecordVisitor, StorageCorruptError } from "@quorate/mvcc";
import { compareBytes } from "@quorate/platform";
import type { AppliedState } from "../state-machine/applied-state.ts";

type History = Pick<AppliedState, "backend" | "store">;
/** A snapshot's keys need not be loaded. */
type ReceivedHistory = Pick<AppliedState, "backend" | "opening">;

/**
 * Only this many of the newest revisions are compared, because the comparison runs in one event-loop turn. Histories
 * that have diverged differ in their newest revisions.
 */
const REVISIONS_MAX = 1000;
const RECORDS_MAX = 64;

/**
 * True if installing a snapshot would provably lose writes: `received`, the snapshot's history, has applied more
 * entries than `own`, yet lacks some of the writes in `own`. False if the records that would prove the loss are
 * compacted or corrupt.
 */
export function lacksWritesOf(own: History, received: ReceivedHistory): boolean {
  const { revision, compactRevision } = own.store;
  if (received.opening.revision < revision) return true;
  try {
    // Compare the two histories from up to three starting points: the last revision, then further back. The last
    // revision goes first because, in an uncompacted history, only that revision is certain to be newer than the point
    // of divergence.
    return [0, RECORDS_MAX - 1, REVISIONS_MAX].some((back) =>
      differFrom(Math.max(compactRevision + 1, revision - back), own, received),
    );
  } catch (error) {
    if (error instanceof StorageCorruptError) return false;
    throw error;
  }
}

/**
 * True if `received` has a record that `own` lacks, between `firstRevision` and the latest revision of `own`. Compares
 * at most RECORDS_MAX records. `own` must not have compacted any record from `firstRevision` on. A record that only
 * `own` has does not count as a difference, because `received` might have compacted it.
 */
function differFrom(firstRevision: number, own: History, received: ReceivedHistory): boolean {
  let count = 0;
  let differs = false;
  const visit: RecordVisitor["visit"] = (main, sub, _isTombstone, bytes, start, end) => {
    if (main > own.store.revision) return false;
    differs = !hasRecord(own, main, sub, Uint8Array.from(bytes.subarray(start, end)));
    return !differs && ++count < RECORDS_MAX;
  };
  received.backend.scanRecords(firstRevision, 0, { visit });
  return differs;
}

function hasRecord({ backend }: History, main: number, sub: number, record: Uint8Array): boolean {
  let isSame = false;
  backend.scanRecords(main, sub, {
    visit(ownMain, ownSub, _isTombstone, bytes, start, end) {
      isSame = ownMain === main && ownSub === sub && compareBytes(bytes, start, end, record, 0, record.length) === 0;
      return false;
    },
  });
  return isSame;
}
