/**
 * Generates unique IDs for the proposals, reads and leases of this process. The layout is etcd's: (low 16 bits of the
 * member ID) << 48 | counter. The counter starts at Unix milliseconds << 8, so that a restarted member does not reuse
 * IDs. Every write needs an ID, so it is kept as two numbers instead of a bigint.
 *
 * Invariant: the counter never wraps during the life of the process, because pending proposals rely on ascending IDs.
 * Therefore only 39 bits of the time go into its initial value (etcd uses 40). That leaves at least half of the 48-bit
 * range: a million IDs per second for four years.
 */
import { assert, type Random } from "@quorate/platform";

const COUNTER_LIMIT = 2 ** 48;
const START_MS_LIMIT = 2 ** 39;
const IDS_PER_MS = 256;

export class RequestIds {
  /** Bits 48 to 63 of every ID of this member. */
  readonly high: number;
  #low: number;

  constructor(memberId: bigint, wallMs: number) {
    this.high = Number(memberId & 0xffffn);
    this.#low = (Math.floor(wallMs) % START_MS_LIMIT) * IDS_PER_MS;
  }

  /**
   * Creates the ID generator of an observer, with a random initial counter. The observer's ID alone does not make
   * request IDs unique: among hundreds of observers two will share its low 16 bits, and observers started from copies
   * of one disk share the whole ID. If two such observers had overlapping counters, each would mistake the other's
   * entries for its own.
   */
  static ofObserver(observerId: bigint, wallMs: number, random: Random): RequestIds {
    return new RequestIds(observerId, wallMs + random.below(2 ** 32) * (START_MS_LIMIT / 2 ** 32));
  }

  /** Returns the low 48 bits of a new ID, larger than all previous ones. */
  next(): number {
    this.#low++;
    assert(this.#low < COUNTER_LIMIT, "request ids of one process never run out");
    return this.#low;
  }

  /** Returns a new ID as a bigint with the sign bit cleared, for a server-assigned lease ID. */
  nextLeaseId(): bigint {
    return ((BigInt(this.high) << 48n) | BigInt(this.next())) & (2n ** 63n - 1n);
  }
}
