/**
 * Opens the WAL of a stopped member whose corrupt database is being replaced with a peer's (database-repair.ts). The
 * WAL is adjusted to the new database by Raft's rules for installing a snapshot:
 *
 * - If the WAL has the database's last entry, the WAL is unchanged. Its later entries are applied at the next start.
 * - Otherwise the WAL is emptied, and restarts after that entry. Its earlier entries are in the database or were never
 *   committed. Its later entries follow an entry with a conflicting term, so they can never be committed.
 *
 * So the member loses no acknowledged entry that can still be committed. Its term never decreases, and it keeps its
 * vote unless the term increases.
 */

import type { Storage } from "@quorate/mvcc";
import { settled } from "@quorate/platform";
import { EMPTY_HARD_STATE, index, NO_NODE, term } from "@quorate/raft";
import { type Replay, Wal } from "@quorate/wal";
import { UselessSnapshot } from "../snapshots/snapshot-installation.ts";
import { AppliedState, confStateJson } from "../state-machine/applied-state.ts";
import type { WalIdentity } from "./bootstrap.ts";
import { decodeIdentity, type Platform, termAt } from "./open-member.ts";

export class OfflineWal {
  readonly identity: WalIdentity;
  readonly #wal: Wal;
  readonly #replay: Replay;
  readonly #platform: Platform;

  /** Throws the errors of `Wal.open`. The caller must hold the directory's lock, and must call {@link close}. */
  constructor(directory: string, platform: Platform) {
    const { wal, replay } = Wal.open({ ...platform, directory });
    this.#wal = wal;
    this.#replay = replay;
    this.#platform = platform;
    this.identity = decodeIdentity(replay.metadata);
  }

  /** The lowest applied index that a replacement database may have, because the WAL may lack earlier entries. */
  get leastIndex(): number {
    return Math.max(1, this.#replay.snapshotMark?.index ?? 0);
  }

  /**
   * Makes the WAL continue from this database, which must be durable, and resolves when the WAL is durable too. Call it
   * once; after a crash it may be called again on the reopened WAL. Rejects with the errors of {@link check}, leaving
   * the WAL unchanged, or with the WAL's error.
   */
  async adopt(storage: Storage): Promise<void> {
    const { backend, confState } = this.check(storage);
    const last = { index: index(backend.appliedIndex), term: term(backend.appliedTerm) };
    if (termAt(this.#replay, last.index) === last.term) return;
    const saved = this.#replay.hardState ?? EMPTY_HARD_STATE;
    const promised = last.term > saved.term ? { term: last.term, vote: NO_NODE } : saved;
    const hardState = { term: promised.term, vote: promised.vote, commit: last.index };
    const marker = { ...last, confState: Buffer.from(confStateJson(confState)) };
    try {
      await settled((done) => this.#wal.replaceWithSnapshot(marker, hardState, done));
      this.#wal.release(marker.index);
    } finally {
      // A WAL that has been written closes asynchronously, which {@link close} would not wait for.
      await new Promise<void>((resolve) => this.#wal.close(resolve));
    }
  }

  close(): void {
    this.#wal.close();
  }

  /** Returns the database's state. Throws UselessSnapshot if the member cannot use it, or StorageCorruptError. Reads no keys. */
  check(storage: Storage): AppliedState {
    const { clock, log } = this.#platform;
    const { clusterId, memberId } = this.identity;
    const state = new AppliedState(storage, { ...UNUSED_LEASE_TIMING, clusterId, clock, log });
    const { appliedIndex, appliedTerm } = state.backend;
    // Throws for a corrupt lease, which would fail the next start.
    state.checkLeases();

    if (!state.storageVersion.isSupported) throw new UselessSnapshot(state.storageVersion.unsupportedReason);
    if (state.membership.member(memberId) === undefined) {
      throw new UselessSnapshot("the database does not list this member");
    }
    if (appliedIndex < this.leastIndex) {
      throw new UselessSnapshot(`the database is at index ${appliedIndex}, the WAL starts at ${this.leastIndex}`);
    }
    const isCommitted = appliedIndex <= (this.#replay.hardState?.commit ?? 0);
    if (isCommitted && termAt(this.#replay, appliedIndex) !== appliedTerm) {
      throw new UselessSnapshot(
        `the database has another history: its entry ${appliedIndex} is of term ${appliedTerm}, the WAL has committed one of term ${termAt(this.#replay, appliedIndex)}`,
      );
    }
    return state;
  }
}

/** The state is only inspected, so the lease timing does not matter. */
const UNUSED_LEASE_TIMING = { electionTicks: 10, heartbeatMs: 100, leaseCheckpointMs: null };
