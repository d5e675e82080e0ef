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
  type Entry,
  index,
  MemoryLogStorage,
  type Snapshot,
  type SnapshotMetadata,
} from "@quorate/raft";
import type { Replay } from "@quorate/wal";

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

  /** Loads the entries and hard state that were replayed from the WAL. */
  restore(replay: Replay, appliedIndex: number): void {
    const mark = replay.snapshotMark;
    if (mark !== null) {
      const metadata = { confState: this.#confState, index: mark.index, term: mark.term };
      this.applySnapshot({ data: NO_BYTES, metadata });
    }
    this.append(replay.entries);
    const saved = replay.hardState ?? EMPTY_HARD_STATE;
    // The WAL saves a new commit index only with the next entries, so the applied index may be ahead of the saved
    // commit index.
    assert(appliedIndex <= replay.lastIndex, "every applied entry is in the WAL");
    this.setHardState({ ...saved, commit: index(Math.max(saved.commit, appliedIndex)) });
  }
}

/** Returns all entries that the log holds in memory. */
export function entriesOf(log: Pick<RaftLogStorage, "entries" | "firstIndex" | "lastIndex">): Entry[] {
  const [first, end] = [log.firstIndex(), index(log.lastIndex() + 1)];
  return first < end ? log.entries(first, end, Number.MAX_SAFE_INTEGER)! : [];
}
