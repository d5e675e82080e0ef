/**
 * Divides the process's file descriptors among the ports, with one {@link ConnectionLimiter} for each kind of port. A
 * member must exit if it cannot open the next WAL file or start a database thread, so those come first and connections
 * get the rest:
 *
 *   open file limit ─┬─ 82  the WAL, the database, threads, and outbound peer connections
 *                    ├─ 48  inbound peer connections; 1/32 of the limit if that is more
 *                    ├─ 20  metrics, and health checks while all client slots are taken
 *                    └─ the rest: clients, and observers' replication streams
 *
 * Up to a limit of 1,567 open files, this reserves 150 from clients, as etcd does. Below 200, the last three rows share
 * the remainder in the proportions that they have at 200. etcd does not start with a limit of 150 or less. Quorate does
 * not start below 102, which would leave too few connections for a cluster.
 */

import { extraDatabaseFiles } from "@quorate/host/system/process-stats";
import type { Clock, Log, LogFields } from "@quorate/platform";
import type { ConnectionUse } from "@quorate/rpc";

type Endpoint = "client" | "peer" | "metrics";

/** One limiter for each kind of port. All ports of a kind share it, whatever their address. */
export type ConnectionLimiters = Readonly<Record<Endpoint, ConnectionLimiter>>;

/**
 * The file descriptors reserved for files, threads and outbound connections. An idle member has 40 open. Snapshots,
 * database reads and password checks each add about ten descriptors while they run.
 */
const INTERNAL = 82;
/** The minimum number of slots for inbound peer connections. An etcd member opens up to eight to each peer. */
const PEER_SLOTS_MIN = 48;
/**
 * How long a new connection to the peer port is protected from being closed to make room for another. The time can be
 * short, because real members are nearby and send a request immediately, after which they are not evicted. A short time
 * helps a starting member get through a connection flood.
 */
const PEER_GRACE_MS = 500;
/** The maximum number of slots for inbound peer connections, more than any cluster needs. */
const PEER_SLOTS_MAX = 1024;
const METRICS = 12;
/** The memory of an idle connection. One without TLS was measured at 13 KiB. */
const CONNECTION_BYTES = 32 * 1024;
/**
 * The number of short-lived HTTP/1.1 connections that the client port admits beyond its connection limit. The other
 * ports need no such allowance, because they serve only HTTP/1.1.
 */
const OVERFLOW_SLOTS = 8;
/**
 * The number of file descriptors that client connections cannot use. etcd does not start if the open file limit is this
 * number or less.
 */
const RESERVED = INTERNAL + PEER_SLOTS_MIN + METRICS + OVERFLOW_SLOTS;
/** At or above this open file limit, peers, metrics and health checks have their full number of slots. */
const LIMIT_FOR_ALL_SLOTS = 200;
/** The lowest open file limit with which a member starts. It leaves 8 slots for peers and 9 for clients. */
const LIMIT_MIN = INTERNAL + 20;

/**
 * Creates the limiters. `descriptorLimit` is the process's open file limit, which may be infinite. `maxClients` also
 * caps client connections, because they cost memory too.
 *
 * @throws Error if the limit is too low for a member.
 */
export function createLimiters(
  descriptorLimit: number,
  maxClients: number,
  clock: Clock,
  log: Log,
): ConnectionLimiters {
  if (descriptorLimit <= RESERVED) {
    const message = "file descriptor limit of etcd process is too low; please set higher";
    if (descriptorLimit < LIMIT_MIN)
      throw new Error(`${message}: it is ${descriptorLimit}, and ${LIMIT_MIN} the least`);
    log.warn(message, { limit: descriptorLimit, "recommended-limit": 2 * RESERVED });
  }
  const { overflowSlots, ...slots } = slotsWithin(descriptorLimit, maxClients);
  const raise = slots.client === maxClients ? "--max-client-connections" : "the limit of open files (ulimit -n)";
  const limiterOf = (endpoint: Endpoint): ConnectionLimiter =>
    new ConnectionLimiter({
      endpoint,
      slots: slots[endpoint],
      overflowSlots: endpoint === "client" ? overflowSlots : 0,
      clock,
      log,
      ...(endpoint === "peer" ? { graceMs: PEER_GRACE_MS } : {}),
      advice: {
        "open-files-limit": descriptorLimit,
        advice: `find the clients that hold connections open, or raise ${raise} or the member's memory`,
      },
    });
  return { client: limiterOf("client"), peer: limiterOf("peer"), metrics: limiterOf("metrics") };
}

/**
 * Returns the number of connection slots for each kind of port. `overflowSlots` are the client port's extra slots for
 * short-lived connections.
 */
export function slotsWithin(
  descriptorLimit: number,
  maxClients: number,
): Readonly<Record<Endpoint | "overflowSlots", number>> {
  const left = descriptorLimit - INTERNAL - extraDatabaseFiles(descriptorLimit);
  const share = Math.min(1, left / (LIMIT_FOR_ALL_SLOTS - INTERNAL));
  const peer = Math.floor(Math.min(PEER_SLOTS_MAX, Math.max(PEER_SLOTS_MIN * share, descriptorLimit / 32)));
  const metrics = Math.floor(METRICS * share);
  const overflowSlots = Math.floor(OVERFLOW_SLOTS * share);
  return {
    client: Math.min(maxClients, left - peer - metrics - overflowSlots),
    overflowSlots,
    peer,
    metrics,
  };
}

interface ConnectionLimiterOptions {
  /** The kind of port: "client", "peer" or "metrics". Used as a log field and a metric label. */
  readonly endpoint: string;
  /** The maximum number of long-lived connections. */
  readonly slots: number;
  /** The number of additional short-lived connections. */
  readonly overflowSlots: number;
  readonly clock: Clock;
  readonly log: Log;
  /** Fields for the "too many connections" warnings: the limit that applies, and what to do about it. */
  readonly advice: LogFields;
  /**
   * How long a connection may spend connecting or on a request before it can be evicted for a new one. Default:
   * {@link GRACE_MS}.
   */
  readonly graceMs?: number;
}

/** The subset of a socket's interface that the limiter uses. */
export interface Connection {
  readonly bytesRead?: number;
  write?(text: string): unknown;
  destroy(): unknown;
}

/**
 * How long a new connection is protected from eviction by default: enough for a handshake and a request from another
 * continent, or from a busy client.
 */
const GRACE_MS = 2000;
/** An HTTP/2 connection that has made calls can be evicted after being idle for this long. */
const IDLE_GRACE_MS = 60_000;
/**
 * The number of connections that one search for an unused connection examines. The next search continues where the
 * previous one stopped.
 */
const SCAN_LIMIT = 100;
/**
 * The minimum interval between two warnings of the same kind. It is needed because rejected clients retry every second.
 */
const LOG_INTERVAL_MS = 10_000;

/**
 * Limits the connections to one kind of port (client, peer or metrics), so that a flood cannot exhaust the member's
 * file descriptors. Each connection is in one of these states:
 *
 *             ┌──▶ waiting for the server: until it is ready, or starts the TLS handshake
 *             ▼
 *   accepted: connecting ──HTTP/2──▶ slot holder: keeps one of the slots; rejected if all are taken
 *                │
 *                ├──a peer's request─────▶ slot holder ──────────────────response──┐
 *                └──an HTTP/1.1 request──▶ requesting ───────────────────response──┴──▶ idle ──▶ the next request
 *                                             └──streaming response──▶ slot holder ─┘
 *
 * If the client half-closes during a streaming response, the connection gives up its slot and returns to "requesting".
 * The client may be gone, and only a probe a minute later would show that.
 *
 * At the limit, a new connection evicts the one that has been idle longest, or else the one that has been connecting or
 * requesting longest, if its grace period (`graceMs`) is over. A connection that is waiting for the server is never
 * evicted for a new one.
 *
 * A few connections beyond the slots are allowed (`overflowSlots`), so that short requests succeed when all slots are
 * taken. gRPC clients are long-lived. Their TLS ClientHello offers only HTTP/2, so they get a slot or are rejected
 * before the handshake. An HTTP/2 connection loses its slot to a new client if it has made no call within its grace
 * period, or has been idle for a minute. One with an active call, such as a watch, never does. Other clients may
 * negotiate HTTP/2 in the handshake, as curl does for /health. Without a free slot they are still served, until their
 * grace period is over and a new connection evicts them.
 *
 * As a result, health checks and metrics work while clients fill the client port, members reach each other while others
 * flood the peer port, and neither silent connections nor unfinished requests block others for long.
 *
 * Node's server cannot leave connections in the kernel's accept queue: it accepts all of them, and closing the
 * listening socket would reset those queued and might lose the port. A connection over the limit is therefore accepted
 * and closed immediately. gRPC clients retry after 1 s with backoff, or switch to another member.
 */
export class ConnectionLimiter {
  readonly endpoint: string;
  /** The number of connections that were rejected or evicted because of the limit. */
  rejectedCount = 0;
  readonly #options: ConnectionLimiterOptions;
  readonly #graceMs: number;
  #memoryBytes = (): number => Number.POSITIVE_INFINITY;
  // Each connection is in exactly one of these five collections, in order of insertion. The values are the monotonic
  // times of insertion.
  readonly #connecting = new Map<Connection, number>();
  readonly #waiting = new Set<Connection>();
  readonly #requesting = new Map<Connection, number>();
  readonly #idle = new Set<Connection>();
  readonly #slotHolders = new Set<Connection>();
  /** The activity of each HTTP/2 connection. The most recently scanned one is last. */
  readonly #uses = new Map<Connection, ConnectionUse>();
  /** The number of pending requests per connection. HTTP/1.1 pipelining allows more than one. */
  readonly #requests = new Map<Connection, number>();
  /** For each warning, the time of its last log line and the number of events since. */
  readonly #warned = new Map<keyof typeof WARNINGS, { readonly loggedMs: number; count: number }>();

  constructor(options: ConnectionLimiterOptions) {
    this.endpoint = options.endpoint;
    this.#options = options;
    this.#graceMs = options.graceMs ?? GRACE_MS;
  }

  get slots(): number {
    return Math.min(this.#options.slots, Math.floor(this.#memoryBytes() / CONNECTION_BYTES));
  }

  /** Keeps new connections within what `memoryBytes` returns when they arrive. The ports open before a member exists. */
  limitMemory(memoryBytes: () => number): void {
    this.#memoryBytes = memoryBytes;
  }

  get count(): number {
    return (
      this.#connecting.size + this.#waiting.size + this.#requesting.size + this.#idle.size + this.#slotHolders.size
    );
  }

  /**
   * Admits a new connection. If this returns false, the caller must close the connection. Otherwise it must call
   * {@link release} when the connection has closed.
   */
  admit(connection: Connection): boolean {
    if (this.count >= this.slots + this.#options.overflowSlots) {
      const candidate = this.#evictionCandidate();
      if (candidate === undefined) {
        this.#countRejected("turned-away");
        this.#signalAlive(connection);
        return false;
      }
      this.#close(candidate);
    }
    this.#connecting.set(connection, this.#options.clock.monotonicMs());
    return true;
  }

  /**
   * Marks a connection as waiting for the server. The connection is not evicted for a new connection until
   * {@link waitingForClient} is called.
   */
  waitingForServer(connection: Connection): void {
    if (this.#connecting.delete(connection)) this.#waiting.add(connection);
  }

  /**
   * Marks a connection as waiting for its client, and restarts the grace period during which the connection cannot be
   * evicted.
   */
  waitingForClient(connection: Connection): void {
    if (!this.#waiting.delete(connection) && !this.#connecting.delete(connection)) return;
    this.#connecting.set(connection, this.#options.clock.monotonicMs());
  }

  /**
   * Gives a long-lived connection slot to a connection that uses HTTP/2, or will use it after its TLS handshake. If all
   * slots are taken, returns false, and the caller must reject the connection. With `mayOverflow`, returns true even
   * then: the connection is served without a slot, until a new connection evicts it.
   */
  takeSlot(connection: Connection, mayOverflow = false): boolean {
    if (this.#slotHolders.has(connection)) return true;
    if (!this.#hasSlot()) {
      if (mayOverflow) return true;
      this.#countRejected("turned-away");
      return false;
    }
    if (this.#connecting.delete(connection)) this.#slotHolders.add(connection);
    return true;
  }

  /** Registers the activity of an HTTP/2 connection, so that it can be evicted when it is unused. */
  trackUse(connection: Connection, use: ConnectionUse): void {
    if (this.#slotHolders.has(connection)) this.#uses.set(connection, use);
  }

  /**
   * Records the start of an HTTP/1.1 request. If the request comes from another member (`isMember`), the connection
   * takes a long-lived slot if one is available. The request then has no time limit.
   */
  requestStarted(connection: Connection, isMember = false): void {
    const requests = this.#requests.get(connection) ?? 0;
    if (requests === 0) {
      if (!this.#connecting.delete(connection) && !this.#idle.delete(connection)) return;
      if (isMember && this.#hasSlot()) this.#slotHolders.add(connection);
      else this.#requesting.set(connection, this.#options.clock.monotonicMs());
    }
    this.#requests.set(connection, requests + 1);
  }

  /**
   * Records that the current response is an unbounded stream, such as a watch. If a slot is available, the connection
   * holds it meanwhile, like an HTTP/2 client.
   */
  responseStreaming(connection: Connection): void {
    if (this.#requesting.has(connection) && this.#hasSlot() && this.#requesting.delete(connection)) {
      this.#slotHolders.add(connection);
    }
  }

  /**
   * Records that the client has half-closed the connection. The client may be gone, so the connection gives up its
   * slot.
   */
  halfClosed(connection: Connection): void {
    if (this.#slotHolders.delete(connection)) this.#requesting.set(connection, this.#options.clock.monotonicMs());
  }

  /** Records that the response to one of the connection's requests is complete. */
  requestFinished(connection: Connection): void {
    const requests = this.#requests.get(connection);
    if (requests === undefined) return;
    if (requests > 1) {
      this.#requests.set(connection, requests - 1);
      return;
    }
    this.release(connection);
    this.#idle.add(connection);
  }

  /** Forgets a closed connection. Has no effect if it was not admitted. */
  release(connection: Connection): void {
    this.#requests.delete(connection);
    this.#connecting.delete(connection);
    this.#waiting.delete(connection);
    this.#requesting.delete(connection);
    this.#idle.delete(connection);
    this.#slotHolders.delete(connection);
    this.#uses.delete(connection);
  }

  /** Closes one connection because the member needs its file descriptor. Returns false if there is none to close. */
  evictOne(): boolean {
    const connection = this.#leastImportant();
    if (connection === undefined) return false;
    this.#close(connection);
    return true;
  }

  /**
   * Returns the connection whose loss hurts clients least. Among the long-lived connections that is the newest, because
   * ongoing work depends on the oldest connections.
   */
  #leastImportant(): Connection | undefined {
    for (const group of [this.#idle, this.#connecting.keys(), this.#waiting, this.#requesting.keys()]) {
      const [longest] = group;
      if (longest !== undefined) return longest;
    }
    let newest: Connection | undefined;
    for (const each of this.#slotHolders) newest = each;
    return newest;
  }

  /**
   * Returns true if a connection slot is available. If all slots are taken, first tries to free one by evicting an
   * unused connection.
   */
  #hasSlot(): boolean {
    if (this.#slotHolders.size < this.slots) return true;
    const unused = this.#unused();
    if (unused === undefined) return false;
    this.#close(unused);
    return true;
  }

  /** Returns an HTTP/2 connection that has been idle beyond its grace period, or undefined if none is found. */
  #unused(): Connection | undefined {
    const nowMs = this.#options.clock.monotonicMs();
    let left = Math.min(SCAN_LIMIT, this.#uses.size);
    for (const [connection, use] of this.#uses) {
      const graceMs = use.hasAsked ? IDLE_GRACE_MS : this.#graceMs;
      if (use.streamCount === 0 && nowMs - use.idleSinceMs >= graceMs) return connection;
      this.#uses.delete(connection);
      this.#uses.set(connection, use);
      if (--left === 0) break;
    }
    return undefined;
  }

  /** Returns the connection to evict in favor of a new connection, if there is any. */
  #evictionCandidate(): Connection | undefined {
    const [longestIdle] = this.#idle;
    if (longestIdle !== undefined) return longestIdle;
    let candidate: Connection | undefined;
    let sinceMs = this.#options.clock.monotonicMs() - this.#graceMs;
    for (const group of [this.#connecting, this.#requesting]) {
      const [longest] = group;
      if (longest !== undefined && longest[1] <= sinceMs) [candidate, sinceMs] = longest;
    }
    return candidate ?? this.#unused();
  }

  #close(connection: Connection): void {
    this.#countRejected("closed");
    this.release(connection);
    this.#signalAlive(connection);
    connection.destroy();
  }

  /**
   * Writes an empty line to a peer-port connection that has sent nothing, just before closing it. A probe
   * (host/src/peers/peer-probes.ts) takes a close without any bytes to mean a proxy whose member is down, and the empty line
   * prevents that. It is neither an HTTP response nor a TLS record, so other callers only see the connection close.
   */
  #signalAlive(connection: Connection): void {
    if (this.endpoint === "peer" && connection.bytesRead === 0) connection.write?.("\r\n");
  }

  #countRejected(field: keyof typeof WARNINGS): void {
    const { endpoint, clock, log, advice } = this.#options;
    const warned = this.#warned.get(field) ?? { loggedMs: Number.NEGATIVE_INFINITY, count: 0 };
    this.rejectedCount++;
    warned.count++;
    const nowMs = clock.monotonicMs();
    if (nowMs - warned.loggedMs < LOG_INTERVAL_MS) return;
    log.warn(WARNINGS[field], {
      endpoint,
      connections: this.count,
      limit: this.slots,
      [field]: warned.count,
      ...advice,
    });
    this.#warned.set(field, { loggedMs: nowMs, count: 0 });
  }
}

/** The rate-limited warnings, by the log field that counts their events. */
const WARNINGS = {
  "turned-away": "too many connections; turning new ones away",
  closed: "too many connections; closing some to make room",
} as const;
