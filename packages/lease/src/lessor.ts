/**
 * Manages the leases of one member, like etcd's lessor. It has two kinds of methods:
 *
 *   applied   grant, revoke, checkpoint, attach, detach, load     change replicated state, driven by Raft log entries
 *   leader    promote, renew, expired, dueCheckpoints, demote     use the leader's clock, and never change replicated state
 *
 * The leader's clock only detects that a lease has expired. The lease is deleted through the Raft log: the leader
 * proposes a revoke, and every member applies it. Leases never expire on a follower.
 *
 *                      promote                     expired() returns it
 *   ┌───────────┐   ┌──────────┐   time passes   ┌─────────┐   revoke applied
 *   │ no expiry ├──▶│ counting ├────────────────▶│ overdue ├──────────────────▶ gone
 *   └───────────┘   └──┬────▲──┘                 └────┬────┘
 *         ▲     demote │    │ renew            demote │
 *         └────────────┘    └ (never from overdue) ◀──┘
 *
 * Invariants:
 * - a lease never expires early: its TTL is measured on a monotonic clock, from its grant, the promotion or its last
 *   renewal. Only a one-write lease without keys ends sooner ({@link Lessor.unneeded});
 * - a lease is not overdue while it is held for a waiting renewal, and an overdue lease cannot be held;
 * - on the leader, every lease with a running timer is in the expiry heap, with a deadline no later than its expiry;
 * - `expired` keeps returning a lease until it is revoked. Otherwise a lost revoke proposal would leave its keys
 *   forever;
 * - on followers both heaps are empty and there are no waiters or holds, so that no unused state accumulates;
 * - the table holds exactly what a restart needs: the ID, the TTL, and the remaining TTL of persisted checkpoints.
 *
 * The applier and the Lease service call the lessor on one thread. Its only synchronous callbacks are to waiters. A key
 * is attached to at most one lease: the store, which knows the key's lease, detaches it before attaching it to another.
 */

import { isOneWriteLease } from "@quorate/api";
import { type Ascending, assert, type Clock, Holders, holderName, ShardedMap } from "@quorate/platform";
import { DeadlineHeap } from "./deadline-heap.ts";
import { Promotion } from "./leader-promotion.ts";
import { CheckpointEntry, Lease, type RevokeWaiter } from "./lease.ts";
import {
  decodeLeaseRecord,
  encodeLeaseKey,
  encodeLeaseRecord,
  LeaseExistsError,
  LeaseNotFoundError,
  LeaseTtlTooLargeError,
} from "./lease-record.ts";

/** etcd's maximum TTL: a larger TTL would overflow an int64 of nanoseconds. */
const TTL_SECONDS_MAX = 9_000_000_000;

/**
 * The maximum number of leases that {@link Lessor.expired} returns per call. That method is called twice a second, so
 * up to 1000 leases can be revoked per second.
 */
const LEASE_COUNT_PER_EXPIRY = 500;

/**
 * With at least this many leases, a new leader spreads out their expiries, so that leases expire at no more than three
 * quarters of the maximum revoke rate.
 */
const SPREAD_LEASE_COUNT_MIN = 1000;
const SPREAD_PER_SECOND = 750;
const SPREAD_GAP_MS: number = 1000 / SPREAD_PER_SECOND;

/** The number of lease timers started per event-loop turn. Starting this many takes 2 to 5 ms. */
const CLOCKS_PER_SLICE = 4096;

/**
 * The maximum number of heap entries examined per event-loop turn. After a process pause, millions of renewed leases
 * may be due together.
 */
const ENTRIES_PER_SLICE = 10_000;

const CHECKPOINT_COUNT_MAX = 1000;

const RETRY_INTERVAL_MS = 3000;

/** How long a one-write lease waits for its write, which may be a slow upload. */
const FIRST_KEY_WAIT_MS = 60_000;
/** How long it outlives its last key, so that a program can move the key: delete it, and write another with its lease. */
const NEXT_KEY_WAIT_MS = 5000;

/** The memory of a lease on the leader, with its timers and the copies of its row. */
export const LEASE_BYTES = 480;

/** Returns the memory that the lessor takes for an attached key of this length. */
export function attachedKeyBytes(keyBytes: number): number {
  return 32 + keyBytes;
}

/**
 * The database table `lease`. A null value deletes the row. The lessor does not modify the bytes after passing them.
 */
export interface LeaseTable {
  put(key: Uint8Array, value: Uint8Array | null): void;
}

/** Visits the rows of that table. */
type LeaseScan = (visit: (key: Uint8Array, value: Uint8Array) => void) => void;

/** Returns the bytes that {@link Lessor.load} would take for these rows, and throws as it would. */
export function checkLeaseTable(scan: LeaseScan): number {
  let count = 0;
  scan((key, value) => {
    decodeLeaseRecord(key, value);
    count++;
  });
  return count * LEASE_BYTES;
}

export interface LessorOptions {
  readonly clock: Clock;
  readonly table: LeaseTable;
  /**
   * Smaller TTLs are raised to this minimum, which must be at least 1. In etcd it is 1.5 election timeouts, rounded up.
   */
  readonly minTtlSeconds: number;
  /**
   * `expired` returns a lease again if the lease was not revoked within this time. The value should equal the request
   * timeout. Default 3000.
   */
  readonly expiryRetryMs?: number;
  /**
   * How often the leader checkpoints the remaining TTL of leases whose TTL exceeds this interval. Default null: never.
   */
  readonly checkpointIntervalMs?: number | null;
}

/** The results of {@link Lessor.renew} other than a TTL. */
export const Renewal = {
  /** The lease does not exist. The client gets a TTL of 0. */
  NotFound: 0,
  /** This member is not the leader, so the request must be forwarded. */
  NotPrimary: -1,
  /** The lease has expired and will be revoked. Use {@link Lessor.awaitRevoke} to wait for that. */
  Overdue: -2,
  /**
   * The lease has a checkpoint (a replicated record of its remaining TTL). The caller must clear it
   * ({@link Lessor.beginClearing}) and renew again. Otherwise a new leader would expire the lease early.
   */
  CheckpointFirst: -3,
} as const;

export interface LeaseTimeToLive {
  readonly id: bigint;
  readonly grantedTtlSeconds: number;
  /** The remaining TTL, truncated toward zero as in etcd; 0 or negative once expired; null on a follower. */
  readonly remainingSeconds: number | null;
}

export interface DueCheckpoint {
  readonly id: bigint;
  readonly remainingTtlSeconds: number;
}

export class Lessor {
  /** How many leases each user holds, and each address since {@link load}. */
  readonly holders: Holders = new Holders();
  readonly #clock: Clock;
  readonly #table: LeaseTable;
  readonly #minTtlSeconds: number;
  readonly #expiryRetryMs: number;
  readonly #checkpointIntervalMs: number | null;
  readonly #leases = new ShardedMap<bigint, Lease>();
  readonly #expiries = new DeadlineHeap<Lease>();
  readonly #checkpoints = new DeadlineHeap<CheckpointEntry>();
  /** The leases whose renewal is waiting, each with the last round that it waits for. */
  readonly #holds = new Map<Lease, number>();
  /** The leader's one-write leases without keys, each with the time at which it counts as unneeded. */
  readonly #keyless = new Map<Lease, number>();
  #isPrimary = false;
  #ownCheckpointCount = 0;
  #keyBytes = 0;
  /** Non-null while a new leader is still starting the timers of a very large number of leases. */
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

  /** Forgets all leases, and leaves their table as it is. A listing that has begun continues with the old leases. */
  clear(): void {
    this.demote();
    this.#leases.clear();
    this.#keyBytes = 0;
    this.holders.clear();
  }

  /**
   * Replaces all leases with those in the table, at startup and after a snapshot. Their keys must be attached
   * afterwards. Throws LeaseRecordCorruptError.
   */
  load(scan: LeaseScan): void {
    this.clear();
    scan((key, value) => {
      const record = decodeLeaseRecord(key, value);
      const ttlSeconds = this.effectiveTtlSeconds(record.ttlSeconds);
      const lease = new Lease(record.id, ttlSeconds, record.remainingTtlSeconds);
      if (record.user !== undefined) lease.holder = this.holders.add(holderName({ user: record.user, address: "" }));
      this.#leases.set(record.id, lease);
    });
  }

  /** Returns a requested TTL, raised to this member's minimum TTL. */
  effectiveTtlSeconds(ttlSeconds: number): number {
    return Math.max(ttlSeconds, this.#minTtlSeconds);
  }

  /**
   * Creates a lease and returns its effective TTL. Throws LeaseNotFoundError (ID 0), LeaseTtlTooLargeError or
   * LeaseExistsError, checked in that order. `holder` names the client, if it is known.
   */
  grant(id: bigint, ttlSeconds: number, holder: string | null = null): number {
    if (id === 0n) throw new LeaseNotFoundError("grant", id);
    if (ttlSeconds > TTL_SECONDS_MAX) throw new LeaseTtlTooLargeError(id, ttlSeconds, TTL_SECONDS_MAX);
    if (this.#leases.has(id)) throw new LeaseExistsError(id);
    const lease = new Lease(id, this.effectiveTtlSeconds(ttlSeconds), 0);
    if (holder !== null) lease.holder = this.holders.add(holder);
    this.#leases.set(id, lease);
    this.#persist(lease);
    if (this.#isPrimary) {
      const nowMs = this.#clock.monotonicMs();
      this.#expireAt(lease, nowMs + lease.ttlSeconds * 1000);
      this.#scheduleCheckpoint(lease, nowMs);
      this.#awaitKey(lease, FIRST_KEY_WAIT_MS);
    }
    return lease.ttlSeconds;
  }

  /**
   * Removes the lease and returns copies of its keys in ascending order. The caller must delete the keys in one write
   * transaction, or start no transaction if there are no keys. That transaction may call `detach` for the keys. Throws
   * LeaseNotFoundError.
   */
  revoke(id: bigint): Uint8Array[] {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new LeaseNotFoundError("revoke", id);
    this.#leases.delete(id);
    if (lease.holder !== null) this.holders.remove(lease.holder.name);
    this.#table.put(encodeLeaseKey(id), null);
    this.#expiries.remove(lease);
    this.#holds.delete(lease);
    this.#keyless.delete(lease);
    if (lease.checkpoint !== null) this.#checkpoints.remove(lease.checkpoint);
    const keys = lease.keys.sorted();
    for (const key of keys) this.#keyBytes -= attachedKeyBytes(key.length);
    const waiters = lease.waiters;
    lease.waiters = null;
    if (waiters !== null) for (const waiter of waiters) waiter.revoked();
    return keys;
  }

  /**
   * Sets a lease's checkpoint: the remaining TTL that the next leader will use instead of the full TTL. 0 clears the
   * checkpoint. If `persist` is true, the checkpoint is also written to the lease table, which not every cluster
   * version allows. An unknown ID is ignored.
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

  /** Returns the name under which a lease counts in {@link holders}; null if it or its holder is unknown. */
  holderOf(id: bigint): string | null {
    return this.#leases.get(id)?.holder?.name ?? null;
  }

  /**
   * Attaches a copy of the key to a lease. An unknown lease is ignored: only a previously corrupted key record can
   * refer to an unknown lease.
   */
  attach(id: bigint, key: Uint8Array): void {
    const lease = this.#leases.get(id);
    if (!lease?.keys.add(key)) return;
    this.#keyless.delete(lease);
    this.#keyBytes += attachedKeyBytes(key.length);
  }

  /**
   * Detaches a key from a lease. An unknown lease is ignored, because this method is also called when the keys of a
   * just-revoked lease are deleted.
   */
  detach(id: bigint, key: Uint8Array): void {
    const lease = this.#leases.get(id);
    if (!lease?.keys.remove(key)) return;
    this.#awaitKey(lease, NEXT_KEY_WAIT_MS);
    this.#keyBytes -= attachedKeyBytes(key.length);
  }

  /** Returns the lease that the key is attached to; 0n if none. Scans all leases. */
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

  /** Estimates the bytes that the leases and their keys take. */
  get usedBytes(): number {
    return this.#leases.size * LEASE_BYTES + this.#keyBytes;
  }

  /** The number of scheduled expiries, checkpoints and holds; 0 on a follower. */
  get scheduledCount(): number {
    return this.#expiries.size + this.#checkpoints.size + this.#holds.size + this.#keyless.size;
  }

  /** Returns the number of keys attached to a lease; 0 for an unknown lease. */
  keyCount(id: bigint): number {
    return this.#leases.get(id)?.keys.size ?? 0;
  }

  /**
   * Returns a lease's current keys in ascending order, as strings with one character per byte. The result can be
   * iterated over many event-loop turns, while keys are attached and detached.
   */
  keyTexts(id: bigint): Iterable<string> {
    return this.#leases.get(id)?.keys.texts() ?? [];
  }

  /**
   * Yields all lease IDs in no particular order. Leases granted or revoked during the iteration may or may not be
   * included.
   */
  *ids(): Generator<bigint, void> {
    for (const { id } of this.#leases.values()) yield id;
  }

  /** Returns copies of a lease's keys in ascending order; empty for an unknown lease. */
  keys(id: bigint): Uint8Array[] {
    return this.#leases.get(id)?.keys.sorted() ?? [];
  }

  /**
   * Returns a lease's keys as an ordered set, so that a permission check by range need not visit each of a million
   * keys. The keys have one character per byte. Returns null for an unknown lease.
   */
  ascendingKeys(id: bigint): Ascending | null {
    return this.#leases.get(id)?.keys ?? null;
  }

  /** Returns the granted and remaining TTL of a lease; null for an unknown lease. */
  timeToLive(id: bigint): LeaseTimeToLive | null {
    const lease = this.#leases.get(id);
    if (lease === undefined) return null;

    // Clients take a negative TTL for a lease that is gone, and a held lease is not.
    const leastMs = this.#holds.has(lease) ? 0 : Number.NEGATIVE_INFINITY;
    const remainingMs = Math.max(leastMs, this.#expiryMsOf(lease) - this.#clock.monotonicMs());
    return {
      id,
      grantedTtlSeconds: lease.ttlSeconds,
      // Adding 0 turns -0 into 0. Math.trunc returns -0 for a lease that expired less than a second ago.
      remainingSeconds: this.#isPrimary ? Math.trunc(remainingMs / 1000) + 0 : null,
    };
  }

  /** Returns all lease IDs: on the leader sorted by expiry, earliest first, and on followers in no particular order. */
  leases(): bigint[] {
    const leases = [...this.#leases.values()];
    if (this.#isPrimary) leases.sort(byExpiry);
    return leases.map((lease) => lease.id);
  }

  /**
   * Makes this member the lease leader: starts the timer of every lease, with its full or checkpointed TTL plus
   * `extendMs`. `extendMs` should be one election timeout, because clients cannot renew leases while there is no
   * leader. Call this method when the first entry of the new leader's term is applied. Then call {@link startClocks} in
   * later event-loop turns while `startClocks` returns true.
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
      this.#expiries.schedule(lease, lease.expiryMs);
      this.#scheduleCheckpoint(lease, nowMs);
      this.#awaitKey(lease, FIRST_KEY_WAIT_MS);
    }
  }

  /**
   * Starts the next batch of lease timers on a new leader that has very many leases. Returns false once all timers are
   * running. A lease cannot expire before its timer is started.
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
      // A lease that was renewed since this member became the leader already has its expiry.
      if (lease.expiryMs === Number.POSITIVE_INFINITY) this.#expireAt(lease, promotion.expiryMs(lease));
      if (lease.checkpoint === null) this.#scheduleCheckpoint(lease, nowMs);
      this.#awaitKey(lease, FIRST_KEY_WAIT_MS);
    }
    return true;
  }

  /** Stops all lease timers and notifies all waiters. Does nothing if this member was not the leader. */
  demote(): void {
    if (!this.#isPrimary) return;
    this.#isPrimary = false;
    this.#promotion = null;
    this.#expiries.clear();
    this.#checkpoints.clear();
    this.#holds.clear();
    this.#keyless.clear();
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
   * Restarts the lease's timer. Returns the granted TTL in seconds, or a {@link Renewal} code. Before it
   * acknowledges the renewal, the caller must confirm that this member is still the leader. Otherwise a deposed leader
   * could promise time that the new leader does not honor. The confirmation must come before this call, so that a
   * lease revoked during the confirmation is reported as missing.
   *
   * Hot path: called for every keep-alive. It takes one lookup and two memory writes; deadline-heap.ts explains why the
   * heap is not updated.
   */
  renew(id: bigint): number {
    if (!this.#isPrimary) return Renewal.NotPrimary;
    const lease = this.#leases.get(id);
    if (lease === undefined) return Renewal.NotFound;
    const nowMs = this.#clock.monotonicMs();
    if (this.#isOverdue(lease, nowMs)) return Renewal.Overdue;
    // Extend the lease by its full TTL, which the keep-alive response promises. Three details:
    // - The full TTL applies even if an earlier leader left a checkpoint (a record of the remaining TTL). etcd grants
    //   only the checkpointed remainder in that case.
    // - The lease is extended before its checkpoint is cleared. The Raft entry that clears it may be queued behind a
    //   slow entry, and the lease could expire meanwhile.
    // - The expiry never moves earlier. The lease got extra time when this member became the leader, to cover renewals
    //   that the previous leader may still be acknowledging.
    this.#expireAt(lease, Math.max(nowMs + lease.ttlSeconds * 1000, this.#expiryMsOf(lease)));
    if (this.#checkpointIntervalMs === null) return lease.ttlSeconds;
    if (lease.remainingTtlSeconds === 0 && lease.ownCheckpoint === 0) return lease.ttlSeconds;
    return Renewal.CheckpointFirst;
  }

  /**
   * Keeps a lease alive for a renewal that waits for the leadership to be confirmed by round number `round`. The
   * lease's timer restarts, and the lease does not expire before {@link releaseHolds} has passed that round. This
   * needs no confirmation, because it promises nothing to a client. An unknown or overdue lease is ignored.
   */
  hold(id: bigint, round: number): void {
    const result = this.renew(id);
    const isAlive = result > 0 || result === Renewal.CheckpointFirst;
    if (isAlive) this.#holds.set(this.#leases.get(id)!, round);
  }

  /**
   * Releases the holds of all rounds before `pendingRound`. A hold belongs to a round and not to a request, so a
   * request that fails or is cancelled has nothing to release.
   */
  releaseHolds(pendingRound: number): void {
    for (const [lease, round] of this.#holds) {
      if (round < pendingRound) this.#holds.delete(lease);
    }
  }

  /**
   * Starts clearing a lease's checkpoint (the replicated record of its remaining TTL). Call this method when `renew`
   * returned CheckpointFirst, and propose a checkpoint with a remaining TTL of 0. Call the returned function when that
   * exact Raft entry is applied. Do not call it if the entry is lost. The entry does not clear a checkpoint that is
   * proposed later.
   */
  beginClearing(id: bigint): () => void {
    const lease = this.#leases.get(id)!;
    const { ownCheckpoint } = lease;
    return () => {
      if (lease.ownCheckpoint === ownCheckpoint) lease.ownCheckpoint = 0;
    };
  }

  /**
   * Registers a waiter to be called when the lease is revoked or this member is demoted. Returns false, without
   * registering, if the lease does not exist or this member is not the leader.
   */
  awaitRevoke(id: bigint, waiter: RevokeWaiter): boolean {
    const lease = this.#leases.get(id);
    if (lease === undefined || !this.#isPrimary) return false;
    if (lease.waiters === null) lease.waiters = [waiter];
    else lease.waiters.push(waiter);
    return true;
  }

  /** Unregisters a waiter whose request was cancelled, if it is still registered. */
  forgetWaiter(id: bigint, waiter: RevokeWaiter): void {
    const lease = this.#leases.get(id);
    if (lease === undefined || lease.waiters === null) return;
    lease.waiters = lease.waiters.filter((each) => each !== waiter);
    if (lease.waiters.length === 0) lease.waiters = null;
  }

  /**
   * Returns expired leases, earliest first, at most `limit` and at most 500. The leader should confirm its leadership,
   * check {@link isOverdue} again, and then propose a revoke for each. A lease that is not revoked is returned again
   * after `expiryRetryMs`. Returns nothing on a follower.
   */
  expired(limit: number = LEASE_COUNT_PER_EXPIRY): bigint[] {
    const ids: bigint[] = [];
    const most = Math.min(limit, LEASE_COUNT_PER_EXPIRY);
    const nowMs = this.#clock.monotonicMs();
    for (let visited = 0; ids.length < most && visited < ENTRIES_PER_SLICE; visited++) {
      const lease = this.#expiries.peek();
      if (lease === null || lease.dueMs > nowMs) break;
      if (lease.expiryMs > nowMs) {
        // The lease was renewed, and a renewal does not update the expiry heap, so move the lease's heap entry now.
        this.#expiries.schedule(lease, lease.expiryMs);
        continue;
      }
      if (this.#holds.has(lease)) {
        // The next call looks at this lease again.
        this.#expiries.schedule(lease, nowMs + 1);
        continue;
      }
      ids.push(lease.id);
      this.#expiries.schedule(lease, nowMs + this.#expiryRetryMs);
    }
    return ids;
  }

  /** True if the lease exists and has expired according to this leader's clock. */
  isOverdue(id: bigint): boolean {
    const lease = this.#leases.get(id);
    return lease !== undefined && this.#isOverdue(lease, this.#clock.monotonicMs());
  }

  /**
   * Returns up to 500 one-write leases that have waited for a key in vain. The leader should revoke each that still has
   * none. A lease that stays without keys is returned again after `expiryRetryMs`. Returns nothing on a follower.
   */
  unneeded(): bigint[] {
    const ids: bigint[] = [];
    const nowMs = this.#clock.monotonicMs();
    let visited = 0;
    for (const [lease, dueMs] of this.#keyless) {
      visited++;
      if (ids.length === LEASE_COUNT_PER_EXPIRY || visited > ENTRIES_PER_SLICE) break;
      if (dueMs > nowMs) continue;

      ids.push(lease.id);
      this.#keyless.set(lease, nowMs + this.#expiryRetryMs);
    }
    return ids;
  }

  /** Returns up to 1000 checkpoints that the leader should propose now, with the remaining TTLs rounded up. */
  dueCheckpoints(): DueCheckpoint[] {
    const due: DueCheckpoint[] = [];
    const nowMs = this.#clock.monotonicMs();
    for (let visited = 0; due.length < CHECKPOINT_COUNT_MAX && visited < ENTRIES_PER_SLICE; visited++) {
      const entry = this.#checkpoints.peek();
      if (entry === null || entry.dueMs > nowMs) break;
      const lease = entry.lease;
      const remainingTtlSeconds = Math.ceil((lease.expiryMs - nowMs) / 1000);
      // Schedule the lease's next checkpoint immediately, so that checkpointing continues even if this checkpoint's
      // proposal is lost.
      this.#scheduleCheckpoint(lease, nowMs);
      // Skip an expired lease, which is about to be revoked, and a just-renewed lease, which has its full TTL.
      if (lease.expiryMs <= nowMs || remainingTtlSeconds >= lease.ttlSeconds) continue;
      lease.ownCheckpoint = ++this.#ownCheckpointCount;
      due.push({ id: lease.id, remainingTtlSeconds });
    }
    return due;
  }

  #isOverdue(lease: Lease, nowMs: number): boolean {
    return lease.expiryMs <= nowMs && !this.#holds.has(lease);
  }

  /** On the leader, gives a one-write lease without keys `waitMs` to get one. */
  #awaitKey(lease: Lease, waitMs: number): void {
    if (!this.#isPrimary || lease.keys.size > 0 || !isOneWriteLease(lease.id)) return;
    this.#keyless.set(lease, this.#clock.monotonicMs() + waitMs);
  }

  #persist(lease: Lease): void {
    this.#table.put(encodeLeaseKey(lease.id), encodeLeaseRecord(lease));
  }

  /**
   * Returns the lease's expiry, or its earliest possible expiry if the new leader has not started the lease's timer
   * yet.
   */
  #expiryMsOf(lease: Lease): number {
    const isStarted = this.#promotion === null || lease.expiryMs < Number.POSITIVE_INFINITY;
    return isStarted ? lease.expiryMs : this.#promotion!.earliestMs(lease);
  }

  /**
   * Sets a lease's expiry, which only ever moves later. An existing entry in the expiry heap is not updated; `expired`
   * corrects that entry lazily.
   */
  #expireAt(lease: Lease, expiryMs: number): void {
    lease.expiryMs = expiryMs;
    if (lease.heapIndex < 0) this.#expiries.schedule(lease, expiryMs);
  }

  /** Schedules the next checkpoint, if the lease's TTL is longer than the checkpoint interval. */
  #scheduleCheckpoint(lease: Lease, nowMs: number): void {
    const intervalMs = this.#checkpointIntervalMs;
    if (intervalMs === null || lease.ttlSeconds * 1000 <= intervalMs) return;
    lease.checkpoint ??= new CheckpointEntry(lease);
    this.#checkpoints.schedule(lease.checkpoint, nowMs + intervalMs);
  }

  /**
   * Spreads out the expiries, only ever delaying them, so that at most about 750 leases must be revoked in any second.
   */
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
