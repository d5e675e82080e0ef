/**
 * Decides when etcd and the releases without witness support must be kept away from this member. They cannot decode a
 * witness, whether it is in the database or in a Raft entry.
 *
 *   down ── a witness is about to enter the WAL, or is in the applied state ──▶ raised
 *     ▲                                                                            │ the witness is removed
 *     └── the database is flushed, and the Raft log is truncated past the removal ◀┘
 *
 * While the barrier is raised, the peer port rejects such programs, and a marker makes them refuse the data directory.
 * Because of the truncation, a member that joins later gets a snapshot instead of the witness's entries.
 *
 * The WAL writer holds back an entry that describes a witness until the write of the marker has ended.
 */
import { mentionsWitness } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { type Entry, EntryType } from "@quorate/raft";
import { entriesOf, type RaftLogStorage } from "./consensus/raft-log-storage.ts";
import type { WitnessMarker } from "./state-machine/databases.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";

/** Why a program is rejected, in words that suit both its own log and the cluster's. */
export const WITNESS_UNSUPPORTED =
  "the cluster has a witness, which etcd and earlier Quorate releases do not support: run the cluster's release, or remove the witness";

interface WitnessBarrierDeps {
  readonly state: Pick<StateMachine, "backend" | "membership" | "truncateLogUpTo">;
  readonly logStorage: Pick<RaftLogStorage, "entries" | "firstIndex" | "lastIndex">;
  readonly marker: WitnessMarker | undefined;
  readonly log: Log;
}

export class WitnessBarrier {
  readonly #deps: WitnessBarrierDeps;
  #isRaised: boolean;
  /** No entry after this index describes a witness. */
  #lastEntryIndex = 0;
  /** An applied index from which on neither the state nor the Raft log has a witness; null if none is known. */
  #cleanIndex: number | null = null;

  constructor(deps: WitnessBarrierDeps) {
    this.#deps = deps;
    this.#isRaised = deps.marker?.wasPresent === true;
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

  /** Returns the step that must precede the WAL write of these entries; null unless one describes a witness. */
  beforeSave(entries: readonly Entry[]): ((done: () => void) => void) | null {
    // The entries may overwrite an uncommitted one that describes a witness.
    if (entries.length > 0) this.#lastEntryIndex = Math.min(this.#lastEntryIndex, entries[0]!.index - 1);
    const last = entries.findLast(describesWitness);
    if (last === undefined) return null;
    this.#lastEntryIndex = last.index;
    return (done) => this.#raise(done);
  }

  /** Call when a snapshot has replaced the applied state and the Raft log. */
  stateReplaced(): void {
    this.#lastEntryIndex = 0;
    if (this.#deps.state.membership.witness !== null) this.#raise();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const { state, marker, log } = this.#deps;
    if (!this.#isRaised || state.membership.witness !== null) return;
    if (state.backend.appliedIndex < this.#lastEntryIndex) return;
    this.#cleanIndex ??= state.backend.appliedIndex;
    if (!state.truncateLogUpTo(this.#cleanIndex)) return;
    this.#isRaised = false;
    marker?.remove(() => log.info("the data holds no witness any more, so etcd and earlier releases are admitted"));
  }

  #raise(done: () => void = () => {}): void {
    const { marker } = this.#deps;
    this.#isRaised = true;
    this.#cleanIndex = null;
    if (marker === undefined) done();
    else marker.write(done);
  }
}

function describesWitness({ type, data }: Entry): boolean {
  return type === EntryType.ConfChange && mentionsWitness(data);
}
