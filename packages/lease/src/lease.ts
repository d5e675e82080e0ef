/** One lease and its keys. Only the lessor creates, changes and sees these objects. */
import { type Ascending, SortedStringSet } from "@quorate/platform";
import { type DeadlineEntry, NOT_IN_HEAP } from "./deadline-heap.ts";

/**
 * The keys that are attached to one lease. Most leases have exactly one (a lock, a session, a registered service), so a set
 * is only made for the second key, which saves 20 MB with 100,000 leases.
 *
 * Keys are stored as strings with one character per byte, which are compact and sort like the bytes.
 */
export class KeySet implements Ascending {
  #only: string | null = null;
  /** Not null if there are several keys. It then holds all of them, and #only is null. */
  #many: SortedStringSet | null = null;

  get size(): number {
    return this.#many !== null ? this.#many.size : this.#only !== null ? 1 : 0;
  }

  /** Adds a copy of the key, unless it is there. */
  add(key: Uint8Array): void {
    const text = textOf(key);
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
  }

  /** Removes the key, if it is there. */
  remove(key: Uint8Array): void {
    const text = textOf(key);
    if (this.#many !== null) {
      this.#many.delete(text);
      if (this.#many.size === 0) this.#many = null;
    } else if (this.#only === text) {
      this.#only = null;
    }
  }

  atOrAfter(text: string): string | undefined {
    if (this.#many !== null) return this.#many.atOrAfter(text);
    return this.#only !== null && this.#only >= text ? this.#only : undefined;
  }

  /** The present keys, ascending. Changes during the iteration do not show. */
  texts(): Iterable<string> {
    return this.#many?.view() ?? (this.#only === null ? [] : [this.#only]);
  }

  /** Copies of the keys, ascending. */
  sorted(): Uint8Array[] {
    return Array.from(this.texts(), (text) => Buffer.from(text, "latin1"));
  }
}

function textOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
}

/** A keep-alive that came too late and waits until the lease is revoked. One of its methods is called, once. */
export interface RevokeWaiter {
  /** The lease is gone: answer with TTL 0. */
  revoked(): void;
  /** This member does not lead any more, so the next leader decides about the lease. */
  demoted(): void;
}

/** A lease's entry in one of the heaps. The lease has it, so that it is found without a search. */
export class LeaseEntry implements DeadlineEntry {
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

export class Lease {
  readonly id: bigint;
  /** The granted TTL, after it was raised to the least one. */
  readonly ttlSeconds: number;
  /** The last checkpoint, which the next leader uses instead of the TTL; 0 for none. */
  remainingTtlSeconds: number;
  /** The monotonic clock's time at which the lease expires; Infinity while its clock does not run. */
  expiryMs: number = Number.POSITIVE_INFINITY;
  readonly keys: KeySet = new KeySet();
  readonly expiry: LeaseEntry = new LeaseEntry(this);
  /** Null until it is scheduled: most leases are too short to be checkpointed. */
  checkpoint: LeaseEntry | null = null;
  /** The serial number of the last checkpoint that this leader has proposed, applied or not; 0 once it is known to be cleared. */
  ownCheckpoint = 0;
  waiters: RevokeWaiter[] | null = null;

  constructor(id: bigint, ttlSeconds: number, remainingTtlSeconds: number) {
    this.id = id;
    this.ttlSeconds = ttlSeconds;
    this.remainingTtlSeconds = remainingTtlSeconds;
  }

  /** How long a new leader lets the lease live. */
  get secondsAfterFailover(): number {
    return this.remainingTtlSeconds > 0 ? this.remainingTtlSeconds : this.ttlSeconds;
  }
}
