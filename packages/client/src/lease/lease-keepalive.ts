/**
 * Sends the keepalives of all of a client's leases on one stream. If the stream closes or a renewal times out, a new
 * stream is opened on the current member.
 */
import { CERTIFICATE_REFUSED } from "@quorate/api";
import { LeaseKeepAliveResponse } from "@quorate/api/messages";
import { Backoff, type Timer } from "@quorate/platform";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterStream } from "../cluster/cluster-stream.ts";
import { leaseKeepAlive } from "../cluster/rpc-methods.ts";
import { ClosedError, type StoreError } from "../errors.ts";

/** A lease, as {@link LeaseKeepAlive} sees it. */
export interface RenewableLease {
  readonly id: bigint;
  /** How long to wait for the response to a renewal before failing over to another member. */
  readonly renewalTimeoutMs: number;
  /**
   * Called when the store has renewed the lease for `ttlSeconds`, counted from `requestedMs` at the earliest. A TTL of
   * 0 means that the lease no longer exists.
   */
  renewed(ttlSeconds: number, requestedMs: number): void;
  /** Called when renewing the lease has failed permanently. */
  refused(error: StoreError): void;
}

/** The backoff before the stream is reopened. It doubles until a response arrives. */
const REOPEN_BACKOFF = new Backoff({ minMs: 50, maxMs: 1_000 });
/**
 * The maximum number of lease renewals in flight. A member handles renewals sequentially, and the client counts each
 * TTL from the time it sent the request. Without a limit, thousands of renewals could queue at a busy member and use up
 * their TTLs while waiting.
 */
const IN_FLIGHT_MAX = 64;

export class LeaseKeepAlive {
  readonly #cluster: Cluster;
  readonly #leases: Map<bigint, RenewableLease> = new Map();
  /** The leases whose renewal has not been sent yet. */
  readonly #waiting: Set<bigint> = new Set();
  /** The send time of each in-flight renewal, in the order in which the member responds. */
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

  /** Stops all renewals, and notifies each lease. */
  close(): void {
    this.#waiting.clear();
    for (const lease of [...this.#leases.values()]) lease.refused(new ClosedError());
    this.#rest();
  }

  /**
   * Requests a renewal of the lease. Call this method repeatedly until the response arrives: the repeated calls detect
   * an unresponsive member.
   */
  renew(lease: RenewableLease): void {
    const requestedMs = this.#requestedMs.get(lease.id);
    if (requestedMs === undefined) {
      this.#waiting.add(lease.id);
      this.#askNext();
      return;
    }
    // A renewal cannot time out while its stream is still waiting for a member to connect to.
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

  /** Resends the unanswered renewals on a new stream. */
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
    // No member accepts a revoked certificate, so waiting for the leases to expire would only hide the cause.
    if (error?.code === "UNAUTHENTICATED" && error.message.startsWith(CERTIFICATE_REFUSED)) {
      this.#waiting.clear();
      for (const lease of [...this.#leases.values()]) lease.refused(error);
    }
    if (this.#leases.size === 0) return;
    // Set the reopen timer before calling `refused` below. `refused` lets the next queued renewal start. If the timer
    // were not set yet, that renewal would open a stream immediately, skipping the backoff.
    this.#reopening = this.#cluster.platform.timers.after(REOPEN_BACKOFF.delayMs(++this.#failureCount), () => {
      this.#reopening = null;
      this.#askAgain();
    });
    // The member responds in request order, and closes the stream at a lease that the user may not renew. So a
    // permission error belongs to the oldest unanswered renewal.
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
