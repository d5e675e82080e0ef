/**
 * Forwards each accepted connection to one endpoint, byte for byte, so TLS passes through. It applies backpressure, so
 * a connection holds no more than its two sockets' buffers.
 *
 *   accepted ──▶ dialing ──▶ forwarding ──▶ half-closed ──▶ closed: the other side has closed too, or stays idle
 *                 │    ▲
 *                 └────┘ failed: the endpoint becomes inactive, and the next one is tried
 */

import dns from "node:dns";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type LookupFunction, type Server, type Socket } from "node:net";
import { keepAlive } from "@quorate/host/system/sockets";
import { formatDuration, Intervals, ioTimeout, type Log, type Random, type Timers } from "@quorate/platform";
import { addressText, Balancer, type GatewayEndpoint } from "./balancer.ts";

export interface TcpProxyOptions {
  readonly endpoints: readonly GatewayEndpoint[];
  /** How often inactive endpoints are probed. */
  readonly retryDelayMs: number;
  /** The connection limit. Further clients are disconnected immediately. */
  readonly connectionsMax: number;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
}

/**
 * The connect timeout. Without it, a host that drops packets would stall a client for the kernel's two minutes of
 * retries.
 */
export const DIAL_TIMEOUT_MS = 3000;
/** A half-closed connection is closed when the other side has sent nothing for this long. */
export const HALF_CLOSED_IDLE_MS = 30_000;

export class TcpProxy {
  readonly #options: TcpProxyOptions;
  readonly #balancer: Balancer;
  readonly #server: Server;
  readonly #probes: Intervals;
  readonly #probed: Set<GatewayEndpoint> = new Set();
  readonly #dialCounts: Map<GatewayEndpoint, number> = new Map();
  readonly #sockets: Set<Socket> = new Set();

  constructor(options: TcpProxyOptions) {
    const { endpoints, connectionsMax, timers, random, log } = options;
    this.#options = options;
    this.#balancer = new Balancer(endpoints, random);
    this.#probes = new Intervals(timers);
    this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => void this.#serve(client));
    this.#server.maxConnections = connectionsMax;
    this.#server.on("drop", () => log.warn("rejected a client: too many connections", { limit: connectionsMax }));
  }

  /**
   * Listens on `host`, or on all addresses if it is undefined. Resolves with the bound address, or rejects with the
   * system error.
   */
  async listen(host: string | undefined, port: number): Promise<GatewayEndpoint> {
    await once(this.#server.listen({ port, ...(host === undefined ? {} : { host }) }), "listening");
    this.#server.on("error", (error) => this.#options.log.warn("failed to accept a connection", { error }));
    this.#probes.every(this.#options.retryDelayMs, () => {
      for (const endpoint of this.#balancer.inactive) void this.#probe(endpoint);
    });
    const bound = this.#server.address() as AddressInfo;
    return { host: bound.address, port: bound.port };
  }

  /** Stops listening, and closes all connections. */
  close(): void {
    this.#probes.stop();
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  async #serve(client: Socket): Promise<void> {
    this.#adopt(client);
    const tried = new Set<GatewayEndpoint>();
    while (!client.destroyed) {
      const endpoint = this.#balancer.pick(tried);
      if (endpoint === null) {
        this.#options.log.warn("rejected a client: no endpoint accepts connections");
        client.destroy();
        return;
      }
      tried.add(endpoint);
      const member = await this.#dial(endpoint);
      if (member instanceof Error) {
        this.#deactivate(endpoint, member);
      } else if (client.destroyed) {
        member.destroy();
      } else {
        this.#forward(client, member);
        this.#forward(member, client);
        return;
      }
    }
  }

  #forward(from: Socket, to: Socket): void {
    const closeWhenSilent = (): void => {
      if (to.destroyed) return;
      const bytesBefore = to.bytesRead;
      const timer = this.#options.timers.after(HALF_CLOSED_IDLE_MS, () => {
        to.off("close", cancel);
        // A paused socket is not idle: it is waiting for a slow reader on the other side.
        if (to.bytesRead > bytesBefore || (to.isPaused() && !from.destroyed)) closeWhenSilent();
        else to.destroy();
      });
      const cancel = (): void => timer.cancel();
      to.once("close", cancel);
    };
    from.pipe(to);
    to.once("finish", closeWhenSilent);
    from.once("close", () => {
      // After a clean shutdown in both directions, `to` closes on its own once it has flushed its buffer.
      if (!from.readableEnded || !from.writableFinished) to.destroy();
    });
  }

  /** Resolves with the connected socket or with the error. A successful connection marks the endpoint as active. */
  async #dial(endpoint: GatewayEndpoint): Promise<Socket | Error> {
    const { host, port } = endpoint;
    const turn = this.#dialCounts.get(endpoint) ?? 0;
    this.#dialCounts.set(endpoint, turn + 1);
    const lookup = rotatingLookup(turn);
    const socket = connect({ host, port, lookup, autoSelectFamily: true, allowHalfOpen: true, noDelay: true });
    this.#adopt(socket);
    const timer = ioTimeout(this.#options.timers, DIAL_TIMEOUT_MS, () => {
      socket.destroy(new Error(`no answer within ${formatDuration(DIAL_TIMEOUT_MS)}`));
    });
    try {
      await once(socket, "connect");
    } catch (error) {
      // If a name has several addresses, Node reports an AggregateError without a message.
      return error instanceof AggregateError ? error.errors[0] : (error as Error);
    } finally {
      timer.cancel();
    }
    if (this.#balancer.inactive.delete(endpoint))
      this.#options.log.info("activated", { address: addressText(endpoint) });
    return socket;
  }

  #adopt(socket: Socket): void {
    keepAlive(socket);
    this.#sockets.add(socket);
    // Ignore socket errors, because a "close" event follows each error and does the cleanup.
    socket.on("error", () => {}).once("close", () => this.#sockets.delete(socket));
  }

  #deactivate(endpoint: GatewayEndpoint, error: Error): void {
    if (this.#balancer.inactive.has(endpoint)) return;
    this.#balancer.inactive.add(endpoint);
    this.#warn("deactivated endpoint", endpoint, error);
  }

  async #probe(endpoint: GatewayEndpoint): Promise<void> {
    if (this.#probed.has(endpoint)) return;
    this.#probed.add(endpoint);
    const outcome = await this.#dial(endpoint);
    this.#probed.delete(endpoint);
    if (!(outcome instanceof Error)) outcome.destroy();
    else this.#warn("failed to activate endpoint (stay inactive for another interval)", endpoint, outcome);
  }

  #warn(message: string, endpoint: GatewayEndpoint, error: Error): void {
    const { log, retryDelayMs } = this.#options;
    log.warn(message, { address: addressText(endpoint), interval: formatDuration(retryDelayMs), error });
  }
}

/**
 * Returns a lookup whose addresses begin with another one at each `turn`. A name may have an address for each member, and
 * a client that reconnects to get away from a partitioned member must not reach the same one again.
 */
function rotatingLookup(turn: number): LookupFunction {
  return (host, options, found) =>
    dns.lookup(host, { ...options, all: true }, (error, addresses) => {
      if (error !== null) return found(error, []);
      const first = turn % addresses.length;
      found(null, [...addresses.slice(first), ...addresses.slice(0, first)]);
    });
}
