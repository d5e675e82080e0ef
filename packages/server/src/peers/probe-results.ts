/** What the last probes of another member (peer.ts) say about the way there and about its clock. */
import type { Link } from "@quorate/health";

const ROUND_TRIPS_KEPT = 3;
/** One probe may fail while a member restarts. */
const FAILURES_UNTIL_PARTITIONED = 2;

export class ProbeResults {
  /** Since the last failure. */
  readonly #roundTripsMs: number[] = [];
  #clockAheadMs = Number.NaN;
  #failureCount = 0;

  /** `aheadMs`: the time in the answer less ours in the middle of the round trip; NaN if the answer has none. */
  answered(roundTripMs: number, aheadMs: number): void {
    this.#failureCount = 0;
    if (this.#roundTripsMs.push(roundTripMs) > ROUND_TRIPS_KEPT) this.#roundTripsMs.shift();
    // The other has read its clock at any moment of the round trip, so a slow answer alone is no difference of clocks.
    const certainMs = Math.round(Math.abs(aheadMs) - roundTripMs / 2);
    this.#clockAheadMs = certainMs <= 0 ? 0 : Math.sign(aheadMs) * certainMs;
  }

  failed(): void {
    this.#failureCount++;
    this.#roundTripsMs.length = 0;
    this.#clockAheadMs = Number.NaN;
  }

  /** `isActive`: a connection carries messages now. */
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
