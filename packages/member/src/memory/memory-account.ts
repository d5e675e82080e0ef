/**
 * The one account of what clients make a member keep in memory. The services ask it before a request has any effect.
 *
 *   keys, history          the key index, and for each live key the tombstone that its deletion will need
 *   leases, users, roles   their objects, and a quarter more for garbage
 *   watchers               the same
 *   pending writes         what they will add once they are applied
 *
 * Connections, open calls and their buffers come and go too fast to raise an alarm. They are limited by what the account leaves.
 *
 * The charges are read from the state itself, so they include what other members admitted, and none can leak.
 * memory-capacity.ts says how much the account may hold. When it is full, proposals/space-quota.ts raises NOSPACE, because
 * every member must apply what any member admits. Applying an entry never depends on the account.
 *
 * Guarantees (memory-account.test.ts):
 * - within the capacity, the memory for every delete and every expiry is set aside;
 * - watchers alone never fill the account, so they cannot stop the cluster's writes;
 * - a full member admits some watchers, some users and some deletes, so that it can be read, administered and freed.
 */

import { NEARLY_FULL, SMALL_DELETE_BYTES } from "@quorate/health";
import { attachedKeyBytes, LEASE_BYTES } from "@quorate/lease";
import {
  DELETED_KEY_BYTES,
  type DeleteRangeInput,
  deleteFits,
  newKeyBytes,
  type TxnInput,
  walkOps,
} from "@quorate/mvcc";
import type { LogFields } from "@quorate/platform";
import type { Proposals } from "../proposals/proposals.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type Balance, MemoryCapacity, type MemoryLimits, UNLIMITED_MEMORY } from "./memory-capacity.ts";

export interface MemoryAccountDeps {
  readonly state: Pick<StateMachine, "auth" | "hub" | "lessor" | "store">;
  readonly proposals: Pick<Proposals, "chargedBytes">;
}

/** Objects grow by up to a quarter between two full collections (host/src/system/garbage-pacer.ts). */
const GARBAGE_SHARE = 1 / 4;
/** Watchers may take this share of what the replicated state leaves of the budget. */
const WATCHERS_SHARE = 1 / 2;
/** Even a full member admits watchers, and users and roles, up to this share of its budget, or this many margins (4 MiB). */
const ASSURED_SHARE = 1 / 64;
const ASSURED_MARGINS = 1 / 6;
/** Each kind of buffer may take this share of what the account leaves, and at least this many margins (8 MiB). */
const BUFFER_SHARE = 1 / 3;
const BUFFER_MARGINS_MIN = 1 / 3;

export const LEASE_CHARGE_BYTES: number = withGarbage(LEASE_BYTES);

/** Returns the most that a put can add to the account. Hot path. */
export function putCharge(keyBytes: number, lease: bigint): number {
  return newKeyBytes(keyBytes) + DELETED_KEY_BYTES + (lease === 0n ? 0 : withGarbage(attachedKeyBytes(keyBytes)));
}

/** Returns the charge for the puts of a txn, in both branches. */
export function txnCharge(txn: TxnInput): number {
  let chargeBytes = 0;
  walkOps(txn, {
    put: ({ key, lease }) => {
      chargeBytes += putCharge(key.length, lease);
      return true;
    },
  });
  return chargeBytes;
}

export function withGarbage(objectBytes: number): number {
  return Math.ceil(objectBytes * (1 + GARBAGE_SHARE));
}

export class MemoryAccount {
  readonly #deps: MemoryAccountDeps;
  readonly #capacity: MemoryCapacity;
  #bufferBytes = 0;

  constructor(deps: MemoryAccountDeps, limits: MemoryLimits = UNLIMITED_MEMORY) {
    this.#deps = deps;
    this.#capacity = new MemoryCapacity(limits, this.#balance());
    this.changed();
  }

  /** True if no more keys or leases fit. Hot path: asked for every put. */
  get isFull(): boolean {
    const objectBytes = this.#objectBytes() + this.#deps.proposals.chargedBytes;
    return this.#keyBytes() + objectBytes >= this.#capacity.bytes || objectBytes >= this.#capacity.heapBudgetBytes;
  }

  /** The fraction of the budget that is in use. */
  get share(): number {
    const objectBytes = this.#objectBytes();
    const chargedBytes = this.#keyBytes() + objectBytes;
    return Math.max(chargedBytes / this.#usableBytes(chargedBytes), objectBytes / this.#capacity.heapBudgetBytes);
  }

  /** What each kind of buffer may take, such as the connections, the open calls, or the unread responses. Hot path. */
  get bufferBytes(): number {
    return this.#bufferBytes;
  }

  /** Who and what fills the account, for the log. */
  get logFields(): LogFields {
    const { auth, hub, lessor } = this.#deps.state;
    return {
      "capacity-bytes": Math.floor(this.#capacity.bytes),
      "heap-budget-bytes": Math.floor(this.#capacity.heapBudgetBytes),
      "key-bytes": this.#keyBytes(),
      "lease-bytes": withGarbage(lessor.usedBytes),
      "user-bytes": withGarbage(auth.usedBytes),
      "watcher-bytes": withGarbage(hub.usedBytes),
      "most-leases": lessor.holders.largest()?.name ?? "",
      "most-watchers": hub.holders.largest()?.name ?? "",
    };
  }

  /** True if a new watcher of this size fits. */
  admitsWatcher(watcherBytes: number): boolean {
    const heldBytes = withGarbage(this.#deps.state.hub.usedBytes);
    const wantedBytes = heldBytes + withGarbage(watcherBytes);
    if (wantedBytes <= this.#assuredBytes()) return true;

    const { budgetBytes, heapBudgetBytes } = this.#capacity;
    const otherObjectBytes = this.#objectBytes() - heldBytes;
    const leftBytes = Math.min(budgetBytes - this.#keyBytes(), heapBudgetBytes) - otherObjectBytes;
    return wantedBytes <= WATCHERS_SHARE * leftBytes && this.#hasRoomBelowCapacity(wantedBytes - heldBytes);
  }

  /** True if users and roles take so little that they may grow although the member is full. */
  get hasFewUsers(): boolean {
    return withGarbage(this.#deps.state.auth.usedBytes) + this.#deps.proposals.chargedBytes < this.#assuredBytes();
  }

  /**
   * True if the memory suffices to delete these ranges at once. It does, unless the member holds more than its capacity or
   * something else has taken the memory. Once committed, such a delete would end the member again at each restart.
   */
  admitsDelete(ranges: readonly DeleteRangeInput[]): boolean {
    return this.#fitsAllTombstones() || deleteFits(this.#deps.state.store.index, ranges, this.#smallDeleteBytes());
  }

  /** Like {@link admitsDelete}, for the deletes of a txn in both branches. */
  admitsDeletesOf(txn: TxnInput): boolean {
    if (this.#fitsAllTombstones()) return true;

    const ranges: DeleteRangeInput[] = [];
    walkOps(txn, { deleteRange: (range) => ranges.push(range) > 0 });
    return this.admitsDelete(ranges);
  }

  /**
   * True if a large range should be deleted in parts, with compactions between them. A nearly full member needs that too,
   * because a compaction keeps the names of the keys that its own revision deleted.
   */
  get limitsDeletes(): boolean {
    return !this.#fitsAllTombstones() || this.share >= NEARLY_FULL;
  }

  /** Call after anything that may have changed the account by much. Hot path: called after each turn. */
  changed(): void {
    const capacity = this.#capacity;
    const chargedBytes = this.#keyBytes() + this.#objectBytes();
    if (capacity.isOutdated(chargedBytes)) capacity.measure(this.#balance());

    const leftBytes = Math.max(0, this.#usableBytes(chargedBytes) - chargedBytes) + capacity.beyondBudgetBytes;
    this.#bufferBytes = Math.max(BUFFER_MARGINS_MIN * capacity.marginBytes, BUFFER_SHARE * leftBytes);
  }

  /** Call about twice a second. */
  check(): void {
    this.#capacity.check(this.#balance());
    this.changed();
  }

  /** A capacity below the budget counts only once it is nearly used up, so that a passing shortage costs no history. */
  #usableBytes(chargedBytes: number): number {
    const { bytes: capacityBytes, budgetBytes, marginBytes } = this.#capacity;
    const isNearCapacity = chargedBytes > capacityBytes - ASSURED_MARGINS * marginBytes;
    return isNearCapacity ? Math.min(capacityBytes, budgetBytes) : budgetBytes;
  }

  /** Leaves the assured bytes to the writes. */
  #hasRoomBelowCapacity(addedBytes: number): boolean {
    return this.#keyBytes() + this.#objectBytes() + addedBytes + this.#assuredBytes() <= this.#capacity.bytes;
  }

  #assuredBytes(): number {
    const { budgetBytes, heapBudgetBytes, marginBytes } = this.#capacity;
    return Math.max(ASSURED_MARGINS * marginBytes, ASSURED_SHARE * Math.min(budgetBytes, heapBudgetBytes));
  }

  /** The margin stays free for the compaction that must follow. */
  #fitsAllTombstones(): boolean {
    const { index } = this.#deps.state.store;
    const freeBytes = Math.max(0, this.#capacity.freeBytes(this.#balance()) - this.#capacity.marginBytes);
    const roomBytes = Math.max(index.spareRevisionBytes + freeBytes, this.#smallDeleteBytes());
    return index.liveKeyCount * DELETED_KEY_BYTES <= roomBytes;
  }

  /** What deletes may take however little is free: the memory of compacted revisions, or that of a short history. */
  #smallDeleteBytes(): number {
    const { index } = this.#deps.state.store;
    const historyBytes = (index.revisionCount - index.liveKeyCount) * DELETED_KEY_BYTES;
    return Math.max(index.spareRevisionBytes, SMALL_DELETE_BYTES - historyBytes);
  }

  #balance(): Balance {
    const { index } = this.#deps.state.store;
    const objectBytes = this.#objectBytes();
    const garbageBytes = objectBytes - objectBytes / (1 + GARBAGE_SHARE);
    return {
      chargedBytes: this.#keyBytes() + objectBytes,
      reservedBytes: index.liveKeyCount * DELETED_KEY_BYTES + garbageBytes,
      spareBytes: Math.min(index.spareRevisionBytes, index.liveKeyCount * DELETED_KEY_BYTES),
    };
  }

  #keyBytes(): number {
    const { index, revision, compactRevision } = this.#deps.state.store;

    // No compaction can remove the keys that were deleted at the compact revision until there is a later revision. If
    // they counted before that, they could block the very write that lets them go.
    const deletedBytes = revision > compactRevision ? index.keptTombstoneBytes : 0;
    return index.usedBytes + deletedBytes + index.liveKeyCount * DELETED_KEY_BYTES;
  }

  #objectBytes(): number {
    const { auth, hub, lessor } = this.#deps.state;
    return withGarbage(lessor.usedBytes + auth.usedBytes + hub.usedBytes);
  }
}
