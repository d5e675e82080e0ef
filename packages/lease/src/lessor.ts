/**
 * The leases of one member. Its methods are of two kinds:
 *
 *   applied   grant, revoke, checkpoint, attach, detach, load     change replicated state as the log's entries say
 *   leading   promote, renew, expired, dueCheckpoints, demote     work with the leader's clock, and never change that state
 *
 * The leader's clock only finds out that a lease has expired. The lease is gone when the log says so: the leader proposes to
 * revoke it, and every member applies that. On a member that does not lead, leases never expire.
 *
 *                      promote                     expired() returns it
 *   ┌───────────┐   ┌──────────┐   time passes   ┌─────────┐   revoke applied
 *   │ no expiry ├──▶│ counting ├────────────────▶│ overdue ├──────────────────▶ gone
 *   └───────────┘   └──┬────▲──┘                 └────┬────┘
 *         ▲     demote │    │ renew            demote │
 *         └────────────┘    └ (never from overdue) ◀──┘
 *
 * Invariants:
 *  - a lease never expires early: a monotonic clock measures its time from the moment it was applied, promoted or renewed;
 *  - on the leader every lease whose clock was started is in the expiry heap, due no later than it expires;
 *  - `expired` returns a lease again and again until it is revoked. Otherwise its keys would stay for ever if the proposal to
 *    revoke it was lost;
 *  - on any other member both heaps are empty and nobody waits, so that followers do not gather what they never use;
 *  - the table holds exactly what a restart needs: id, TTL, and the remaining TTL of persisted checkpoints.
 *
 * The applier and the lease service call it, on one thread. It calls nobody synchronously except waiters. A key is attached
 * to at most one lease: the store, which knows the key's lease, detaches it before it attaches it to another.
 */

import { type Ascending, assert, type Clock, ShardedMap } from "@quorate/platform";
import { DeadlineHeap } from "./deadline-heap.ts";
import { Promotion } from "./leader-promotion.ts";
import { Lease, LeaseEntry, type RevokeWaiter } from "./lease.ts";
import {
  decodeLeaseRecord,
  encodeLeaseKey,
  encodeLeaseRecord,
  LeaseExistsError,
  LeaseNotFoundError,
  LeaseTtlTooLargeError,
} from "./lease-record.ts";

/** etcd's limit: a larger TTL in nanoseconds would not fit its int64. */
const TTL_SECONDS_MAX = 9_000_000_000;

/** The most leases that {@link Lessor.expired} returns. It is called twice a second, which gives 1000 revokes a second. */
const LEASE_COUNT_PER_EXPIRY = 500;

/** With this many leases or more, a promotion spreads their expiries, at three quarters of the rate they can be revoked. */
const SPREAD_LEASE_COUNT_MIN = 1000;
const SPREAD_PER_SECOND = 750;
const SPREAD_GAP_MS: number = 1000 / SPREAD_PER_SECOND;

/** How many leases' clocks are started in one turn, which takes 2 to 5 ms. */
const CLOCKS_PER_SLICE = 4096;

/** How many entries of a heap are looked at in one turn: after a pause, millions that were renewed may be due at once. */
const ENTRIES_PER_SLICE = 10_000;

const CHECKPOINT_COUNT_MAX = 1000;

const RETRY_INTERVAL_MS = 3000;

/**
 * The table `lease`, where leases are stored. A null value removes the row. The lessor does not change the bytes afterwards.
 */
export interface LeaseTable {
  put(key: Uint8Array, value: Uint8Array | null): void;
}

export interface LessorOptions {
  readonly clock: Clock;
  readonly table: LeaseTable;
  /** Smaller TTLs are raised to this, at least 1. In etcd it is 1.5 election timeouts, rounded up. */
  readonly minTtlSeconds: number;
  /** `expired` returns a lease again if it was not revoked in this time. Should be the request timeout. Default 3000. */
  readonly expiryRetryMs?: number;
  /** How often the leader records the remaining TTL of leases that live longer than this. Default null: never. */
  readonly checkpointIntervalMs?: number | null;
}

/** What {@link Lessor.renew} returns if it does not return a TTL. */
export const Renewal = {
  /** There is no such lease. The client is told so by a TTL of 0. */
  NotFound: 0,
  /** This member does not lead: forward the request to the leader. */
  NotPrimary: -1,
  /** The lease has expired and will be revoked. {@link Lessor.awaitRevoke} tells when. */
  Overdue: -2,
  /** Clear the checkpoint ({@link Lessor.beginClearing}), then renew again: otherwise a new leader would cut the lease short. */
  CheckpointFirst: -3,
} as const;

export interface LeaseTimeToLive {
  readonly id: bigint;
  readonly grantedTtlSeconds: number;
  /** Truncated toward zero, as in etcd; 0 or negative once overdue; null on a member that does not lead. */
  readonly remainingSeconds: number | null;
}

export interface DueCheckpoint {
  readonly id: bigint;
  readonly remainingTtlSeconds: number;
}

export class Lessor {
  readonly #clock: Clock;
  readonly #table: LeaseTable;
  readonly #minTtlSeconds: number;
  readonly #expiryRetryMs: number;
  readonly #checkpointIntervalMs: number | null;
  readonly #leases = new ShardedMap<bigint, Lease>();
  readonly #expiries = new DeadlineHeap<LeaseEntry>();
  readonly #checkpoints = new DeadlineHeap<LeaseEntry>();
  #isPrimary = false;
  #ownCheckpointCount = 0;
  /** Not null while the clocks of very many leases are still being started. */
  #promotion: Promotion | null = null;

  constructor(options: LessorOptions) {
    assert(options.minTtlSeconds >= 1 && options.minTtlSeconds <= TTL_SECONDS_MAX, "the minimum TTL is a valid TTL");
    assert((options.checkpointIntervalMs ?? 1) > 0, "the checkpoint interval is positive");
    assert((options.expiryRetryMs ?? 1) > 0, "the expiry retry interval is positive");
    this.#clock = options.clock;
    this.#table = options.table;
    this.#minTtlSeconds = options.minTtlSeconds;
    this.#expiryRetryMs = options.expiryRetryMs ?? RETRY_INTERVAL_MS;
    this.#checkpointIntervalMs = options.checkpointIntervalMs ?? null;
  }

  /**
   * Replaces all leases with those in the table, at a start and after a snapshot. Their keys must be attached afterwards.
   * Throws LeaseRecordCorruptError.
   */
  load(scan: (visit: (key: Uint8Array, value: Uint8Array) => void) => void): void {
    this.demote();
    this.#leases.clear();
    scan((key, value) => {
      const record = decodeLeaseRecord(key, value);
      const ttlSeconds = Math.max(record.ttlSeconds, this.#minTtlSeconds);
      this.#leases.set(record.id, new Lease(record.id, ttlSeconds, record.remainingTtlSeconds));
    });
  }

  /** Returns the effective TTL. Throws LeaseNotFoundError (id 0), LeaseTtlTooLargeError, LeaseExistsError, in that order. */
  grant(id: bigint, ttlSeconds: number): number {
    if (id === 0n) throw new LeaseNotFoundError("grant", id);
    if (ttlSeconds > TTL_SECONDS_MAX) throw new LeaseTtlTooLargeError(id, ttlSeconds, TTL_SECONDS_MAX);
    if (this.#leases.has(id)) throw new LeaseExistsError(id);
    const lease = new Lease(id, Math.max(ttlSeconds, this.#minTtlSeconds), 0);
    this.#leases.set(id, lease);
    this.#persist(lease);
    if (this.#isPrimary) {
      const nowMs = this.#clock.monotonicMs();
      this.#expireAt(lease, nowMs + lease.ttlSeconds * 1000);
      this.#scheduleCheckpoint(lease, nowMs);
    }
    return lease.ttlSeconds;
  }

  /**
   * Removes the lease and returns copies of its keys, ascending. The caller must delete them in one write transaction, or make
   * none if there are no keys. That transaction may detach them. Throws LeaseNotFoundError.
   */
  revoke(id: bigint): Uint8Array[] {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new LeaseNotFoundError("revoke", id);
    this.#leases.delete(id);
    this.#table.put(encodeLeaseKey(id), null);
    this.#expiries.remove(lease.expiry);
    if (lease.checkpoint !== null) this.#checkpoints.remove(lease.checkpoint);
    const keys = lease.keys.sorted();
    const waiters = lease.waiters;
    lease.waiters = null;
    if (waiters !== null) for (const waiter of waiters) waiter.revoked();
    return keys;
  }

  /**
   * Sets the time that the next leader will give the lease instead of its TTL; 0 for the TTL again. `persist`: keep it over a
   * restart, which not every cluster version allows. An unknown id is ignored.
   */
  checkpoint(id: bigint, remainingTtlSeconds: number, persist: boolean): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    lease.remainingTtlSeconds = remainingTtlSeconds;
    if (persist) this.#persist(lease);
    if (this.#isPrimary) this.#scheduleCheckpoint(lease, this.#clock.monotonicMs());
  }

  exists(id: bigint): boolean {
    return this.#leases.has(id);
  }

  /** Attaches a key to a lease; copied. An unknown lease is ignored: only records that were damaged earlier can name one. */
  attach(id: bigint, key: Uint8Array): void {
    this.#leases.get(id)?.keys.add(key);
  }

  /** Detaches a key from a lease. Unknown ones are ignored, as the deletions that follow a revoke come here too. */
  detach(id: bigint, key: Uint8Array): void {
    this.#leases.get(id)?.keys.remove(key);
  }

  /** The lease that the key is attached to; 0n if none. Looks at every lease. */
  leaseOf(key: Uint8Array): bigint {
    const text = Buffer.from(key).toString("latin1");
    for (const lease of this.#leases.values()) if (lease.keys.atOrAfter(text) === text) return lease.id;
    return 0n;
  }

  get isPrimary(): boolean {
    return this.#isPrimary;
  }

  get count(): number {
    return this.#leases.size;
  }

  /** How many expiries and checkpoints are scheduled; none on a member that does not lead. */
  get scheduledCount(): number {
    return this.#expiries.size + this.#checkpoints.size;
  }

  /** How many keys are attached to a lease; 0 for an unknown one. */
  keyCount(id: bigint): number {
    return this.#leases.get(id)?.keys.size ?? 0;
  }

  /**
   * The keys that a lease has now, ascending, as strings with one character per byte. They can be iterated over many turns,
   * while others are attached and detached.
   */
  keyTexts(id: bigint): Iterable<string> {
    return this.#leases.get(id)?.keys.texts() ?? [];
  }

  /** All ids in no particular order. Leases that come or go during the iteration may be among them or not. */
  *ids(): Generator<bigint, void> {
    for (const { id } of this.#leases.values()) yield id;
  }

  /** Copies of a lease's keys, ascending; none for an unknown lease. */
  keys(id: bigint): Uint8Array[] {
    return this.#leases.get(id)?.keys.sorted() ?? [];
  }

  /**
   * A lease's keys by their order, so that a check of ranges need not look at each of a million keys. They have one character
   * per byte. Null for an unknown lease.
   */
  ascendingKeys(id: bigint): Ascending | null {
    return this.#leases.get(id)?.keys ?? null;
  }

  /** Null for an unknown lease. */
  timeToLive(id: bigint): LeaseTimeToLive | null {
    const lease = this.#leases.get(id);
    if (lease === undefined) return null;
    const remainingMs = this.#expiryMsOf(lease) - this.#clock.monotonicMs();
    return {
      id,
      grantedTtlSeconds: lease.ttlSeconds,
      // Adding 0 turns the -0 of a lease overdue by less than a second into the 0 it is.
      remainingSeconds: this.#isPrimary ? Math.trunc(remainingMs / 1000) + 0 : null,
    };
  }

  /** All ids. The leader sorts them by expiry, the earliest first; other members return them in no particular order. */
  leases(): bigint[] {
    const leases = [...this.#leases.values()];
    if (this.#isPrimary) leases.sort(byExpiry);
    return leases.map((lease) => lease.id);
  }

  /**
   * Starts the clock of every lease, with its full or checkpointed TTL plus `extendMs`. That should be one election timeout,
   * as the time without a leader, who alone can renew leases, must not count. Call this when the first entry of the new
   * leader's term is applied, and then {@link startClocks} in later turns for as long as it returns true.
   */
  promote(extendMs: number): void {
    assert(!this.#isPrimary, "a lessor is promoted once per leadership");
    this.#isPrimary = true;
    const nowMs = this.#clock.monotonicMs();
    if (this.#leases.size > CLOCKS_PER_SLICE) {
      this.#promotion = new Promotion(this.#leases.values(), nowMs + extendMs, SPREAD_PER_SECOND);
      return;
    }
    for (const lease of this.#leases.values()) lease.expiryMs = nowMs + extendMs + lease.secondsAfterFailover * 1000;
    if (this.#leases.size >= SPREAD_LEASE_COUNT_MIN) this.#spread();
    for (const lease of this.#leases.values()) {
      this.#expiries.schedule(lease.expiry, lease.expiryMs);
      this.#scheduleCheckpoint(lease, nowMs);
    }
  }

  /**
   * Starts more clocks after the promotion of very many leases; false when all of them run. Before that a lease can't expire.
   */
  startClocks(): boolean {
    const promotion = this.#promotion;
    if (promotion === null) return false;
    const nowMs = this.#clock.monotonicMs();
    for (let i = 0; i < CLOCKS_PER_SLICE; i++) {
      const lease = promotion.next();
      if (lease === null) {
        this.#promotion = null;
        return false;
      }
      if (this.#leases.get(lease.id) !== lease) continue;
      // A lease that was renewed meanwhile has its time already.
      if (lease.expiryMs === Number.POSITIVE_INFINITY) this.#expireAt(lease, promotion.expiryMs(lease));
      if (lease.checkpoint === null) this.#scheduleCheckpoint(lease, nowMs);
    }
    return true;
  }

  /** Stops every clock and tells every waiter. Does nothing if this member was not leading. */
  demote(): void {
    if (!this.#isPrimary) return;
    this.#isPrimary = false;
    this.#promotion = null;
    this.#expiries.clear();
    this.#checkpoints.clear();
    for (const lease of this.#leases.values()) {
      lease.expiryMs = Number.POSITIVE_INFINITY;
      lease.checkpoint = null;
      lease.ownCheckpoint = 0;
      const waiters = lease.waiters;
      lease.waiters = null;
      if (waiters !== null) for (const waiter of waiters) waiter.demoted();
    }
  }

  /**
   * Starts the lease's clock over; returns the granted TTL in seconds, or one of {@link Renewal}. The caller must have
   * confirmed before that this member still leads, or an old leader could promise time that the new one does not give. It
   * waits for that before this call and not after it, so a lease that was revoked meanwhile is found missing.
   *
   * Hot: called for every keep-alive. It takes a look-up and two stores; deadline-heap.ts says why the heap does not change.
   */
  renew(id: bigint): number {
    if (!this.#isPrimary) return Renewal.NotPrimary;
    const lease = this.#leases.get(id);
    if (lease === undefined) return Renewal.NotFound;
    const nowMs = this.#clock.monotonicMs();
    if (lease.expiryMs <= nowMs) return Renewal.Overdue;
    // The answer promises the granted TTL, so the lease gets it even if an earlier leader has left a checkpoint; etcd grants
    // only the checkpointed rest then. It gets it before the checkpoint is cleared, because that may have to wait behind an
    // entry which takes longer to apply than the lease has left.
    // It keeps the extension that the promotion gave it, which stands for renewals that the last leader may still be answering.
    this.#expireAt(lease, Math.max(nowMs + lease.ttlSeconds * 1000, this.#expiryMsOf(lease)));
    if (this.#checkpointIntervalMs === null) return lease.ttlSeconds;
    if (lease.remainingTtlSeconds === 0 && lease.ownCheckpoint === 0) return lease.ttlSeconds;
    return Renewal.CheckpointFirst;
  }

  /**
   * Call when `renew` has returned CheckpointFirst, and propose a checkpoint with remaining TTL 0. Call the result when that
   * very entry is applied, and not at all if it is lost. The entry says nothing of a checkpoint that is proposed after it.
   */
  beginClearing(id: bigint): () => void {
    const lease = this.#leases.get(id)!;
    const { ownCheckpoint } = lease;
    return () => {
      if (lease.ownCheckpoint === ownCheckpoint) lease.ownCheckpoint = 0;
    };
  }

  /**
   * Calls the waiter when the lease is revoked or this member demoted. False, without a call, if it is gone or this member
   * does not lead.
   */
  awaitRevoke(id: bigint, waiter: RevokeWaiter): boolean {
    const lease = this.#leases.get(id);
    if (lease === undefined || !this.#isPrimary) return false;
    if (lease.waiters === null) lease.waiters = [waiter];
    else lease.waiters.push(waiter);
    return true;
  }

  /** Forgets a waiter whose request has ended, if it is still waiting. */
  forgetWaiter(id: bigint, waiter: RevokeWaiter): void {
    const lease = this.#leases.get(id);
    if (lease === undefined || lease.waiters === null) return;
    lease.waiters = lease.waiters.filter((each) => each !== waiter);
    if (lease.waiters.length === 0) lease.waiters = null;
  }

  /**
   * Leases that have expired, the earliest first; at most `limit` and 500. The leader should confirm that it still leads, ask
   * {@link isOverdue} again, and then propose to revoke each. A lease that is not revoked is returned again after
   * `expiryRetryMs`. Empty on a member that does not lead.
   */
  expired(limit: number = LEASE_COUNT_PER_EXPIRY): bigint[] {
    const ids: bigint[] = [];
    const most = Math.min(limit, LEASE_COUNT_PER_EXPIRY);
    const nowMs = this.#clock.monotonicMs();
    for (let visited = 0; ids.length < most && visited < ENTRIES_PER_SLICE; visited++) {
      const entry = this.#expiries.peek();
      if (entry === null || entry.dueMs > nowMs) break;
      const lease = entry.lease;
      if (lease.expiryMs > nowMs) {
        // The lease was renewed, which left the heap as it was: its entry is moved now.
        this.#expiries.schedule(entry, lease.expiryMs);
        continue;
      }
      ids.push(lease.id);
      this.#expiries.schedule(entry, nowMs + this.#expiryRetryMs);
    }
    return ids;
  }

  /** Whether the lease exists and has expired by this leader's clock. */
  isOverdue(id: bigint): boolean {
    const lease = this.#leases.get(id);
    return lease !== undefined && lease.expiryMs <= this.#clock.monotonicMs();
  }

  /** The remaining TTLs that the leader should now propose to record, rounded up; at most 1000. */
  dueCheckpoints(): DueCheckpoint[] {
    const due: DueCheckpoint[] = [];
    const nowMs = this.#clock.monotonicMs();
    for (let visited = 0; due.length < CHECKPOINT_COUNT_MAX && visited < ENTRIES_PER_SLICE; visited++) {
      const entry = this.#checkpoints.peek();
      if (entry === null || entry.dueMs > nowMs) break;
      const lease = entry.lease;
      const remainingTtlSeconds = Math.ceil((lease.expiryMs - nowMs) / 1000);
      // Scheduled again at once, so that a lost proposal is not the last one.
      this.#scheduleCheckpoint(lease, nowMs);
      // An overdue lease is about to be revoked, and one that was just renewed has its full TTL.
      if (lease.expiryMs <= nowMs || remainingTtlSeconds >= lease.ttlSeconds) continue;
      lease.ownCheckpoint = ++this.#ownCheckpointCount;
      due.push({ id: lease.id, remainingTtlSeconds });
    }
    return due;
  }

  #persist(lease: Lease): void {
    this.#table.put(encodeLeaseKey(lease.id), encodeLeaseRecord(lease));
  }

  /** For a lease whose clock a promotion has yet to start, the earliest expiry that it can get. */
  #expiryMsOf(lease: Lease): number {
    const isStarted = this.#promotion === null || lease.expiryMs < Number.POSITIVE_INFINITY;
    return isStarted ? lease.expiryMs : this.#promotion!.earliestMs(lease);
  }

  /** Expiries only move to later times. The heap's entry stays where it is, and `expired` finds that out. */
  #expireAt(lease: Lease, expiryMs: number): void {
    lease.expiryMs = expiryMs;
    if (lease.expiry.heapIndex < 0) this.#expiries.schedule(lease.expiry, expiryMs);
  }

  /** Leases whose TTL is longer than the interval are scheduled for as long as this member leads. */
  #scheduleCheckpoint(lease: Lease, nowMs: number): void {
    const intervalMs = this.#checkpointIntervalMs;
    if (intervalMs === null || lease.ttlSeconds * 1000 <= intervalMs) return;
    lease.checkpoint ??= new LeaseEntry(lease);
    this.#checkpoints.schedule(lease.checkpoint, nowMs + intervalMs);
  }

  /** Moves expiries apart, only ever later, so that no more than about 750 leases have to be revoked in any second. */
  #spread(): void {
    const leases = [...this.#leases.values()].sort(byExpiry);
    let earliestMs = Number.NEGATIVE_INFINITY;
    for (const lease of leases) {
      lease.expiryMs = Math.max(lease.expiryMs, earliestMs);
      earliestMs = lease.expiryMs + SPREAD_GAP_MS;
    }
  }
}

function byExpiry(a: Lease, b: Lease): number {
  if (a.expiryMs !== b.expiryMs) return a.expiryMs - b.expiryMs;
  return a.id < b.id ? -1 : 1;
}
