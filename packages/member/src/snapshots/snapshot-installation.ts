/**
 * Installs the leader's snapshot on a follower. The leader sends one when its Raft log no longer has the entries that
 * the follower needs next.
 *
 *   leader ~~file~~▶ receive ─▶ a second database ─▶ its AppliedState ─▶ Raft ─▶ install: WAL, then state ─▶ serving
 *
 *  1. server/src/peers/snapshot-receiver.ts writes the incoming data to a file and, once it is complete, calls {@link receive}.
 *  2. The file becomes a second database, next to the one in use (state-machine/databases.ts). It is rejected unless its
 *     index and members are exactly those that the message announces. The member tables of an old etcd are corrected first.
 *  3. The key index, leases, users and the rest are loaded from it, about a millisecond per event-loop turn. Meanwhile the
 *     old state keeps serving, and an unusable file changes nothing. The key index is begun during step 2 (early-index.ts).
 *     What does not fit into the memory beside the old state is only checked (snapshot-loading.ts).
 *  4. The message is passed to Raft. Raft accepts the snapshot unless its log has reached that index meanwhile, in which case
 *     the database is removed. From here on, no entry is applied to the old state.
 *  5. When the current WAL write has completed, consensus/wal-writer.ts calls {@link install}. The old state is no longer
 *     written, and the WAL restarts at the snapshot's index.
 *  6. Once that is durable, the new state replaces the old one synchronously, so that no reader sees a mix. Components that
 *     hold parts of the old state are notified, and the old database is removed. If step 3 has left keys, they are loaded
 *     in the same turn, into the memory of the old ones.
 *
 * After a crash before the WAL has restarted, the member starts with the old state, and afterwards with the new one:
 * the WAL determines which database is used (startup/open-member.ts).
 */

import {
  decodeV2Store,
  type MemberList,
  type Membership,
  MembershipConflict,
  membersOfSnapshot,
} from "@quorate/membership";
import { type IndexRestore, type Storage, StorageCorruptError, type TableChange } from "@quorate/mvcc";
import { assert, throwIfBroken } from "@quorate/platform";
import {
  type HardState,
  HistoryDiverged,
  MalformedMessage,
  type Message,
  type Snapshot,
  type SnapshotMetadata,
} from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { WalWriter } from "../consensus/wal-writer.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions, ProcessMemory } from "../member-options.ts";
import {
  AppliedState,
  type AppliedStateOptions,
  confStateJson,
  correctionsOf,
  membershipIn,
  termIn,
} from "../state-machine/applied-state.ts";
import { MemberHalted } from "../state-machine/corruption-tracker.ts";
import type { Databases } from "../state-machine/databases.ts";
import { readerOver } from "../state-machine/index-checkpoint.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { EarlyIndex } from "./early-index.ts";
import { lacksWritesOf } from "./snapshot-divergence.ts";
import { loadingMeter, loadWhatFits } from "./snapshot-loading.ts";

/** This member cannot use a snapshot that it has received. */
export class UselessSnapshot extends Error {
  readonly kind = "UselessSnapshot";
}

export interface SnapshotInstallationDeps {
  readonly databases: Databases;
  readonly consensus: Consensus;
  readonly walWriter: Pick<WalWriter, "replace">;
  readonly state: Pick<
    StateMachine,
    "abandon" | "backend" | "membership" | "replace" | "state" | "store" | "whenLastFlushEnded"
  >;
  readonly counters: MemberCounters;
}

export type SnapshotInstallationOptions = Pick<MemberOptions, "applyBudget" | "processMemory" | "timers"> &
  AppliedStateOptions;

export interface SnapshotInstallationCallbacks {
  /** Called when the new state is installed. `old` is the previous membership. */
  stateReplaced(old: Membership): void;
  /**
   * Called when the snapshot is rejected because it lacks writes that are committed here. Null for an observer, which
   * accepts any snapshot.
   */
  readonly diverged: ((error: HistoryDiverged) => void) | null;
  /** Called when the installed snapshot cannot be loaded. The member has no usable state, and must halt. */
  failed(error: Error): void;
}

/**
 * The number of records loaded from a received database per event-loop turn, about a millisecond of work. A smaller
 * `applyBudget` lowers the number.
 */
const RESTORE_SLICE_RECORDS = 2000;
/** The early index leaves this much memory to the thread that builds the database meanwhile. */
const BUILDING_BYTES = 32 * 1024 * 1024;
const FROM_REMOVED = "its sender was removed from the cluster";
const AMPLE_MEMORY: ProcessMemory = { freeBytes: () => Number.POSITIVE_INFINITY, collectGarbage: () => {} };

export class SnapshotInstallation {
  readonly #deps: SnapshotInstallationDeps;
  readonly #options: SnapshotInstallationOptions;
  readonly #callbacks: SnapshotInstallationCallbacks;
  /** True from the arrival of a file until its state is installed or rejected. */
  #isInProgress = false;
  /** The state of the received snapshot; null until all of it is loaded or checked. */
  #received: AppliedState | null = null;
  /** Null unless a database is being built from a snapshot that came without a checkpoint. */
  #earlyIndex: EarlyIndex | null = null;
  /** The database of an installed snapshot that could not be loaded. */
  #unloadable: Storage | null = null;
  #isStopped = false;

  constructor(
    deps: SnapshotInstallationDeps,
    options: SnapshotInstallationOptions,
    callbacks: SnapshotInstallationCallbacks,
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
  }

  /**
   * Loads a received snapshot and passes `message` to Raft. Takes ownership of the snapshot file at `path`, and removes
   * it when it is no longer needed. Calls `done(null)` once Raft has the message, whether or not it accepts the
   * snapshot, or `done(error)` if the snapshot is unusable. `checkpoint` is a saved copy of the sender's key index,
   * which speeds up loading if it matches the snapshot.
   */
  receive(message: Message, path: string, done: (error: Error | null) => void, checkpoint?: Uint8Array): void {
    const { databases, consensus } = this.#deps;
    if (this.#isFromRemoved(message)) {
      databases.removeFile(path);
      done(new UselessSnapshot(FROM_REMOVED));
      return;
    }
    const metadata = message.snapshot?.metadata;
    if (metadata !== undefined && metadata.index <= consensus.commitIndex && !this.#isStopped) {
      // The snapshot is a duplicate or out of date, so discard the file. Raft will ignore the snapshot, and just report
      // this member's log position to the leader.
      databases.removeFile(path);
      const divergence = this.#callbacks.diverged && consensus.divergenceIn(message);
      if (divergence !== null) {
        done(divergence);
        this.#callbacks.diverged?.(divergence);
        return;
      }
      try {
        consensus.step(message);
      } catch (cause) {
        if (!(cause instanceof MalformedMessage)) throw cause;
        done(cause);
        return;
      }
      done(null);
      return;
    }
    if (this.#isInProgress || this.#isStopped || metadata === undefined) {
      databases.removeFile(path);
      done(
        new UselessSnapshot(
          metadata === undefined ? "the message has no snapshot" : "another snapshot is being installed",
        ),
      );
      return;
    }
    this.#isInProgress = true;
    const meter = loadingMeter(this.#memory, BUILDING_BYTES);
    const pace = { timers: this.#options.timers, sliceRecords: this.#sliceRecords, meter };
    if (checkpoint === undefined) this.#earlyIndex = new EarlyIndex(databases, path, pace);
    databases.receive(path, metadata.index, (error, storage) => {
      const restore = this.#earlyIndex?.finish();
      this.#earlyIndex = null;
      if (error !== null || storage === null) return this.#reject(error!, done);
      const fail = (cause: unknown): void => {
        throwIfBroken(cause);
        databases.discard(storage);
        this.#reject(cause as Error, done);
      };
      this.#correct(storage, message.snapshot!, (failure) => {
        if (failure !== null) return fail(failure);
        let state: AppliedState;
        try {
          state = this.#stateOver(storage, metadata, checkpoint, restore);
        } catch (cause) {
          return fail(cause);
        }
        this.#restore(state, message, done);
      });
    });
  }

  /**
   * Replaces the old state with the received one, which Raft has accepted, and restarts the WAL at its index. Calls
   * back when both are done. Nothing may be saved or applied in between.
   */
  install({ metadata }: Snapshot, hardState: HardState, done: () => void): void {
    const { consensus, walWriter, state, counters } = this.#deps;
    const { log, clock } = this.#options;
    const startedMs = clock.monotonicMs();
    log.info("applying snapshot", {
      "current-applied-index": consensus.appliedIndex,
      "incoming-index": metadata.index,
    });
    const received = this.#take(metadata);
    state.abandon();
    counters.isInstalling = true;
    const marker = { ...metadata, confState: Buffer.from(confStateJson(metadata.confState)) };

    const isLoaded = received.opening.isDone;
    // A flush reads the keys of a large delete from the old index, which must last until then.
    const prepare = (proceed: () => void): void => (isLoaded ? proceed() : state.whenLastFlushEnded(proceed));

    const replaceState = (): void => {
      const failure = isLoaded ? null : this.#loadInPlaceOfOldState(received);
      if (failure !== null) return this.#callbacks.failed(failure);

      const old = state.membership;
      state.replace(received, metadata);
      counters.isInstalling = false;
      if (!this.#isStopped) this.#callbacks.stateReplaced(old);
      done();
      log.info("applied snapshot", { "applied-index": metadata.index, "took-ms": clock.monotonicMs() - startedMs });
    };
    walWriter.replace(marker, hardState, replaceState, prepare);
  }

  /** Rejects further snapshots. An installation that has already begun still completes. */
  stop(): void {
    this.#isStopped = true;
    this.#earlyIndex?.finish();
    if (this.#received !== null) this.#discard(this.#received);
  }

  /** Closes the database that a failed installation has left open, if any. It stays on disk, for the next start. */
  close(done: () => void): void {
    if (this.#unloadable === null) done();
    else this.#unloadable.close(done);
  }

  /** Blocks the event loop, because no request could be served between the two states. */
  #loadInPlaceOfOldState(received: AppliedState): Error | null {
    this.#options.log.warn("too little memory to load the snapshot beside the old keys; pausing to replace them");
    this.#deps.state.state.release();
    this.#memory.collectGarbage();

    try {
      received.loadRest();
      return null;
    } catch (cause) {
      throwIfBroken(cause);
      this.#unloadable = received.backend.storage;
      if (cause instanceof StorageCorruptError) return new MemberHalted(cause);
      return new Error(`cannot load the installed snapshot: ${(cause as Error).message}`, { cause });
    }
  }

  get #memory(): ProcessMemory {
    return this.#options.processMemory ?? AMPLE_MEMORY;
  }

  get #sliceRecords(): number {
    return Math.min(RESTORE_SLICE_RECORDS, this.#options.applyBudget ?? RESTORE_SLICE_RECORDS);
  }

  /**
   * Checks the received database's members against the message, and durably corrects what etcd has stored wrongly.
   * Calls `done` synchronously unless it has to write.
   */
  #correct(storage: Storage, snapshot: Snapshot, done: (error: unknown) => void): void {
    let changes: TableChange[];
    try {
      const { confState, term } = snapshot.metadata;
      changes = correctionsOf(storage, membersIn(storage, snapshot), confState, termIn(storage) || term);
    } catch (cause) {
      return done(cause);
    }
    if (changes.length === 0) return done(null);
    this.#options.log.info("correcting the membership in the leader's snapshot", { rows: changes.length });
    storage.commit({ regions: [], recordCount: 0, drops: new Float64Array(0), changes }, done);
  }

  /**
   * Creates the state for the received database, without loading its keys yet. Throws if the database does not match
   * `metadata`, which the leader's snapshot message announced.
   */
  #stateOver(
    storage: Storage,
    metadata: SnapshotMetadata,
    checkpoint?: Uint8Array,
    restore?: IndexRestore,
  ): AppliedState {
    const state = new AppliedState(storage, this.#options, checkpoint && readerOver(checkpoint), restore);
    // Reject a database format that this server does not support: once installed, the database would be rejected at the
    // next start.
    if (!state.storageVersion.isSupported) throw new UselessSnapshot(state.storageVersion.unsupportedReason);
    const { appliedIndex, appliedTerm } = state.backend;
    if (appliedIndex !== metadata.index || appliedTerm !== metadata.term) {
      throw new UselessSnapshot(
        `the message announces index ${metadata.index} of term ${metadata.term}, its database is at ${appliedIndex} of term ${appliedTerm}`,
      );
    }
    return state;
  }

  /**
   * Loads the received database's keys, one batch per event-loop turn, and then passes the snapshot message to Raft.
   */
  #restore(state: AppliedState, message: Message, done: (error: Error | null) => void): void {
    const { consensus } = this.#deps;
    const loading = loadWhatFits(state, this.#memory, this.#sliceRecords);
    const step = (): void => {
      if (this.#isStopped) return;
      try {
        if (!loading.next().done) return this.#options.timers.nextTurn(step);
        if (this.#isFromRemoved(message)) throw new UselessSnapshot(FROM_REMOVED);
      } catch (cause) {
        throwIfBroken(cause);
        this.#discard(state);
        return this.#reject(cause as Error, done);
      }
      if (this.#callbacks.diverged !== null && this.#wouldLoseWrites(state, message)) {
        const error = new HistoryDiverged(message.from, message.term, consensus.commitIndex);
        this.#discard(state);
        this.#reject(error, done);
        return this.#callbacks.diverged(error);
      }
      this.#received = state;
      try {
        consensus.step(message);
      } catch (cause) {
        if (!(cause instanceof MalformedMessage)) throw cause;
        this.#discard(state);
        return this.#reject(cause, done);
      }
      if (!consensus.isInstalling(message.snapshot!.metadata.index)) this.#discard(state);
      done(null);
    };
    step();
  }

  /**
   * True if the snapshot lacks writes that this member has already applied. Raft cannot detect the missing writes,
   * because the leader's log no longer has the entries to compare.
   */
  #wouldLoseWrites(received: AppliedState, { term }: Message): boolean {
    const { consensus, state } = this.#deps;
    const isNewer = term >= consensus.term && received.backend.appliedIndex > consensus.commitIndex;
    return isNewer && !state.store.isWriting && lacksWritesOf(state, received);
  }

  /**
   * True if the snapshot's sender was removed from the cluster. Messages from a removed member must not reach Raft, but
   * the network still delivers them until that member is disconnected.
   */
  #isFromRemoved({ from }: Message): boolean {
    return this.#deps.state.membership.isRemoved(from);
  }

  #take(metadata: SnapshotMetadata): AppliedState {
    const state = this.#received;
    assert(
      state !== null && state.backend.appliedIndex === metadata.index,
      "Raft installs the snapshot that it was given",
    );
    this.#received = null;
    this.#isInProgress = false;
    state.confState = metadata.confState;
    return state;
  }

  #reject(error: Error, done: (error: Error | null) => void): void {
    this.#isInProgress = false;
    this.#options.log.warn("failed to install a snapshot from the leader", { error });
    done(error);
  }

  #discard(state: AppliedState): void {
    this.#received = null;
    this.#isInProgress = false;
    this.#deps.databases.discard(state.backend.storage);
  }
}

/** Returns the members at the snapshot's index. Throws UselessSnapshot, or the errors of `Membership.load`. */
function membersIn(storage: Storage, { data, metadata: { confState } }: Snapshot): MemberList {
  const tables = membershipIn(storage);
  const { clusterVersion, witness } = tables;
  const v2Store = data.length === 0 ? null : decodeV2Store(data);
  if (v2Store !== null && v2Store.userPaths.length > 0) {
    throw new UselessSnapshot("the leader has keys, users or roles of etcd's v2 API, which would be lost: delete them");
  }
  const voters = confState.voters.filter((id) => id !== witness?.id);
  try {
    if (witness !== null && voters.length === confState.voters.length) {
      throw new MembershipConflict("Raft does not know the witness");
    }
    return membersOfSnapshot({
      tables: tables.list(),
      clusterVersion,
      snapshot: { ...confState, voters },
      // Quorate's tables are right, and its v2 store may be of a later moment.
      v2Store: v2Store?.isByEtcd === true ? v2Store : null,
    });
  } catch (cause) {
    if (!(cause instanceof MembershipConflict)) throw cause;
    throw new UselessSnapshot(`the database lists different members than the message: ${cause.message}`);
  }
}
