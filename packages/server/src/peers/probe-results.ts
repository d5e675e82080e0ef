/** Derives a peer's reachability, round-trip time and clock skew from the latest probes (prober.ts). */
import type { Link } from "@quorate/health";

const ROUND_TRIPS_KEPT = 3;
/**
 * The number of consecutive failed probes after which a peer counts as partitioned. A single probe may fail during a
 * restart.
 */
const FAILURES_UNTIL_PARTITIONED = 2;

export class ProbeResults {
  /** The most recent round-trip times since the last failed probe. */
  readonly #roundTripsMs: number[] = [];
  #clockAheadMs = Number.NaN;
  #failureCount = 0;

  /**
   * Records a successful probe. `aheadMs` is the peer's time minus our time at the midpoint of the round trip, or NaN
   * if the response had no time.
   */
  answered(roundTripMs: number, aheadMs: number): void {
    this.#failureCount = 0;
    if (this.#roundTripsMs.push(roundTripMs) > ROUND_TRIPS_KEPT) this.#roundTripsMs.shift();
    // Subtract half the round-trip time. The peer may have read its clock at any point in the round trip, and latency
    // alone must not count as clock skew.
    const certainMs = Math.round(Math.abs(aheadMs) - roundTripMs / 2);
    this.#clockAheadMs = certainMs <= 0 ? 0 : Math.sign(aheadMs) * certainMs;
  }

  failed(): void {
    this.#failureCount++;
    this.#roundTripsMs.length = 0;
    this.#clockAheadMs = Number.NaN;
  }

  /** Returns the link status. `isActive` is true if a connection to the peer currently carries messages. */
  link(id: string, isActive: boolean): Link {
    return {
      id,
      isCut: !isActive && this.#failureCount >= FAILURES_UNTIL_PARTITIONED,
      ...(isActive ? { isConnected: true } : {}),
      ...(this.#roundTripsMs.length < ROUND_TRIPS_KEPT ? {} : { roundTripMs: Math.min(...this.#roundTripsMs) }),
      ...(Number.isNaN(this.#clockAheadMs) ? {} : { clockAheadMs: this.#clockAheadMs }),
    };
  }
}
