/**
 * Starts the clocks of very many leases for a new leader, a few thousand at a time. A leader that started a million at once
 * would send no heartbeat for more than a second, and lose its leadership for it.
 *
 * It also spreads the expiries, so that no more leases expire in a second than can be revoked in it. Leases of the same TTL
 * would all expire in the same second; those that do not fit into it go to the next second with room:
 *
 *     second   60 [750] ─▶ 61 [750] ─▶ 62 [312]    63 [0]         a lease of 60 s expires in second 62
 */
import type { Lease } from "./lease.ts";

export class Promotion {
  readonly #leases: Iterator<Lease>;
  /** The expiry of a lease with no time left. */
  readonly #startMs: number;
  readonly #perSecond: number;
  /** How many leases expire in each second. */
  readonly #counts = new Map<number, number>();
  /** For each full second a later one, which may be full as well. */
  readonly #next = new Map<number, number>();

  constructor(leases: Iterator<Lease>, startMs: number, perSecond: number) {
    this.#leases = leases;
    this.#startMs = startMs;
    this.#perSecond = perSecond;
  }

  /** The next of the leases that existed at the promotion; null after the last. It may have been revoked or renewed since. */
  next(): Lease | null {
    const { done, value } = this.#leases.next();
    return done === true ? null : value;
  }

  /** The earliest expiry that the lease can get. */
  earliestMs(lease: Lease): number {
    return this.#startMs + lease.secondsAfterFailover * 1000;
  }

  /** The lease's expiry. Must be called only once for each lease, as it counts them. */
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
    // Shortens the way for the next search.
    for (let second = first; second !== vacant; ) {
      const after = next.get(second)!;
      next.set(second, vacant);
      second = after;
    }
    return vacant;
  }
}
