/**
 * Applies the WAL's last entries to a state from which something is lost, and keeps track of the keys whose values that puts in doubt.
 *
 * A plain put has the same effect whatever is lost. A transaction that compares a doubtful key may take the other branch than it did in
 * the member. From then on, and after any entry that may have made a revision there and none here, the revisions may differ too, so
 * that every later condition is in doubt.
 */
import { RaftOp } from "@quorate/api";
import { isSingleKey } from "@quorate/mvcc";
import type { KeyLoss, MergedKeys } from "@quorate/mvcc/salvage";
import type { Entry } from "@quorate/raft";
import { covers, type EntryEffects, effectsOf, isOpenEnd, type KeyRange, keyText } from "./entry-effects.ts";
import { keysWithoutLease, RECREATED_TTL_SECONDS } from "./lost-auth-and-leases.ts";
import type { ScratchState } from "./scratch-state.ts";

type TaintedKeys = Pick<MergedKeys, "losses" | "unnamed" | "isDoubtful">;

export class TaintTrackingReplay {
  /** Those of the merged keys that no later entry has overwritten or deleted. */
  readonly losses: Map<string, KeyLoss>;
  /** Keys that a conditional write may have changed otherwise than here. */
  readonly uncertainKeys: Set<string> = new Set();
  /** Keys that were written, or not, by permissions that may have been other ones. */
  readonly unauthorizedKeys: Set<string> = new Set();
  /** Keys that a plain put or delete has given a known value. */
  readonly settledKeys: Set<string> = new Set();
  /** Leases that were granted here, because a key or a put needs one whose grant may be lost. */
  readonly recreatedLeases: Set<bigint> = new Set();
  readonly #scratch: ScratchState;
  readonly #keys: TaintedKeys;
  #hasDiverged = false;
  #areRowsLost = false;

  constructor(scratch: ScratchState, keys: TaintedKeys) {
    this.#scratch = scratch;
    this.#keys = keys;
    this.losses = new Map(keys.losses);
  }

  /** From here on the state may differ from the member's in any key. With `areRowsLost` also in its leases and permissions. */
  diverge({ areRowsLost }: { readonly areRowsLost: boolean }): void {
    this.#hasDiverged = true;
    if (!areRowsLost || this.#areRowsLost) return;
    this.#areRowsLost = true;
    // Now, so that a later entry that revokes one of these leases deletes its keys.
    const { state } = this.#scratch;
    for (const [lease, keys] of keysWithoutLease(state)) {
      this.#recreate(lease);
      for (const key of keys) state.lessor.attach(lease, Buffer.from(key, "latin1"));
    }
  }

  /** The entry is not applied here, but the state may have only a part of what it did. */
  taint(entry: Entry): void {
    for (const key of this.#writtenKeys(effectsOf(entry))) this.uncertainKeys.add(key);
  }

  apply(entry: Entry): void {
    const effects = effectsOf(entry);
    const { op, conditions, puts, deletes } = effects;
    const written = this.#writtenKeys(effects);
    const isDoubtful = (range: KeyRange): boolean => this.#isTainted(range);
    const lacksLease = this.#areRowsLost && this.#provideLeases(effects);
    const isConditionTainted = conditions.length > 0 && (this.#hasDiverged || conditions.some(isDoubtful));
    // Under authentication a put with a lease needs the permission for the lease's other keys.
    const isUncertain =
      isConditionTainted || lacksLease || (this.#areRowsLost && puts.some(({ lease }) => lease !== 0n));
    const mayShiftRevisions = deletes.some(isDoubtful) || (op === RaftOp.LeaseRevoke && this.#hasTaintedKeys);
    if ((isUncertain && written.length > 0) || mayShiftRevisions) this.#hasDiverged = true;
    const error = this.#scratch.apply(entry);
    const isSettled = !isUncertain && conditions.length === 0 && error === null && op !== RaftOp.Txn;
    for (const key of written) {
      if (isUncertain) this.uncertainKeys.add(key);
      else if (this.#areRowsLost) this.unauthorizedKeys.add(key);
      if (!isSettled) continue;
      this.settledKeys.add(key);
      this.losses.delete(key);
      this.uncertainKeys.delete(key);
    }
  }

  get #hasTaintedKeys(): boolean {
    return this.#keys.losses.size + this.#keys.unnamed.length > 0;
  }

  /** A key that was overwritten since stays doubtful here: its version and its create revision may be wrong. */
  #isTainted({ key, rangeEnd }: KeyRange): boolean {
    return isSingleKey(rangeEnd) ? this.#keys.isDoubtful(keyText(key)) : this.#hasTaintedKeys;
  }

  /** Returns whether a lease was missing. */
  #provideLeases({ puts }: EntryEffects): boolean {
    const { lessor } = this.#scratch.state;
    const missing = new Set(puts.map(({ lease }) => lease).filter((lease) => lease !== 0n && !lessor.exists(lease)));
    for (const lease of missing) this.#recreate(lease);
    return missing.size > 0;
  }

  #recreate(lease: bigint): void {
    this.#scratch.state.lessor.grant(lease, RECREATED_TTL_SECONDS);
    this.recreatedLeases.add(lease);
  }

  #writtenKeys({ puts, deletes }: EntryEffects): string[] {
    const { index } = this.#scratch.state.store;
    const keys = puts.map(({ key }) => keyText(key));
    for (const range of deletes) {
      if (isSingleKey(range.rangeEnd)) {
        keys.push(keyText(range.key));
        continue;
      }
      for (const lost of this.losses.keys()) if (covers(range, Buffer.from(lost, "latin1"))) keys.push(lost);
      index.walk(range.key, isOpenEnd(range.rangeEnd) ? null : range.rangeEnd, {
        visit: (slot) => {
          const key = Buffer.allocUnsafe(index.keyLength(slot));
          index.copyKey(slot, key, 0);
          keys.push(keyText(key));
          return true;
        },
      });
    }
    return keys;
  }
}
