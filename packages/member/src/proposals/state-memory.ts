/**
 * Accounts for the memory of a member's keys, history and leases, which memory-budget.ts bounds.
 * space-quota.ts rejects puts by it. A range delete is checked here, because it needs memory before it frees any: each
 * key gets a tombstone in the index. Once committed, such a delete would end every member, and again at each restart.
 */

import { StatusCode } from "@quorate/api";
import { DELETE_TOO_LARGE, SMALL_DELETE_BYTES, SMALLEST_DELETE_LIMIT_KEYS } from "@quorate/health";
import { DELETED_KEY_BYTES, type DeleteRangeInput, deleteFits, type TxnInput, walkOps } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { MemoryBudget, type StateLimits } from "./memory-budget.ts";

type State = Pick<StateMachine, "lessor" | "store">;

/** A state within this distance of a measured limit is near it. */
const NEAR_BYTES = 8 * 1024 * 1024;
/** What a lease takes for a moment, when a snapshot or a new manifest makes about five copies of its row of 23 bytes. */
const COPIED_LEASE_BYTES = 128;
const UNLIMITED: StateLimits = { totalBytes: Number.POSITIVE_INFINITY, leaseBytes: Number.POSITIVE_INFINITY };

export class StateMemory {
  readonly #state: State;
  readonly #budget: MemoryBudget;
  readonly #limits: StateLimits;
  /**
   * The size up to which deletes may grow the state while it exceeds a measured limit, and the revision whose compaction
   * renews that allowance. Otherwise null.
   */
  #allowance: { readonly untilBytes: number; readonly revision: number } | null = null;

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
    this.#renewAllowance();
  }

  /** The fraction of the limits that is in use. */
  get share(): number {
    return Math.max(this.#calculatedShare(), this.#containerBytes() / this.#budget.measuredBytes);
  }

  /**
   * The share by which a member compacts early, and raises and clears NOSPACE. It ignores a measured limit until that is
   * near, because the last fifth of a container is memory that people use. Hot path: read for every put.
   */
  get pressure(): number {
    const isNearMeasuredLimit = this.#containerBytes() > this.#budget.measuredBytes - NEAR_BYTES;
    return isNearMeasuredLimit ? this.share : this.#calculatedShare();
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
    this.#renewAllowance();
    if (deleteFits(this.#state.store.index, ranges, this.#roomBytes())) return true;
    call.fail(StatusCode.FailedPrecondition, DELETE_TOO_LARGE);
    return false;
  }

  /** The calculated limits leave so much free that the garbage of one lease is collected in time for the next. */
  #calculatedShare(): number {
    const { lessor } = this.#state;
    const addressShare = this.#bytesWithExpiryOf(lessor.largestKeyCount) / this.#limits.totalBytes;
    return Math.max(addressShare, lessor.usedBytes / this.#limits.leaseBytes);
  }

  /**
   * The bytes that the state needs in a container, with room for a copy of the lease rows and for the expiry of all
   * leases together. That expiry would use up the margin before its garbage is collected.
   */
  #containerBytes(): number {
    const { attachedKeyCount, count } = this.#state.lessor;
    return this.#bytesWithExpiryOf(attachedKeyCount) + count * COPIED_LEASE_BYTES;
  }

  /** An expiry cannot be refused, so the memory for deleting its keys is set aside. */
  #bytesWithExpiryOf(keyCount: number): number {
    return this.#usedBytes() + Math.max(0, keyCount * DELETED_KEY_BYTES - SMALL_DELETE_BYTES);
  }

  #roomBytes(): number {
    const usedBytes = this.#usedBytes();
    const isMarginRunningOut = usedBytes > this.#budget.measuredBytes + NEAR_BYTES;
    const atOnceBytes = isMarginRunningOut
      ? SMALLEST_DELETE_LIMIT_KEYS * DELETED_KEY_BYTES
      : SMALL_DELETE_BYTES + Math.max(0, this.#budget.bytes - usedBytes);
    if (this.#allowance === null) return atOnceBytes;

    const allowedBytes = Math.max(DELETED_KEY_BYTES, this.#allowance.untilBytes - usedBytes);
    return Math.min(atOnceBytes, allowedBytes);
  }

  /**
   * Small deletes add up until they are compacted, and that compaction needs most of the margin itself. Once it has
   * finished, more deletes get in, so the store can always be freed.
   */
  #renewAllowance(): void {
    const usedBytes = this.#usedBytes();
    if (usedBytes <= this.#budget.measuredBytes) {
      this.#allowance = null;
      return;
    }

    const { revision, finishedCompactRevision } = this.#state.store;
    const isDue = this.#allowance === null || finishedCompactRevision >= this.#allowance.revision;
    if (!isDue) return;

    // The index keeps the memory that a compaction frees, so the state can reach an earlier size again.
    const untilBytes = Math.max(this.#allowance?.untilBytes ?? 0, usedBytes + SMALL_DELETE_BYTES);
    this.#allowance = { untilBytes, revision };
  }

  #usedBytes(): number {
    const { store, lessor } = this.#state;
    // No compaction can remove the keys that were deleted at the compact revision until there is a later revision. If
    // they counted before that, they could block the very write that lets them go.
    const deletedBytes = store.revision > store.compactRevision ? store.index.keptTombstoneBytes : 0;
    return store.index.usedBytes + deletedBytes + lessor.usedBytes;
  }
}
