/**
 * Decides when etcd must be kept away from this member. It cannot decode a witness, whether in the database or in a
 * Raft entry.
 *
 *   down ── a witness is about to enter the WAL, or is in the applied state ──▶ raised
 *     ▲                                                                            │ the witness is removed
 *     └── the database is flushed, and the Raft log is truncated past the removal ◀┘
 *
 * While the barrier is raised, the peer port rejects etcd. Because of the truncation, a member that joins later gets a
 * snapshot instead of the witness's entries.
 */
import { mentionsWitness } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { type Entry, EntryType } from "@quorate/raft";
import { entriesOf, type RaftLogStorage } from "./consensus/raft-log-storage.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";

/** Why a program is rejected, in words that suit both its own log and the cluster's. */
export const WITNESS_UNSUPPORTED =
  "the cluster has a witness, which etcd does not support: run Quorate, or remove the witness";

interface WitnessBarrierDeps {
  readonly state: Pick<StateMachine, "backend" | "membership" | "truncateLogUpTo">;
  readonly logStorage: Pick<RaftLogStorage, "entries" | "firstIndex" | "lastIndex">;
  readonly log: Log;
}

export class WitnessBarrier {
  readonly #deps: WitnessBarrierDeps;
  #isRaised = false;
  /** No entry after this index describes a witness. */
  #lastEntryIndex = 0;
  /** An applied index from which on neither the state nor the Raft log has a witness; null if none is known. */
  #cleanIndex: number | null = null;

  constructor(deps: WitnessBarrierDeps) {
    this.#deps = deps;
  }

  get isRaised(): boolean {
    return this.#isRaised || this.#deps.state.membership.witness !== null;
  }

  /** Call before the member applies or writes any entry. */
  start(): void {
    const { logStorage, state } = this.#deps;
    this.#lastEntryIndex = entriesOf(logStorage).findLast(describesWitness)?.index ?? 0;
    if (this.#lastEntryIndex > 0 || state.membership.witness !== null) this.#raise();
  }

  /** Call before these entries are written to the WAL. */
  beforeSave(entries: readonly Entry[]): void {
    // The entries may overwrite an uncommitted one that describes a witness.
    if (entries.length > 0) this.#lastEntryIndex = Math.min(this.#lastEntryIndex, entries[0]!.index - 1);
    const last = entries.findLast(describesWitness);
    if (last === undefined) return;

    this.#lastEntryIndex = last.index;
    this.#raise();
  }

  /** Call when a snapshot has replaced the applied state and the Raft log. */
  stateReplaced(): void {
    this.#lastEntryIndex = 0;
    if (this.#deps.state.membership.witness !== null) this.#raise();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const { state, log } = this.#deps;
    if (!this.#isRaised || state.membership.witness !== null) return;
    if (state.backend.appliedIndex < this.#lastEntryIndex) return;
    this.#cleanIndex ??= state.backend.appliedIndex;
    if (!state.truncateLogUpTo(this.#cleanIndex)) return;
    this.#isRaised = false;
    log.info("the data holds no witness any more, so etcd is admitted");
  }

  #raise(): void {
    this.#isRaised = true;
    this.#cleanIndex = null;
  }
}

function describesWitness({ type, data }: Entry): boolean {
  return type === EntryType.ConfChange && mentionsWitness(data);
}
