/**
 * Rebuilds revisions that are missing from a corrupt database by replaying the WAL, when it is unknown which WAL
 * entries created them. The database's journal of commits (the manifest) normally has that information, but it drops
 * old commits when it is rewritten.
 *
 * Let `before` be the last revision before the missing ones, and `after` the first revision after them.
 *
 * 1. Start from the keys as of `before`. Give up if a compaction may have removed some of them.
 * 2. Find a WAL entry that could have created `before`, and replay the entries that follow it until `after` is reached.
 *    Accept every write, because the leases and permissions of that time are unknown.
 * 3. Compare the result with the database's readable records, and discard it if they differ. They differ if the member
 *    had rejected one of the replayed writes, because accepting that write shifts the later revision numbers.
 */
import { RaftOp } from "@quorate/api";
import { revisionsOf, storedCompactions } from "@quorate/mvcc";
import { type DatabaseState, differ, type StoredRecord, Tables } from "@quorate/mvcc/salvage";
import { effectsOf } from "./entry-effects.ts";
import type { MemberFiles } from "./member-files.ts";
import type { ScratchState } from "./scratch-state.ts";
import { TaintTrackingReplay } from "./taint-tracking-replay.ts";
import { candidateEntries, contiguousEntriesAfter } from "./wal-alignment.ts";

/**
 * The maximum number of starting points to try for the WAL replay. A starting point is an entry that may have created
 * the last revision before the missing ones. Each attempt costs a copy of the database.
 */
const CANDIDATES_MAX = 4;
const WRITING_OPS: readonly RaftOp[] = [RaftOp.Put, RaftOp.DeleteRange, RaftOp.Txn, RaftOp.LeaseRevoke];
const NOTHING_LOST = { losses: new Map(), unnamed: [], isDoubtful: () => false } as const;

export interface FilledHoles {
  /** All keys, as of the last missing revision or a later revision. The state has no tables and no applied index. */
  readonly state: DatabaseState;
  readonly replayedCount: number;
}

/**
 * Rebuilds the database's missing revisions from the WAL. Returns null if the WAL does not reach back before the first
 * missing revision, or if it is ambiguous which entries created the missing records.
 */
export function fillHoles(
  { database, log }: MemberFiles,
  scratchOf: (state: Pick<DatabaseState, "records" | "tables">) => ScratchState,
): FilledHoles | null {
  const { state: own, holes } = database;
  if (!database.isManifestComplete || holes.length === 0) return null;
  const before = holes[0]!.from.main - 1;
  const after = revisionsOf(holes.at(-1)!).last + 1;
  if (before < storedCompactions(own.tables).scheduled) return null;
  function* records(): Generator<StoredRecord> {
    for (const record of own.records()) {
      if (record.main > before) return;
      yield record;
    }
  }
  const last: StoredRecord[] = [];
  for (const record of records()) if (record.main === before && record.bytes.length > 0) last.push(record);
  const candidates = candidateEntries(log, last).filter(({ index }) => index <= own.appliedIndex);
  if (candidates.length > CANDIDATES_MAX) return null;

  const results = candidates.flatMap((candidate): FilledHoles[] => {
    const scratch = scratchOf({ records, tables: new Tables() });
    const replay = new TaintTrackingReplay(scratch, NOTHING_LOST);
    replay.diverge({ areRowsLost: true });
    let lastIndex = candidate.index;
    for (const entry of contiguousEntriesAfter(log, candidate.index)) {
      if (scratch.state.store.revision === after || entry.index > own.appliedIndex) break;
      if (WRITING_OPS.includes(effectsOf(entry).op)) replay.apply(entry);
      lastIndex = entry.index;
    }
    const state = scratch.close();
    // Check that the replay ended where it should. Normally it must reach `after`, the first readable revision after
    // the missing ones. If the database's newest revisions are the missing ones, there is no such revision, so the
    // replay must end at the database's own revision and applied index instead.
    const isComplete =
      state.revision === Math.min(after, own.revision) && (after <= own.revision || lastIndex === own.appliedIndex);
    if (!isComplete || differ(state.records(), own.records()) !== null) return [];
    return [
      {
        state: { ...state, appliedIndex: 0, appliedTerm: 0, tables: new Tables() },
        replayedCount: lastIndex - candidate.index,
      },
    ];
  });
  return results.length === 1 ? results[0]! : null;
}
