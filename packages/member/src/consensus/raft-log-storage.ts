/**
 * The tail of the log, which is kept in memory beside the segments on disk for raft to read. It differs from raft's own
 * MemoryLogStorage in two things: raft starts with the configuration that the database has, and the snapshot offered to a
 * follower is whatever the database holds durably.
 */

import { assert, NO_BYTES } from "@quorate/platform";
import {
  type ConfState,
  EMPTY_HARD_STATE,
  EMPTY_SNAPSHOT,
  index,
  MemoryLogStorage,
  type Snapshot,
  type SnapshotMetadata,
} from "@quorate/raft";
import type { Replay } from "@quorate/wal";

export class RaftLogStorage extends MemoryLogStorage {
  readonly #confState: ConfState;
  /** Up to where the database is durable. The leader sends a snapshot at or past this index (snapshots/outgoing-snapshots.ts). */
  #newest: Snapshot = EMPTY_SNAPSHOT;

  /** `stored` says up to where the database is durable; index 0 if it is empty. */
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

  /** Fills the log with what was read from disk. */
  restore(replay: Replay, appliedIndex: number): void {
    const mark = replay.snapshotMark;
    if (mark !== null) {
      const metadata = { confState: this.#confState, index: mark.index, term: mark.term };
      this.applySnapshot({ data: NO_BYTES, metadata });
    }
    this.append(replay.entries);
    const saved = replay.hardState ?? EMPTY_HARD_STATE;
    // The log saves a new commit index only with the next entries, so the applied index may be ahead of the saved one.
    assert(appliedIndex <= replay.lastIndex, "every applied entry is in the WAL");
    this.setHardState({ ...saved, commit: index(Math.max(saved.commit, appliedIndex)) });
  }
}
