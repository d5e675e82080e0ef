/**
 * The log of a member that does not run, while another member's database takes the place of its damaged one
 * (database-repair.ts). The log takes that database up as raft takes up a snapshot:
 *
 *   it has the database's last entry   it stays as it is; the entries after that one are applied at the next start
 *   it has not                         it begins anew behind that entry. What it had up to there is in the database or was never
 *                                      committed, and what follows an entry of another term can never be committed
 *
 * So the member forgets no entry that it has confirmed and that can still count. Its term never goes back, and it keeps its vote
 * unless the term rises.
 */
import type { Storage } from "@quorate/mvcc";
import { EMPTY_HARD_STATE, index, NO_NODE, term } from "@quorate/raft";
import { type Replay, Wal } from "@quorate/wal";
import { UselessSnapshot } from "../snapshots/snapshot-installation.ts";
import { AppliedState, type AppliedStateOptions, confStateJson } from "../state-machine/applied-state.ts";
import type { WalIdentity } from "./bootstrap.ts";
import { decodeIdentity, type Platform, segmentSize, termAt } from "./open-member.ts";

export class OfflineWal {
  readonly identity: WalIdentity;
  readonly #wal: Wal;
  readonly #replay: Replay;
  readonly #platform: Platform;

  /** Throws as `Wal.open` does. The caller holds the directory's lock, and calls {@link close}. */
  constructor(directory: string, platform: Platform) {
    const { wal, replay } = Wal.open({ disk: platform.disk, directory, log: platform.log, ...segmentSize(platform) });
    this.#wal = wal;
    this.#replay = replay;
    this.#platform = platform;
    this.identity = decodeIdentity(replay.metadata);
  }

  /** A database must have applied this entry, because the log may have none before it. */
  get leastIndex(): number {
    return Math.max(1, this.#replay.snapshotMark?.index ?? 0);
  }

  /** Throws UselessSnapshot unless the member can go on with this database, or StorageCorruptError. Reads no keys. */
  check(storage: Storage): void {
    this.#stateOver(storage);
  }

  /**
   * Resolves when the log durably goes on from the database, which must be durable. Call it once; after a crash it may be called
   * again on the log opened anew. Rejects as {@link check} throws, having changed nothing, or with the log's error.
   */
  async adopt(storage: Storage): Promise<void> {
    const { backend, confState } = this.#stateOver(storage);
    const last = { index: index(backend.appliedIndex), term: term(backend.appliedTerm) };
    if (termAt(this.#replay, last.index) === last.term) return;
    const saved = this.#replay.hardState ?? EMPTY_HARD_STATE;
    const promised = last.term > saved.term ? { term: last.term, vote: NO_NODE } : saved;
    const hardState = { term: promised.term, vote: promised.vote, commit: last.index };
    const marker = { ...last, confState: Buffer.from(confStateJson(confState)) };
    await new Promise<void>((resolve, reject) => {
      this.#wal.replaceWithSnapshot(marker, hardState, (error) => (error === null ? resolve() : reject(error)));
    });
    this.#wal.release(marker.index);
  }

  close(): void {
    this.#wal.close();
  }

  #stateOver(storage: Storage): AppliedState {
    const { clock, log } = this.#platform;
    const { clusterId, memberId } = this.identity;
    const state = new AppliedState(storage, { ...UNUSED_LEASE_TIMING, clusterId, clock, log });
    const { appliedIndex, appliedTerm } = state.backend;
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

/** The state is only looked at, so the times of its leases do not matter. */
const UNUSED_LEASE_TIMING: Pick<AppliedStateOptions, "electionTicks" | "heartbeatMs" | "leaseCheckpointMs"> = {
  electionTicks: 10,
  heartbeatMs: 100,
  leaseCheckpointMs: null,
};
