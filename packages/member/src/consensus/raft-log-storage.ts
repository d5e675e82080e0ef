/**
 * The in-memory tail of the Raft log, which Raft reads instead of the WAL. It differs from MemoryLogStorage in two
 * ways: Raft starts with the configuration stored in the database, and the snapshot offered to a follower is the
 * database's durable state.
 */

import { assert, NO_BYTES } from "@quorate/platform";
import {
  type ConfState,
  EMPTY_HARD_STATE,
  EMPTY_SNAPSHOT,
  Entry,
  EntryType,
  index,
  MemoryLogStorage,
  type Snapshot,
  type SnapshotMetadata,
} from "@quorate/raft";
import type { Replay } from "@quorate/wal";

/** The most bytes of entries from before the WAL's snapshot marker that a start loads. */
const CATCH_UP_BYTES_MAX = 256 * 1024;

export class RaftLogStorage extends MemoryLogStorage {
  readonly #confState: ConfState;
  /**
   * The position up to which the database is durable. The leader sends a snapshot at or past this index
   * (snapshots/outgoing-snapshots.ts).
   */
  #newest: Snapshot = EMPTY_SNAPSHOT;

  /** `stored` is the position up to which the database is durable; its index is 0 for an empty database. */
  constructor(stored: SnapshotMetadata) {
    super();
    this.#confState = stored.confState;
    this.flushed(stored);
  }

  override initialState(): ReturnType<MemoryLogStorage["initialState"]> {
    return { hardState: super.initialState().hardState, confState: this.#confState };
  }

  override snapshot(): Snapshot {
    return this.#newest;
  }

  /** Call when the database holds everything up to `metadata.index` durably. */
  flushed(metadata: SnapshotMetadata): void {
    this.#newest = { data: NO_BYTES, metadata };
  }

  /**
   * Loads the entries and hard state that were replayed from the WAL, with up to `catchUpCount` entries from before its
   * snapshot marker. Without those, a peer that stopped one entry earlier would have to be sent the whole database.
   */
  restore(replay: Replay, appliedIndex: number, catchUpCount: number): void {
    const mark = replay.snapshotMark;
    if (mark !== null) {
      // The log starts after `previous`, and keeps only that entry's index and term.
      const [previous = mark, ...catchUp] = catchUpTailOf(replay.coveredEntries, catchUpCount);
      const metadata = { confState: this.#confState, index: previous.index, term: previous.term };
      this.applySnapshot({ data: NO_BYTES, metadata });

      // The copies let go of the large buffers into which the WAL was read.
      this.append(catchUp.map((each) => new Entry(each.type, each.term, each.index, Buffer.from(each.data))));
      assert(this.lastIndex() === mark.index, "the entries before a snapshot marker end at its index");
    }
    this.append(replay.entries);

    const saved = replay.hardState ?? EMPTY_HARD_STATE;
    // The WAL saves a new commit index only with the next entries, so the applied index may be ahead of the saved
    // commit index.
    assert(appliedIndex <= replay.lastIndex, "every applied entry is in the WAL");
    this.setHardState({ ...saved, commit: index(Math.max(saved.commit, appliedIndex)) });
  }
}

/**
 * Returns the last entries that may be loaded, and the one before them. No membership change is loaded, because the
 * marker may have been written to put a witness's entry out of reach (witness-barrier.ts).
 */
function catchUpTailOf(covered: readonly Entry[], countMax: number): readonly Entry[] {
  const lowest = Math.max(0, covered.length - 1 - countMax);
  let sizeBytes = 0;
  for (let i = covered.length - 1; i > lowest; i--) {
    const { type, data } = covered[i]!;
    sizeBytes += data.length;
    if (type !== EntryType.Normal || sizeBytes > CATCH_UP_BYTES_MAX) return covered.slice(i);
  }
  return covered.slice(lowest);
}

/** Returns all entries that the log holds in memory. */
export function entriesOf(log: Pick<RaftLogStorage, "entries" | "firstIndex" | "lastIndex">): Entry[] {
  const [first, end] = [log.firstIndex(), index(log.lastIndex() + 1)];
  return first < end ? log.entries(first, end, Number.MAX_SAFE_INTEGER)! : [];
}
