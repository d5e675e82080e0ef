/**
 * Divides the process's file descriptors among the ports, and makes a {@link ConnectionLimiter} for each kind of port. A
 * member must end if its log cannot open the next file or its database cannot start a thread, so those come
 * first and connections get the rest:
 *
 *   limit of open files ─┬─ 82  the log, the database, threads, and connections to the other members
 *                        ├─ 48  members that connect to us; a 32nd of the limit where that is more
 *                        ├─ 20  metrics, and health while everything is taken
 *                        └─ the rest: clients, and the lines of observers
 *
 * Up to a limit of 1,567 open files that keeps 150 back from clients, as etcd does. Below 200 the last three rows share
 * what is left in the proportions that they have at 200. etcd refuses to start with a limit of 150 or less; Quorate
 * does below 102, where too few connections would be left for a cluster.
 */

import type { Clock, Log, LogFields } from "@quorate/platform";
import type { ConnectionUse } from "@quorate/rpc";
import { extraDatabaseFiles } from "../system/process-stats.ts";

type Endpoint = "client" | "peer" | "metrics";

/** All ports of one kind share a door, whatever their address. */
export type ConnectionLimiters = Readonly<Record<Endpoint, ConnectionLimiter>>;

/**
 * For files, threads and our own connections. An idle member has 40 open; snapshots, reads of the database and password
 * checks add some ten each while they run.
 */
const INTERNAL = 82;
/** The least for connections from other members. An etcd member opens up to eight to each of the others. */
const PEER_SLOTS_MIN = 48;
/**
 * The patience of the peer port's door. Members are near each other, send their requests at once and then keep their
 * places. The sooner other connections make room, the sooner a starting member gets through a crowd of them.
 */
const PEER_GRACE_MS = 500;
/** The most for connections from other members, and more than any cluster needs. */
const PEER_SLOTS_MAX = 1024;
const METRICS = 12;
/** Short-lived connections over HTTP/1.1 beside the clients that stay. The other ports speak only HTTP/1.1. */
const OVERFLOW_SLOTS = 8;
/** What is kept back from clients. etcd does not start with a limit of this or less. */
const RESERVED = INTERNAL + PEER_SLOTS_MIN + METRICS + OVERFLOW_SLOTS;
/** From this limit on, members, metrics and health checks have all their places. */
const LIMIT_FOR_ALL_SLOTS = 200;
/** The lowest limit a member starts with. It leaves 8 places for members and 9 for clients. */
const LIMIT_MIN = INTERNAL + 20;

/**
 * `descriptorLimit` is the process's limit of open files, which may be infinite. `maxClients` limits client
 * connections, because they cost memory as well.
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
        advice: `look for who opens connections and keeps them, or raise ${raise}`,
      },
    });
  return { client: limiterOf("client"), peer: limiterOf("peer"), metrics: limiterOf("metrics") };
}

/** How many connections each door lets in; `visitors` are those on the client port beside the ones that stay. */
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
  /** The kind of port: "client", "peer" or "metrics". A field of the log lines and a label of the metrics. */
  readonly endpoint: string;
  /** How many connections may stay. */
  readonly slots: number;
  /** How many more are let in for a short time. */
  readonly overflowSlots: number;
  readonly clock: Clock;
  readonly log: Log;
  /** Fields for the log lines about too many connections: what limits them, and what to do. */
  readonly advice: LogFields;
  /** A connection may arrive, or ask, for this long before a new one can replace it. Default: {@link GRACE_MS}. */
  readonly graceMs?: number;
}

/** What the door needs of a socket. */
export interface Connection {
  readonly bytesRead?: number;
  write?(text: string): unknown;
  destroy(): unknown;
}

/** Enough for a handshake and a request across the world, or by a busy client. */
const GRACE_MS = 2000;
/** A client that has asked over HTTP/2, and asks for nothing now, keeps its place for this long when others want it. */
const IDLE_GRACE_MS = 60_000;
/** How many places are looked at for one that nobody uses. The next client has the next ones looked at. */
const SCAN_LIMIT = 100;
/** The least time between two log lines of a kind; clients that are turned away come back every second. */
const LOG_INTERVAL_MS = 10_000;

/**
 * Limits the connections to the ports of one kind (clients', members', metrics), so that a flood of them cannot exhaust
 * the member's file descriptors. Each connection is in one of these states:
 *
 *             ┌──▶ waiting for us: until we are ready, or begin its TLS handshake
 *             ▼
 *   accepted: arriving ──HTTP/2──▶ seated: it has one of the places and keeps it, or is turned away if all are taken
 *                │
 *                ├──another member's request──▶ seated ──────────────────the answer──┐
 *                └──a request over HTTP/1.1───▶ asking ──────────────────the answer──┴──▶ idle ──▶ the next request
 *                                                 └──an answer without end──▶ seated ──┘
 *
 * A connection gives its place back, and is asking again, when its client has closed its side during such an answer: it may
 * have gone, and only a probe a minute later would show that.
 *
 * When all room is taken, a new connection replaces the one that has been idle for longest, or else the one that
 * has been arriving or asking for longest, if that has had its time (`graceMs`). One that is waiting for us
 * is never closed for a new one.
 *
 * There are a few more connections than places (`visitors`), so that short requests get in when all places are taken.
 * gRPC clients want to stay. They show before their TLS handshake that they speak only HTTP/2, and then get a place or
 * are turned away. A connection over HTTP/2 gives its place to a client that wants it if it has not asked for anything in its time,
 * or for a minute; one with a call under way, such as a watch, never does. Others may agree on HTTP/2 during the handshake, as curl does to ask for /health: if there is no
 * place, they are served all the same, until their time is over and a new connection needs the room.
 *
 * So health checks and metrics are answered while clients fill the port, members reach each other while
 * strangers fill the peer port, and neither connections that say nothing nor those that never finish a
 * request keep others out for long.
 *
 * Node's server cannot leave connections in the system's queue: it accepts all, and closing the listening socket would
 * reset those in the queue and might lose the port. A connection without room is therefore accepted and closed at once.
 * gRPC clients try again after 1 s and then at growing intervals, or go to another member at once.
 */
export class ConnectionLimiter {
  readonly endpoint: string;
  readonly slots: number;
  /** Connections closed for want of room. */
  rejectedCount = 0;
  readonly #options: ConnectionLimiterOptions;
  readonly #graceMs: number;
  // Each connection is in one of these five, in the order in which they came there. The times
  // say when, on the monotonic clock.
  readonly #connecting = new Map<Connection, number>();
  readonly #waiting = new Set<Connection>();
  readonly #requesting = new Map<Connection, number>();
  readonly #idle = new Set<Connection>();
  readonly #slotHolders = new Set<Connection>();
  /** How those over HTTP/2 are used; the one that was looked at last is at the end. */
  readonly #uses = new Map<Connection, ConnectionUse>();
  /** Requests without an answer, by connection. There may be several: HTTP/1.1 allows the next before the answer. */
  readonly #requests = new Map<Connection, number>();
  readonly #rejections = new ThrottledWarning("too many connections; turning new ones away", "turned-away");
  readonly #closures = new ThrottledWarning("too many connections; closing some to make room", "closed");

  constructor(options: ConnectionLimiterOptions) {
    this.endpoint = options.endpoint;
    this.slots = options.slots;
    this.#options = options;
    this.#graceMs = options.graceMs ?? GRACE_MS;
  }

  get count(): number {
    return (
      this.#connecting.size + this.#waiting.size + this.#requesting.size + this.#idle.size + this.#slotHolders.size
    );
  }

  /** A new connection. False if there is no room: close it. Otherwise call {@link release} when it has closed. */
  admit(connection: Connection): boolean {
    if (this.count >= this.slots + this.#options.overflowSlots) {
      const candidate = this.#evictionCandidate();
      if (candidate === undefined) {
        this.#countRejected(this.#rejections);
        this.#signalAlive(connection);
        return false;
      }
      this.#close(candidate);
    }
    this.#connecting.set(connection, this.#options.clock.monotonicMs());
    return true;
  }

  /** The connection waits for us. Until {@link waitingForClient} is called, it is not closed for a new one. */
  waitingForServer(connection: Connection): void {
    if (this.#connecting.delete(connection)) this.#waiting.add(connection);
  }

  /** The connection waits for its client, whose time begins anew. */
  waitingForClient(connection: Connection): void {
    if (!this.#waiting.delete(connection) && !this.#connecting.delete(connection)) return;
    this.#connecting.set(connection, this.#options.clock.monotonicMs());
  }

  /**
   * The connection speaks HTTP/2, or will after its TLS handshake: it gets a place for as long as it likes.
   * False if all places are taken: turn it away. With `mayOverflow` it may then be served without a place, until a
   * new connection needs the room.
   */
  takeSlot(connection: Connection, mayOverflow = false): boolean {
    if (this.#slotHolders.has(connection)) return true;
    if (!this.#hasSlot()) {
      if (mayOverflow) return true;
      this.#countRejected(this.#rejections);
      return false;
    }
    if (this.#connecting.delete(connection)) this.#slotHolders.add(connection);
    return true;
  }

  /** The connection is served over HTTP/2. */
  trackUse(connection: Connection, use: ConnectionUse): void {
    if (this.#slotHolders.has(connection)) this.#uses.set(connection, use);
  }

  /** A request has arrived over HTTP/1.1. With `isMember`, another member's, it may take as long as it likes. */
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
   * The answer under way may last for ever, as that to a watch does: the connection keeps its place meanwhile, if there is one for
   * it, like a client over HTTP/2.
   */
  responseStreaming(connection: Connection): void {
    if (this.#requesting.has(connection) && this.#hasSlot() && this.#requesting.delete(connection)) {
      this.#slotHolders.add(connection);
    }
  }

  /** The client has closed its side and may have gone, so it keeps no place that others want. */
  halfClosed(connection: Connection): void {
    if (this.#slotHolders.delete(connection)) this.#requesting.set(connection, this.#options.clock.monotonicMs());
  }

  /** One of the connection's requests has been answered. */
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

  /** The connection has closed. Has no effect if it was not let in. */
  release(connection: Connection): void {
    this.#requests.delete(connection);
    this.#connecting.delete(connection);
    this.#waiting.delete(connection);
    this.#requesting.delete(connection);
    this.#idle.delete(connection);
    this.#slotHolders.delete(connection);
    this.#uses.delete(connection);
  }

  /** Closes a connection because the member itself needs its file descriptor. False if there is none to close. */
  evictOne(): boolean {
    const connection = this.#leastImportant();
    if (connection === undefined) return false;
    this.#close(connection);
    return true;
  }

  /**
   * The connection that clients miss least. Among those with a place it is the newest,
   * since work depends on the oldest.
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

  /** Whether there is a place for a client that wants to stay, if need be that of one that does not use it. */
  #hasSlot(): boolean {
    if (this.#slotHolders.size < this.slots) return true;
    const unused = this.#unused();
    if (unused === undefined) return false;
    this.#close(unused);
    return true;
  }

  /** A connection over HTTP/2 whose client asks for nothing; undefined if none is found. */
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

  /** The connection that a new one may replace, if there is any. */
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
    this.#countRejected(this.#closures);
    this.release(connection);
    this.#signalAlive(connection);
    connection.destroy();
  }

  /**
   * A peer port that closes an idle connection without a byte counts as a proxy whose member is down (bootstrap/peer-probes.ts).
   * An empty line is neither an HTTP response nor a TLS record, so other callers see only that the connection has closed.
   */
  #signalAlive(connection: Connection): void {
    if (this.endpoint === "peer" && connection.bytesRead === 0) connection.write?.("\r\n");
  }

  #countRejected(warning: ThrottledWarning): void {
    this.rejectedCount++;
    warning.count++;
    const { clock, log, advice } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs - warning.loggedMs < LOG_INTERVAL_MS) return;
    log.warn(warning.message, {
      endpoint: this.endpoint,
      connections: this.count,
      limit: this.slots,
      [warning.field]: warning.count,
      ...advice,
    });
    warning.loggedMs = nowMs;
    warning.count = 0;
  }
}

/** A kind of event that is logged once in a while, with the number of times that it has happened. */
class ThrottledWarning {
  readonly message: string;
  readonly field: string;
  /** Since the last line. */
  count = 0;
  loggedMs: number = Number.NEGATIVE_INFINITY;

  constructor(message: string, field: string) {
    this.message = message;
    this.field = field;
  }
}
