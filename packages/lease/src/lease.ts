/** A lease, and what refers to it. These objects are private to the lessor. */
import { type Holder, parseHolderName } from "@quorate/platform";
import { type DeadlineEntry, NOT_IN_HEAP } from "./deadline-heap.ts";
import { KeySet } from "./key-set.ts";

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
  /** The client that was granted the lease. Null after a restart if it had no user, because the table stores no address. */
  holder: Holder | null = null;

  constructor(id: bigint, ttlSeconds: number, remainingTtlSeconds: number) {
    this.id = id;
    this.ttlSeconds = ttlSeconds;
    this.remainingTtlSeconds = remainingTtlSeconds;
  }

  get order(): bigint {
    return this.id;
  }

  /** The user who was granted the lease, if that is known. */
  get user(): string | undefined {
    const holder = this.holder && parseHolderName(this.holder.name);
    return holder?.kind === "user" ? holder.name : undefined;
  }

  /** The TTL that a new leader gives the lease: the checkpointed remainder, or else the full TTL. */
  get secondsAfterFailover(): number {
    return this.remainingTtlSeconds > 0 ? this.remainingTtlSeconds : this.ttlSeconds;
  }
}
