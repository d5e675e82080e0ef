/**
 * Passes committed entries to the state machine in order, and tracks the applied index. Entries that take longer than
 * one event-loop turn to apply continue in the following turns, and later committed entries wait.
 */

import type { Timers } from "@quorate/platform";
import type { Entry, Message, RawNode } from "@quorate/raft";
import type { ConsensusCallbacks } from "./consensus-callbacks.ts";

export interface ApplyQueueDeps {
  readonly raft: RawNode;
  readonly timers: Timers;
  readonly callbacks: Pick<ConsensusCallbacks, "apply">;
  readonly isStopped: () => boolean;
  /** Called when an applied entry has a different term than the previously applied entry. */
  readonly termBegan: () => void;
  /**
   * Called in the next event-loop turn if committed entries are still unapplied. The callback must call
   * {@link ApplyQueue.applySlice}.
   */
  readonly continueApplying: () => void;
}

export class ApplyQueue {
  readonly #raft: RawNode;
  readonly #timers: Timers;
  readonly #callbacks: ApplyQueueDeps["callbacks"];
  readonly #isStopped: () => boolean;
  readonly #termBegan: () => void;
  readonly #continueApplying: () => void;
  /** Queue of messages with committed entries. `#appliedCount` entries of the first message are already applied. */
  #applying: Message[] = [];
  #appliedCount = 0;
  #isApplyScheduled = false;
  #isApplyBlocked = false;
  #appliedIndex: number;
  #appliedTerm = 0;

  constructor(deps: ApplyQueueDeps, appliedIndex: number) {
    this.#raft = deps.raft;
    this.#timers = deps.timers;
    this.#callbacks = deps.callbacks;
    this.#isStopped = deps.isStopped;
    this.#termBegan = deps.termBegan;
    this.#continueApplying = deps.continueApplying;
    this.#appliedIndex = appliedIndex;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** The term of the last applied entry; 0 if none was applied since the start. */
  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /**
   * True while a single entry is so slow to apply that it has already taken a whole event-loop turn and is still not
   * finished.
   */
  get isApplyBlocked(): boolean {
    return this.#isApplyBlocked;
  }

  /** Queues a message with committed entries, and starts to apply them unless earlier entries are still queued. */
  add(message: Message): void {
    this.#applying.push(message);
    if (this.#applying.length === 1) this.applySlice();
  }

  /**
   * Applies committed entries until the work budget (how much work one event-loop turn may do) is spent. The remaining
   * entries are applied in later turns.
   */
  applySlice(): void {
    // Apply no entries while a snapshot is pending, because the snapshot is about to replace the state.
    while (this.#applying.length > 0 && !this.#isStopped() && this.#raft.pendingSnapshotIndex === 0) {
      const { entries, responses } = this.#applying[0]!;
      const before = this.#appliedCount;
      const count = this.#callbacks.apply(entries, before);
      this.#isApplyBlocked = count === before;
      if (count > before) this.#appliedTo(entries[count - 1]!);
      if (count < entries.length) {
        this.#appliedCount = count;
        this.#scheduleApply();
        return;
      }
      this.#appliedCount = 0;
      this.#applying.shift();
      for (const response of responses) this.#raft.step(response);
    }
  }

  /**
   * Advances the applied index to the index of an installed snapshot, and discards the queued entries that the snapshot
   * covers. The discarded entries are reported to Raft as applied, because Raft still expects that report.
   */
  skipTo(snapshotIndex: number): void {
    const passed = this.#applying;
    this.#applying = [];
    this.#appliedCount = 0;
    this.#isApplyBlocked = false;
    for (const { responses } of passed) for (const response of responses) this.#raft.step(response);
    this.#appliedIndex = snapshotIndex;
  }

  #scheduleApply(): void {
    if (this.#isApplyScheduled) return;
    this.#isApplyScheduled = true;
    this.#timers.nextTurn(this.#applyNext);
  }

  readonly #applyNext = (): void => {
    this.#isApplyScheduled = false;
    if (!this.#isStopped()) this.#continueApplying();
  };

  #appliedTo({ index, term }: Entry): void {
    this.#appliedIndex = index;
    if (term === this.#appliedTerm) return;
    this.#appliedTerm = term;
    this.#termBegan();
  }
}
