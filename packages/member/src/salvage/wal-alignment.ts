/**
 * Relates the entries of a WAL, which may have gaps, to the contents of a database: which entries come after a database
 * state, and which entry may have created a record.
 */
import { RaftOp } from "@quorate/api";
import { RecordView } from "@quorate/mvcc";
import type { DatabaseState, StoredRecord } from "@quorate/mvcc/salvage";
import type { Entry } from "@quorate/raft";
import type { LogGap, LogReading } from "@quorate/wal/log-reading";
import { covers, effectsOf } from "./entry-effects.ts";

/**
 * Returns the ranges of Raft entries after `index` that are missing from the WAL, in ascending order. They were lost to
 * corruption, or deleted with old WAL segments.
 */
export function gapsAfter(log: LogReading, index: number): LogGap[] {
  const gaps: LogGap[] = [];
  const add = (firstIndex: number, lastIndex: number): void => {
    const known = log.gaps.find((gap) => gap.firstIndex <= firstIndex && gap.lastIndex >= lastIndex);
    gaps.push({
      firstIndex,
      lastIndex,
      batchCountMax:
        // The number of lost write batches has no upper bound if the gap starts at index 1. In a cluster that was
        // restored from a backup, entry 1 stands for the backup's entire contents, and so for any number of writes.
        known === undefined || firstIndex === 1 ? Infinity : Math.min(lastIndex - firstIndex + 1, known.batchCountMax),
    });
  };
  let next = index + 1;
  for (const entry of log.entries) {
    if (entry.index > next) add(next, entry.index - 1);
    next = Math.max(next, entry.index + 1);
  }
  if (log.gaps.at(-1)?.lastIndex === Infinity) add(next, Infinity);
  else if (log.lastIndex >= next) add(next, log.lastIndex);
  return gaps;
}

/** Returns the entries after `index`, up to the first gap. */
export function contiguousEntriesAfter(log: LogReading, index: number): Entry[] {
  const end = gapsAfter(log, index)[0]?.firstIndex ?? Infinity;
  return log.entries.filter((entry) => entry.index > index && entry.index < end);
}

/**
 * True if the database cannot have been built from this WAL, judging by the index and term of its last applied entry.
 * Terms never decrease along a Raft log, so the WAL must have no lower term from that index on, and no higher term up
 * to it.
 */
export function contradicts(log: LogReading, { appliedIndex, appliedTerm }: DatabaseState): boolean {
  return log.entries.some(
    ({ index, term }) => (index >= appliedIndex && term < appliedTerm) || (index <= appliedIndex && term > appliedTerm),
  );
}

/**
 * Returns the WAL entries that could have created these records, which all have the same revision. There may be
 * several. Only the manifest (the database's journal of commits) can identify the entry for certain.
 */
export function candidateEntries(log: LogReading, records: readonly StoredRecord[]): Entry[] {
  const changes = records.map(({ main, sub, isTombstone, bytes }) => {
    const view = new RecordView();
    view.parse(bytes, 0, bytes.length, main, sub);
    return { isTombstone, key: view.copyKey(), value: view.copyValue(), lease: view.lease };
  });
  const isSame = (one: Uint8Array, other: Uint8Array): boolean => Buffer.compare(one, other) === 0;
  return log.entries.filter((entry) => {
    const { op, puts, deletes } = effectsOf(entry);
    const couldMake = ({ isTombstone, key, value, lease }: (typeof changes)[number]): boolean =>
      isTombstone
        ? op === RaftOp.LeaseRevoke || deletes.some((range) => covers(range, key))
        : puts.some(
            (put) =>
              isSame(put.key, key) &&
              (put.ignoreValue || isSame(put.value, value)) &&
              (put.ignoreLease || put.lease === lease),
          );
    return changes.length > 0 && changes.every(couldMake);
  });
}
