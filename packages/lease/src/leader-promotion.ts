/**
 * Starts the timers of a very large number of leases on a new leader, a few thousand at a time. Starting a million at
 * once would block heartbeats for over a second, and cost the leader its leadership.
 *
 * This file also spreads out the expiries, so that no more leases expire per second than can be revoked. Otherwise
 * leases with the same TTL would all expire in the same second. When a second is full, further expiries move to the
 * next second that has capacity. In this example, the next lease with a TTL of 60 s expires in second 62:
 *
 *     second [expiries]   60 [750] ─▶ 61 [750] ─▶ 62 [312]    63 [0]
 */
import type { Lease } from "./lease.ts";

export class Promotion {
  readonly #leases: Iterator<Lease>;
  /** The base time to which each lease's TTL is added. */
  readonly #startMs: number;
  readonly #perSecond: number;
  /** How many leases expire in each second. */
  readonly #counts = new Map<number, number>();
  /**
   * Only a limited number of leases may expire in each second. This maps each full second to a later second to try
   * instead, which may be full too.
   */
  readonly #next = new Map<number, number>();

  constructor(leases: Iterator<Lease>, startMs: number, perSecond: number) {
    this.#leases = leases;
    this.#startMs = startMs;
    this.#perSecond = perSecond;
  }

  /**
   * Returns the next lease that existed when this member became the leader; null after the last such lease. The lease
   * may have been revoked or renewed since.
   */
  next(): Lease | null {
    const { done, value } = this.#leases.next();
    return done === true ? null : value;
  }

  /** Returns the lease's earliest possible expiry, before the expiries are spread out to limit the revoke rate. */
  earliestMs(lease: Lease): number {
    return this.#startMs + lease.secondsAfterFailover * 1000;
  }

  /**
   * Assigns the lease's expiry. Must be called only once per lease, because each call adds to the count of leases that
   * expire in that second.
   */
  expiryMs(lease: Lease): number {
    const second = this.#vacantFrom(lease.secondsAfterFailover);
    const count = this.#counts.get(second) ?? 0;
    this.#counts.set(second, count + 1);
    if (count + 1 === this.#perSecond) this.#next.set(second, second + 1);
    return this.#startMs + (second + count / this.#perSecond) * 1000;
  }

  #vacantFrom(first: number): number {
    const next = this.#next;
    let vacant = first;
    for (let second = next.get(vacant); second !== undefined; second = next.get(vacant)) vacant = second;
    // Shorten the next search for a second in which another lease may expire (path compression). Each full second that
    // this search passed now points directly to the second that it found.
    for (let second = first; second !== vacant;) {
      const after = next.get(second)!;
      next.set(second, vacant);
      second = after;
    }
    return vacant;
  }
}
