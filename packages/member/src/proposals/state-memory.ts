/**
 * Accounts for the memory of a member's keys, history and leases, which memory-budget.ts bounds.
 * space-quota.ts rejects puts by it. A range delete is checked here, because it needs memory before it frees any: each
 * key gets a tombstone in the index. Once committed, such a delete would end every member, and again at each restart.
 */

import { StatusCode } from "@quorate/api";
import { ALWAYS_DELETABLE_KEYS, SMALL_DELETE_BYTES } from "@quorate/health";
import { DELETED_KEY_BYTES, type DeleteRangeInput, deleteFits, type TxnInput, walkOps } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { MemoryBudget, type StateLimits } from "./memory-budget.ts";

/** The error for a delete that does not fit. */
export const DELETE_TOO_LARGE =
  'too little memory to delete so many keys at once: delete smaller ranges and compact, or run "quorate space free PREFIX"';

type State = Pick<StateMachine, "lessor" | "store">;

/** A state within this distance of a measured limit is near it. */
const NEAR_BYTES = 8 * 1024 * 1024;
const UNLIMITED: StateLimits = { totalBytes: Number.POSITIVE_INFINITY, leaseBytes: Number.POSITIVE_INFINITY };

export class StateMemory {
  readonly #state: State;
  readonly #budget: MemoryBudget;
  readonly #limits: StateLimits;

  constructor(state: State, limits: StateLimits = UNLIMITED) {
    this.#state = state;
    this.#budget = new MemoryBudget(limits);
    this.#limits = limits;
  }

  /** The limits in force, for the log. */
  get limits(): Record<string, number> {
    return { totalBytes: this.#budget.bytes, leaseBytes: this.#limits.leaseBytes };
  }

  /** Keeps the budget current. Call about twice a second. */
  check(): void {
    this.#budget.check(this.#usedBytes());
  }

  /** The fraction of the limits that is in use. */
  get share(): number {
    return this.#shareOf(this.#neededBytes(), this.#budget.bytes);
  }

  /**
   * The share by which a member compacts early, and raises and clears NOSPACE. It ignores a measured limit until that is
   * near, because the last fifth of a container is memory that people use. Hot path: read for every put.
   */
  get pressure(): number {
    const neededBytes = this.#neededBytes();
    const isNearMeasuredLimit = neededBytes > this.#budget.measuredBytes - NEAR_BYTES;
    return this.#shareOf(neededBytes, isNearMeasuredLimit ? this.#budget.bytes : this.#limits.totalBytes);
  }

  /** True if some delete might not fit. */
  get limitsDeletes(): boolean {
    return this.#state.store.index.liveKeyCount * DELETED_KEY_BYTES > this.#roomBytes();
  }

  /** True if the memory suffices for the deletes of this txn, in both branches. Otherwise fails the call. */
  admitsTxn(call: ServerCall, txn: TxnInput): boolean {
    if (!this.limitsDeletes) return true;

    const ranges: DeleteRangeInput[] = [];
    walkOps(txn, { deleteRange: (range) => ranges.push(range) > 0 });
    return this.admitsDelete(call, ranges);
  }

  /** True if the memory suffices to delete these ranges at once. Otherwise fails the call. */
  admitsDelete(call: ServerCall, ranges: readonly DeleteRangeInput[]): boolean {
    if (deleteFits(this.#state.store.index, ranges, this.#roomBytes())) return true;
    call.fail(StatusCode.FailedPrecondition, DELETE_TOO_LARGE);
    return false;
  }

  #shareOf(neededBytes: number, totalBytes: number): number {
    return Math.max(neededBytes / totalBytes, this.#state.lessor.usedBytes / this.#limits.leaseBytes);
  }

  /** An expiry cannot be refused, and all leases may expire together, so the memory for that is set aside. */
  #neededBytes(): number {
    const revocationBytes = this.#state.lessor.attachedKeyCount * DELETED_KEY_BYTES;
    return this.#usedBytes() + Math.max(0, revocationBytes - SMALL_DELETE_BYTES);
  }

  #roomBytes(): number {
    const usedBytes = this.#usedBytes();
    // Small deletes without a compaction between them add up.
    const isMarginRunningOut = usedBytes > this.#budget.measuredBytes + NEAR_BYTES;
    if (isMarginRunningOut) return ALWAYS_DELETABLE_KEYS * DELETED_KEY_BYTES;

    return SMALL_DELETE_BYTES + Math.max(0, this.#budget.bytes - usedBytes);
  }

  #usedBytes(): number {
    const { store, lessor } = this.#state;
    // No compaction can remove the keys that were deleted at the compact revision until there is a later revision. If
    // they counted before that, they could block the very write that lets them go.
    const deletedBytes = store.revision > store.compactRevision ? store.index.keptTombstoneBytes : 0;
    return store.index.usedBytes + deletedBytes + lessor.usedBytes;
  }
}
