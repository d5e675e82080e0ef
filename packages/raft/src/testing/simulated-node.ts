/**
 * A simulated member for randomized tests. It consists of a RawNode, a disk that loses unsynced writes, and a state
 * machine that hashes all applied entries. It defers work as long as the contract in raw-node.ts allows: disk writes
 * and applies stay queued until the test randomly picks them.
 */
import { NO_BYTES, silentLog } from "@quorate/platform";
import type { SeededRandom } from "@quorate/platform/simulated";
import { confChangeOf } from "../codec.ts";
import type { RaftConfig } from "../config.ts";
import { InvalidConfChange, UnknownPeer } from "../errors.ts";
import { isLocalThread, type Message, MessageType, type Snapshot } from "../message.ts";
import { RawNode } from "../raw-node.ts";
import { EMPTY_HARD_STATE, MemoryLogStorage } from "../storage.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  type Entry,
  EntryType,
  type HardState,
  type Index,
  type NodeId,
  type Term,
} from "../types.ts";
import type { SafetyChecker } from "./safety-checker.ts";

export type SimulatedSettings = Pick<
  RaftConfig,
  | "asyncStorageWrites"
  | "preVote"
  | "checkQuorum"
  | "stepDownOnRemoval"
  | "maxSizePerMessageBytes"
  | "maxCommittedSizePerReadyBytes"
  | "maxUncommittedSizeBytes"
  | "maxInflightMessages"
>;

/** The state of the simulated state machine at one applied index. */
interface Applied {
  readonly index: Index;
  readonly hash: number;
  readonly confState: ConfState;
}

/**
 * A simulated log storage. On a restart it reports the membership configuration of the persisted state machine, instead
 * of that of the last snapshot.
 */
class SimulatedStorage extends MemoryLogStorage {
  confState: ConfState;

  constructor(confState: ConfState) {
    super();
    this.confState = confState;
  }

  override initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    return { hardState: super.initialState().hardState, confState: this.confState };
  }
}

export class SimulatedNode {
  readonly id: NodeId;
  readonly settings: SimulatedSettings;
  readonly #random: SeededRandom;
  readonly #history: SafetyChecker;
  readonly #sendToPeer: (message: Message) => void;
  readonly #storage: SimulatedStorage;
  /**
   * The hard state as of the last synced write. A later hard state can differ only in the commit index, and may be lost
   * in a crash.
   */
  #syncedState: HardState = EMPTY_HARD_STATE;
  #applied: Applied;
  /** The stored state machine, from which the node starts again after a crash. */
  #checkpoint: Applied;
  raw: RawNode;
  readonly #appendWork: Message[] = [];
  readonly #applyWork: Message[] = [];

  constructor(
    id: NodeId,
    settings: SimulatedSettings,
    start: Snapshot,
    deps: { random: SeededRandom; history: SafetyChecker; send: (message: Message) => void },
  ) {
    this.id = id;
    this.settings = settings;
    this.#random = deps.random;
    this.#history = deps.history;
    this.#sendToPeer = deps.send;
    this.#storage = new SimulatedStorage(start.metadata.confState);
    if (start.metadata.index > 0) this.#storage.applySnapshot(start);
    this.#applied = { index: start.metadata.index, hash: 0, confState: start.metadata.confState };
    this.#checkpoint = this.#applied;
    this.raw = this.#boot();
  }

  get appliedIndex(): Index {
    return this.#applied.index;
  }

  get storage(): MemoryLogStorage {
    return this.#storage;
  }

  /** Simulates a crash: discards all unsynced state, and restarts the node from its durable state. */
  crash(): void {
    this.#appendWork.length = 0;
    this.#applyWork.length = 0;
    this.#applied = this.#checkpoint;
    const stored = this.#random.oneIn(2) ? this.#syncedState : this.#storage.initialState().hardState;
    // Raise the commit index to the applied index. Applied entries must have been committed, even if the crash lost the
    // stored commit index.
    const commit = Math.max(stored.commit, this.#applied.index) as Index;
    this.#storage.setHardState({ ...stored, commit });
    this.#storage.confState = this.#applied.confState;
    this.raw = this.#boot();
  }

  hasWork(): boolean {
    return this.raw.hasReady() || this.#appendWork.length > 0 || this.#applyWork.length > 0;
  }

  /** Performs one randomly chosen pending task. */
  work(): void {
    const choices: (() => void)[] = [];
    if (this.raw.hasReady()) choices.push(() => this.#handleReady());
    if (this.#appendWork.length > 0) choices.push(() => this.#processAppend(this.#appendWork.shift()!));
    if (this.#applyWork.length > 0) choices.push(() => this.#processApply(this.#applyWork.shift()!));
    if (choices.length > 0) this.#random.pick(choices)();
  }

  /** Persists the state machine, and sometimes compacts the log up to it. */
  checkpoint(): void {
    this.#checkpoint = this.#applied;
    const { index, hash, confState } = this.#applied;
    if (index <= this.#storage.snapshot().metadata.index || index < this.#storage.firstIndex()) return;
    const data = new Uint8Array(4);
    new DataView(data.buffer).setUint32(0, hash);
    this.#storage.createSnapshot(index, confState, data);
    const cut = (index - this.#random.below(4)) as Index;
    if (cut >= this.#storage.firstIndex()) this.#storage.compact(cut);
  }

  #boot(): RawNode {
    return new RawNode({
      ...this.settings,
      id: this.id,
      electionTicks: 5,
      heartbeatTicks: 1,
      storage: this.#storage,
      applied: this.#applied.index,
      maxInflightBytes: 0,
      readOnly: "safe",
      disableProposalForwarding: false,
      forwardInTerm: true,
      giveWay: true,
      maxSizePerRepeatedProbeBytes: 1,
      disableConfChangeValidation: false,
      random: this.#random,
      log: silentLog,
    });
  }

  #handleReady(): void {
    const ready = this.raw.ready();
    for (const state of ready.readStates) this.#history.readCompleted(state.requestContext, state.index);
    if (this.settings.asyncStorageWrites) {
      for (const message of ready.messages) this.#route(message);
      return;
    }
    // The simulation never crashes a node between the following steps. Such a crash would have the same effect as a
    // crash before this Ready, or before the state machine is next persisted.
    this.#persist(ready.hardState, ready.entries, ready.snapshot, ready.mustSync);
    for (const message of ready.messages) this.#route(message);
    this.#applyAll(ready.committedEntries);
    this.raw.advance(ready);
  }

  #route(message: Message): void {
    if (!isLocalThread(message.to)) this.#deliver(message);
    else if (message.type === MessageType.StorageAppend) this.#appendWork.push(message);
    else this.#applyWork.push(message);
  }

  #deliver(message: Message): void {
    if (message.to !== this.id) {
      this.#sendToPeer(message);
      return;
    }
    try {
      this.raw.step(message);
    } catch (error) {
      // Ignore UnknownPeer. It means that the node has applied its own removal from the cluster in the meantime, and so
      // rejects the responses that it addressed to itself.
      if (!(error instanceof UnknownPeer)) throw error;
    }
  }

  #processAppend(work: Message): void {
    const { term, vote, commit } = work;
    const state = term === 0 ? null : { term, vote, commit };
    const hasVoteChanged = state !== null && (term !== this.#syncedState.term || vote !== this.#syncedState.vote);
    this.#persist(state, work.entries, work.snapshot, work.entries.length > 0 || hasVoteChanged);
    for (const response of work.responses) this.#deliver(response);
  }

  #processApply(work: Message): void {
    this.#applyAll(work.entries);
    for (const response of work.responses) this.#deliver(response);
  }

  #persist(state: HardState | null, entries: readonly Entry[], snapshot: Snapshot | null, mustSync: boolean): void {
    if (state !== null) this.#storage.setHardState(state);
    if (snapshot !== null) {
      this.#storage.applySnapshot(snapshot);
      const { index, confState } = snapshot.metadata;
      const hash = new DataView(snapshot.data.buffer, snapshot.data.byteOffset).getUint32(0);
      this.#history.stateReached(index, hash);
      this.#applied = { index, hash, confState };
      this.#checkpoint = this.#applied;
    }
    this.#storage.append(entries);
    for (const entry of entries) this.#history.entryStored(entry, this.#storage.term((entry.index - 1) as Index));
    if (mustSync || snapshot !== null) this.#syncedState = this.#storage.initialState().hardState;
  }

  #applyAll(entries: readonly Entry[]): void {
    for (const entry of entries) {
      // Skip the entry if a snapshot already covers it. A snapshot can be applied while the entry is waiting in the
      // apply queue.
      if (entry.index <= this.#applied.index) continue;
      let confState = this.#applied.confState;
      if (entry.type !== EntryType.Normal) confState = this.#applyConfChange(entry, confState);
      const hash = mix(this.#applied.hash, entry);
      this.#history.stateReached(entry.index, hash);
      this.#history.entryCommitted(entry);
      this.#applied = { index: entry.index, hash, confState };
    }
  }

  /**
   * Applies a configuration change. If the change is illegal, returns `before`, so every node keeps its current
   * configuration. An illegal change is not replaced with an empty change.
   */
  #applyConfChange(entry: Entry, before: ConfState): ConfState {
    try {
      return this.raw.applyConfChange(confChangeOf(entry));
    } catch (error) {
      if (error instanceof InvalidConfChange) return before;
      throw error;
    }
  }
}

function mix(hash: number, entry: Entry): number {
  let mixed = Math.imul(hash ^ entry.index, 0x01000193);
  mixed = Math.imul(mixed ^ entry.term, 0x01000193);
  for (const byte of entry.data) mixed = Math.imul(mixed ^ byte, 0x01000193);
  return mixed >>> 0;
}

/** The state of a node that is yet to join: no entries and no configuration. */
export const BLANK: Snapshot = {
  data: NO_BYTES,
  metadata: { confState: EMPTY_CONF_STATE, index: 0 as Index, term: 0 as Term },
};
