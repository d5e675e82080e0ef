/**
 * How a follower takes over the leader's whole state. The leader sends a snapshot when its log no longer holds the entries that
 * the follower needs next.
 *
 *   leader ~~file~~▶ receive ─▶ a database beside ours ─▶ the state over it ─▶ raft ─▶ install: log, then state ─▶ serving
 *
 *  1. server/src/peers/snapshot-receiver.ts writes what arrives into a file and, once that is complete, calls {@link receive}.
 *  2. The file becomes a database of its own, beside the one in use (state-machine/databases.ts). It is refused unless it is exactly
 *     at the index that the message names, and its members are those of the message's configuration.
 *  3. Key index, leases, users and everything else are read from it, a millisecond's worth in each turn of the loop. All this
 *     time the old state goes on serving, and a file that turns out to be useless has changed nothing.
 *  4. Raft is shown the message. It takes the snapshot up unless the log has reached that index meanwhile, in which case the
 *     database is removed. From here on no entry is applied to the old state.
 *  5. When the write of the log under way has ended, consensus/wal-writer.ts calls {@link install}. Nothing of the old state is
 *     written any more, and the log begins anew at the snapshot's index.
 *  6. Once that is durable, the new state takes the old one's place within one step of the loop, so that nobody sees half of
 *     it. The owner tells everybody who keeps something of the old state, and the old database is removed.
 *
 * A process that ends before the log has begun anew starts with the old state, afterwards with the new one: the log decides
 * which of the two databases counts (startup/open-member.ts).
 */

import { ascending, type Membership } from "@quorate/membership";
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
import type { MemberOptions } from "../member-options.ts";
import { AppliedState, type AppliedStateOptions, confStateJson } from "../state-machine/applied-state.ts";
import type { Databases } from "../state-machine/databases.ts";
import { readerOver } from "../state-machine/index-checkpoint.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { lacksWritesOf } from "./snapshot-divergence.ts";

/** A snapshot from the leader is of no use to this member. */
export class UselessSnapshot extends Error {
  readonly kind = "UselessSnapshot";
}

export interface SnapshotInstallationDeps {
  readonly databases: Databases;
  readonly consensus: Pick<
    Consensus,
    "appliedIndex" | "commitIndex" | "divergenceIn" | "isInstalling" | "step" | "term"
  >;
  readonly walWriter: Pick<WalWriter, "replace">;
  readonly state: Pick<StateMachine, "abandon" | "backend" | "membership" | "replace" | "store">;
  readonly counters: MemberCounters;
}

export type SnapshotInstallationOptions = Pick<MemberOptions, "applyBudget" | "timers"> & AppliedStateOptions;

export interface SnapshotInstallationCallbacks {
  /** The new state is in force. `old`: the members as they were before. */
  stateReplaced(old: Membership): void;
  /** The snapshot lacks writes that are committed here, and is rejected. Null for an observer, which takes any. */
  readonly diverged: ((error: HistoryDiverged) => void) | null;
}

/** Records read in one turn while the state over a new database is built: about a millisecond. A lower `applyBudget` lowers it. */
const RESTORE_SLICE_RECORDS = 2000;
const FROM_REMOVED = "its sender was removed from the cluster";

export class SnapshotInstallation {
  readonly #deps: SnapshotInstallationDeps;
  readonly #options: SnapshotInstallationOptions;
  readonly #callbacks: SnapshotInstallationCallbacks;
  /** From a file's arrival until its state is installed or refused. */
  #isInProgress = false;
  /** The state of step 3, once it is complete. */
  #received: AppliedState | null = null;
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
   * Takes over the file at `path`, which holds the snapshot that `message` announces, and removes it when it is no longer
   * needed. `done(null)` when raft has heard of the snapshot, whether it takes it up or not; the error says why the snapshot
   * is of no use here. `checkpoint` is the sender's of its key index, which is used if it fits.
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
      // It arrived twice, or too late. Raft tells the leader how far this member is, and that is all.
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
    databases.receive(path, metadata.index, (error, storage) => {
      if (error !== null || storage === null) return this.#reject(error!, done);
      let state: AppliedState;
      try {
        state = this.#stateOver(storage, metadata, checkpoint);
      } catch (cause) {
        throwIfBroken(cause);
        databases.discard(storage);
        return this.#reject(cause as Error, done);
      }
      this.#restore(state, message, done);
    });
  }

  /**
   * Puts the received state, which raft has taken up, in the old one's place; the log begins anew behind it. Calls back when
   * both have happened. Nothing may be saved or applied in between.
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
    walWriter.replace(marker, hardState, () => {
      const old = state.membership;
      state.replace(received, metadata);
      counters.isInstalling = false;
      if (!this.#isStopped) this.#callbacks.stateReplaced(old);
      done();
      log.info("applied snapshot", { "applied-index": metadata.index, "took-ms": clock.monotonicMs() - startedMs });
    });
  }

  /** Nothing is received any more. An installation that has begun comes to its end. */
  stop(): void {
    this.#isStopped = true;
    if (this.#received !== null) this.#discard(this.#received);
  }

  /** The state over the new database: its keys are yet to be read. Throws if it does not fit the message. */
  #stateOver(
    storage: AppliedState["backend"]["storage"],
    metadata: SnapshotMetadata,
    checkpoint?: Uint8Array,
  ): AppliedState {
    const state = new AppliedState(storage, this.#options, checkpoint && readerOver(checkpoint));
    // Installed, it would be refused by the next start.
    if (!state.storageVersion.isSupported) throw new UselessSnapshot(state.storageVersion.unsupportedReason);
    const { appliedIndex, appliedTerm } = state.backend;
    if (appliedIndex !== metadata.index || appliedTerm !== metadata.term) {
      throw new UselessSnapshot(
        `the message announces index ${metadata.index} of term ${metadata.term}, its database is at ${appliedIndex} of term ${appliedTerm}`,
      );
    }
    const listed = state.membership.members().map(({ id }) => id);
    const configured = [...metadata.confState.voters, ...metadata.confState.learners].sort(ascending);
    if (listed.length !== configured.length || listed.some((id, i) => id !== configured[i])) {
      throw new UselessSnapshot("the database lists different members than the message: it belongs to another cluster");
    }
    return state;
  }

  /** Reads the keys, a slice each turn, and then shows raft the snapshot. */
  #restore(state: AppliedState, message: Message, done: (error: Error | null) => void): void {
    const { consensus } = this.#deps;
    const records = Math.min(RESTORE_SLICE_RECORDS, this.#options.applyBudget ?? RESTORE_SLICE_RECORDS);
    const step = (): void => {
      if (this.#isStopped) return;
      try {
        if (state.opening.step(records)) return this.#options.timers.nextTurn(step);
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

  /** Raft cannot tell: the leader's log no longer has the entries that it would compare. */
  #wouldLoseWrites(received: AppliedState, { term }: Message): boolean {
    const { consensus, state } = this.#deps;
    const isNewer = term >= consensus.term && received.backend.appliedIndex > consensus.commitIndex;
    return isNewer && !state.store.isWriting && lacksWritesOf(state, received);
  }

  /** No message from a removed member may reach raft, and the network lets one through while that member is leaving. */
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
