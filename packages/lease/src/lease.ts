/** A lease and its attached keys. These objects are private to the lessor. */
import { type Ascending, SortedStringSet } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { type DeadlineEntry, NOT_IN_HEAP } from "./deadline-heap.ts";

/**
 * The keys attached to one lease. Most leases have exactly one key (a lock, a session, a registered service), so a set
 * is allocated only for the second key. That saves 20 MB with 100,000 leases.
 *
 * Keys are stored as strings with one character per byte, which are compact and sort like the bytes.
 */
export class KeySet implements Ascending {
  #only: string | null = null;
  /** All keys of the lease, if there are several; `#only` is null in that case. */
  #many: SortedStringSet | null = null;

  get size(): number {
    return this.#many !== null ? this.#many.size : this.#only !== null ? 1 : 0;
  }

  /** Adds a copy of the key, and returns true, unless it is already present. */
  add(key: Uint8Array): boolean {
    const { size } = this;
    const text = latin1Text(key);
    if (this.#many !== null) {
      this.#many.add(text);
    } else if (this.#only === null) {
      this.#only = text;
    } else if (this.#only !== text) {
      this.#many = new SortedStringSet();
      this.#many.add(this.#only);
      this.#many.add(text);
      this.#only = null;
    }
    return this.size > size;
  }

  /** Removes the key and returns true, if it is present. */
  remove(key: Uint8Array): boolean {
    const { size } = this;
    const text = latin1Text(key);
    if (this.#many !== null) {
      this.#many.delete(text);
      if (this.#many.size === 0) this.#many = null;
    } else if (this.#only === text) {
      this.#only = null;
    }
    return this.size < size;
  }

  atOrAfter(text: string): string | undefined {
    if (this.#many !== null) return this.#many.atOrAfter(text);
    return this.#only !== null && this.#only >= text ? this.#only : undefined;
  }

  /** Returns the current keys in ascending order. Changes during the iteration are not visible. */
  texts(): Iterable<string> {
    return this.#many?.view() ?? (this.#only === null ? [] : [this.#only]);
  }

  /** Returns copies of the keys in ascending order. */
  sorted(): Uint8Array[] {
    return Array.from(this.texts(), (text) => Buffer.from(text, "latin1"));
  }
}

/**
 * A keep-alive request for an expired lease, which waits until the lease is revoked. Exactly one of the two methods is
 * called, once.
 */
export interface RevokeWaiter {
  /** Called when the lease was revoked. The keep-alive responds with TTL 0. */
  revoked(): void;
  /** Called when this member loses leadership. The next leader decides whether the lease is alive. */
  demoted(): void;
}

/** A lease's entry in the checkpoint heap. The lease references the entry, so the entry is found without a search. */
export class CheckpointEntry implements DeadlineEntry {
  readonly lease: Lease;
  dueMs = 0;
  heapIndex: number = NOT_IN_HEAP;

  constructor(lease: Lease) {
    this.lease = lease;
  }

  get order(): bigint {
    return this.lease.id;
  }
}

/** A lease is its own entry in the expiry heap, which saves an object for each lease. */
export class Lease implements DeadlineEntry {
  readonly id: bigint;
  /** The granted TTL, after raising it to the minimum TTL. */
  readonly ttlSeconds: number;
  /**
   * The remaining TTL at the last checkpoint, which a new leader uses instead of the full TTL; 0 if there is no
   * checkpoint.
   */
  remainingTtlSeconds: number;
  /** The monotonic time at which the lease expires; Infinity while its timer is not running, as on followers. */
  expiryMs: number = Number.POSITIVE_INFINITY;
  readonly keys: KeySet = new KeySet();
  dueMs = 0;
  heapIndex: number = NOT_IN_HEAP;
  /**
   * The lease's entry in the checkpoint heap. Null until a checkpoint is scheduled, because most leases have too short
   * a TTL to be checkpointed.
   */
  checkpoint: CheckpointEntry | null = null;
  /**
   * The sequence number of the last checkpoint (a record of the remaining TTL) that this leader proposed for the lease,
   * whether or not it was applied. 0 once that checkpoint is known to be cleared.
   */
  ownCheckpoint = 0;
  waiters: RevokeWaiter[] | null = null;

  constructor(id: bigint, ttlSeconds: number, remainingTtlSeconds: number) {
    this.id = id;
    this.ttlSeconds = ttlSeconds;
    this.remainingTtlSeconds = remainingTtlSeconds;
  }

  get order(): bigint {
    return this.id;
  }

  /** The TTL that a new leader gives the lease: the checkpointed remainder, or else the full TTL. */
  get secondsAfterFailover(): number {
    return this.remainingTtlSeconds > 0 ? this.remainingTtlSeconds : this.ttlSeconds;
  }
}
