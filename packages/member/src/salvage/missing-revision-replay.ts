/**
 * Fills the holes of a database from the WAL where no commit of the manifest says which entries made them: the manifest keeps its old
 * commits only until it is rewritten.
 *
 *     records   … │ before │ hole │ hole │ behind │ …
 *     entries        └ an entry that could have made it ─▶ apply from there, until the revision behind the holes is made
 *
 * The records up to `before` are the keys as they were then, unless a compaction has passed. Leases and permissions of that time are
 * unknown, so no write is rejected for them. If the member did reject one, the revisions shift, the records behind the holes come out
 * differently, and the result is not used.
 */
import { RaftOp } from "@quorate/api";
import { revisionsOf, storedCompactions } from "@quorate/mvcc";
import { type DatabaseState, differ, type StoredRecord, Tables } from "@quorate/mvcc/salvage";
import { effectsOf } from "./entry-effects.ts";
import type { MemberFiles } from "./member-files.ts";
import type { ScratchState } from "./scratch-state.ts";
import { TaintTrackingReplay } from "./taint-tracking-replay.ts";
import { candidateEntries, contiguousEntriesAfter } from "./wal-alignment.ts";

/** Each entry that could have made the revision before the holes costs a copy of the database. */
const CANDIDATES_MAX = 4;
const WRITING_OPS: readonly RaftOp[] = [RaftOp.Put, RaftOp.DeleteRange, RaftOp.Txn, RaftOp.LeaseRevoke];
const NOTHING_LOST = { losses: new Map(), unnamed: [], isDoubtful: () => false } as const;

export interface FilledHoles {
  /** All keys as of a revision at or behind the last hole. It has no tables, and states no applied entry. */
  readonly state: DatabaseState;
  readonly replayedCount: number;
}

/** Null if the WAL does not reach back before the first hole, or if it is not certain which entries made the holes' records. */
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
    // Where the holes reach to the database's end, its applied entry and its revision take the place of the records behind them.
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
