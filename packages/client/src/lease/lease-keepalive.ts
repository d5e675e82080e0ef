/**
 * Keeps the leases of a client alive, all on one stream. When the stream ends, or a renewal on it is not answered in time, the next
 * one begins on whichever member serves then.
 */
import { LeaseKeepAliveResponse } from "@quorate/api/messages";
import { Backoff, type Timer } from "@quorate/platform";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterStream } from "../cluster/cluster-stream.ts";
import { leaseKeepAlive } from "../cluster/rpc-methods.ts";
import { ClosedError, type StoreError } from "../errors.ts";

/** A lease that wants to be renewed. */
export interface RenewableLease {
  readonly id: bigint;
  /** How long the lease can wait for the answer to a renewal before another member should be asked. */
  readonly renewalTimeoutMs: number;
  /** The store has renewed the lease for `ttlSeconds`, counted from `requestedMs` at the earliest; 0: it is gone. */
  renewed(ttlSeconds: number, requestedMs: number): void;
  /** The lease will not be renewed any more. */
  refused(error: StoreError): void;
}

/** The pause before the next stream, doubled each time while none brings an answer. */
const REOPEN_BACKOFF = new Backoff({ minMs: 50, maxMs: 1_000 });
/**
 * How many renewals a member is asked for at once. It answers one after the other, and a lease lives from when it was asked for: in a
 * long queue at a busy member, thousands of leases would use up their time.
 */
const IN_FLIGHT_MAX = 64;

export class LeaseKeepAlive {
  readonly #cluster: Cluster;
  readonly #leases: Map<bigint, RenewableLease> = new Map();
  /** Those to be asked for next. */
  readonly #waiting: Set<bigint> = new Set();
  /** When each renewal under way was asked for, in the order in which the member answers. */
  readonly #requestedMs: Map<bigint, number> = new Map();
  #stream: ClusterStream<{ readonly ID: bigint }> | null = null;
  #reopening: Timer | null = null;
  #failureCount = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  add(lease: RenewableLease): void {
    this.#leases.set(lease.id, lease);
  }

  remove(lease: RenewableLease): void {
    this.#leases.delete(lease.id);
    this.#waiting.delete(lease.id);
    this.#requestedMs.delete(lease.id);
    if (this.#leases.size === 0) this.#rest();
    else this.#askNext();
  }

  /** Ends the renewal of all leases, which are told so. */
  close(): void {
    this.#waiting.clear();
    for (const lease of [...this.#leases.values()]) lease.refused(new ClosedError());
    this.#rest();
  }

  /** Asks for another TTL. To be called again until it comes, since that is how a member that is silent is noticed. */
  renew(lease: RenewableLease): void {
    const requestedMs = this.#requestedMs.get(lease.id);
    if (requestedMs === undefined) {
      this.#waiting.add(lease.id);
      this.#askNext();
      return;
    }
    // While there is no member at all, the stream waits for one.
    const isSilent = this.#stream !== null && this.#stream.endpoint !== "";
    if (isSilent && this.#cluster.platform.clock.monotonicMs() - requestedMs >= lease.renewalTimeoutMs) {
      this.#stream!.abandon();
      this.#askAgain();
    }
  }

  #askNext(): void {
    if (this.#reopening !== null) return;
    for (const id of this.#waiting) {
      if (this.#requestedMs.size >= IN_FLIGHT_MAX) return;
      this.#waiting.delete(id);
      this.#requestedMs.set(id, this.#cluster.platform.clock.monotonicMs());
      this.#send(id);
    }
  }

  #send(id: bigint): void {
    this.#stream ??= this.#open();
    this.#stream.send({ ID: id });
  }

  /** Repeats on a new stream what was not answered on the last one. */
  #askAgain(): void {
    this.#stream = null;
    const nowMs = this.#cluster.platform.clock.monotonicMs();
    for (const id of this.#requestedMs.keys()) {
      this.#requestedMs.set(id, nowMs);
      this.#send(id);
    }
    this.#askNext();
  }

  #open(): ClusterStream<{ readonly ID: bigint }> {
    return this.#cluster.stream(leaseKeepAlive, {
      message: (buffer, start, end) => {
        const { ID, TTL } = LeaseKeepAliveResponse.decode(buffer, start, end);
        this.#failureCount = 0;
        const requestedMs = this.#requestedMs.get(ID);
        this.#requestedMs.delete(ID);
        if (requestedMs !== undefined) this.#leases.get(ID)?.renewed(TTL, requestedMs);
        if (this.#leases.size > 0) this.#askNext();
      },
      ended: (error) => this.#ended(error),
    });
  }

  #ended(error: StoreError | null): void {
    if (error instanceof ClosedError) {
      this.close();
      return;
    }
    const stream = this.#stream;
    this.#stream = null;
    if (this.#leases.size === 0) return;
    // Before a lease is refused, which makes room for the next to be asked for.
    this.#reopening = this.#cluster.platform.timers.after(REOPEN_BACKOFF.delayMs(++this.#failureCount), () => {
      this.#reopening = null;
      this.#askAgain();
    });
    // The member answers one after the other, and ends the stream if the user may not renew the lease that is next.
    const [next] = this.#requestedMs.keys();
    if (error?.code === "PERMISSION_DENIED" && next !== undefined) this.#leases.get(next)!.refused(error);
    else if (error?.code !== "UNAUTHENTICATED") stream?.abandon();
  }

  #rest(): void {
    this.#stream?.cancel();
    this.#stream = null;
    this.#reopening?.cancel();
    this.#reopening = null;
    this.#failureCount = 0;
  }
}
