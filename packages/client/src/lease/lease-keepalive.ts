/**
 * Sends the keepalives of all of a client's leases on one stream. If the stream closes or a renewal times out, a new
 * stream is opened on the current member. The stream that timed out stays open until its renewals are answered on
 * either stream: under a slow leader, its late responses are the first to arrive.
 */
import { CERTIFICATE_REFUSED } from "@quorate/api";
import { LeaseKeepAliveResponse } from "@quorate/api/messages";
import { Backoff, type Timer } from "@quorate/platform";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterStream, StreamHandler } from "../cluster/cluster-stream.ts";
import { leaseKeepAlive } from "../cluster/rpc-methods.ts";
import { ClosedError, LimitError, type StoreError } from "../errors.ts";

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
/** However slow renewals have been, a member gets only this many renewal timeouts, which leaves time to try another. */
const RENEWAL_TIMEOUTS_MAX = 3;

type KeepAliveStream = ClusterStream<{ readonly ID: bigint }>;

/** A replaced stream, with the send times of the renewals that it may still answer. */
interface PreviousStream {
  readonly stream: KeepAliveStream;
  readonly requestedMs: Map<bigint, number>;
}

export class LeaseKeepAlive {
  readonly #cluster: Cluster;
  readonly #leases: Map<bigint, RenewableLease> = new Map();
  /** The leases whose renewal has not been sent yet. */
  readonly #waiting: Set<bigint> = new Set();
  /** The send time of each in-flight renewal, in the order in which the member responds. */
  readonly #requestedMs: Map<bigint, number> = new Map();
  #stream: KeepAliveStream | null = null;
  #previous: PreviousStream | null = null;
  /**
   * How long renewals take on any member, in milliseconds. It is set when a replaced stream answers first, which shows
   * that failing over did not help, and falls with each faster renewal. Renewals may take twice as long.
   */
  #slowLatencyMs = 0;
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
    this.#stopAwaitingPrevious(lease.id);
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
    if (this.#stream?.isOnPreviousMember) this.#replaceStream();

    const requestedMs = this.#requestedMs.get(lease.id);
    if (requestedMs === undefined) {
      this.#waiting.add(lease.id);
      this.#askNext();
      return;
    }
    // A renewal cannot time out while its stream is still waiting for a member to connect to.
    const stream = this.#stream;
    if (stream === null || stream.endpoint === "") return;

    const dueMs = requestedMs + Math.max(lease.renewalTimeoutMs, 2 * this.#slowLatencyMs);
    const sentMs = Math.max(requestedMs, stream.openedMs);
    const lastChanceMs = sentMs + RENEWAL_TIMEOUTS_MAX * lease.renewalTimeoutMs;
    if (this.#cluster.platform.clock.monotonicMs() >= Math.min(dueMs, lastChanceMs)) {
      stream.leaveMember();
      this.#replaceStream();
    }
  }

  /** Continues on the current member. Of the replaced streams, the oldest with unanswered renewals stays open. */
  #replaceStream(): void {
    const stream = this.#stream!;
    const staysOpen = this.#previous === null && this.#requestedMs.size > 0;
    if (staysOpen) this.#previous = { stream, requestedMs: new Map(this.#requestedMs) };
    else stream.cancel();

    this.#askAgain();
  }

  #stopAwaitingPrevious(id: bigint): void {
    if (this.#previous === null) return;
    this.#previous.requestedMs.delete(id);
    if (this.#previous.requestedMs.size > 0) return;

    this.#previous.stream.cancel();
    this.#previous = null;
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

  #open(): KeepAliveStream {
    const handler: StreamHandler = {
      message: (buffer, start, end) => this.#answered(stream, LeaseKeepAliveResponse.decode(buffer, start, end)),
      ended: (error) => {
        if (stream === this.#previous?.stream) this.#previous = null;
        else this.#ended(error);
      },
    };
    const stream: KeepAliveStream = this.#cluster.stream(leaseKeepAlive, handler, { acceptsUnfit: true });
    return stream;
  }

  #answered(stream: KeepAliveStream, { ID, TTL }: LeaseKeepAliveResponse): void {
    // A TTL counts from the request on the stream that answers, never from a later copy of that request.
    const isPrevious = stream === this.#previous?.stream;
    const requests = isPrevious ? this.#previous!.requestedMs : this.#requestedMs;
    const requestedMs = requests.get(ID);
    requests.delete(ID);
    this.#stopAwaitingPrevious(ID);
    this.#failureCount = 0;

    if (requestedMs !== undefined) {
      const latencyMs = this.#cluster.platform.clock.monotonicMs() - requestedMs;
      this.#slowLatencyMs = isPrevious ? latencyMs : Math.min(this.#slowLatencyMs, latencyMs);
      this.#leases.get(ID)?.renewed(TTL, requestedMs);
    }
    if (this.#leases.size > 0) this.#askNext();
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
    else if (error?.code !== "UNAUTHENTICATED" && !(error instanceof LimitError)) stream?.abandon();
  }

  #rest(): void {
    this.#stream?.cancel();
    this.#stream = null;
    this.#reopening?.cancel();
    this.#reopening = null;
    this.#failureCount = 0;
  }
}
