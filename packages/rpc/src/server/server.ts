/**
 * A gRPC server on sockets that the caller accepts. It invokes the services' methods, which respond through
 * {@link ServerCall}.
 *
 * Responses are buffered until `flush`. The caller should flush at the end of its event-loop turn; otherwise they are
 * written in the next turn.
 *
 * @example
 * const server = new RpcServer({ methods: new Map([["/pkg.Service/Echo", {
 *   kind: "unary",
 *   handle(call, buffer, start, end) { call.respond(buffer, start, end); },
 * }]]), clock, timers });
 * net.createServer((socket) => server.accept(socket)).listen(2379);
 */
import type { Duplex } from "node:stream";
import { type Clock, type Log, silentLog, type Timer, type Timers } from "@quorate/platform";
import { Deadlines } from "../grpc/deadlines.ts";
import type { HttpHandler } from "../http/exchange.ts";
import { HttpDate } from "../http/response-fields.ts";
import { type AcceptedHttp1, Http1Connection, type Http1Context } from "../http1/connection.ts";
import type { ReadScheduler } from "../http2/connection-set.ts";
import { ConnectionSet, type ManagedConnection } from "../http2/connection-set.ts";
import type { CloseReason } from "../http2/transport.ts";
import { type RpcLimits, resolveLimits } from "../limits.ts";
import type { AcceptedSocket, ConnectionUse, Method, RpcHooks, ServerPeer } from "./method.ts";
import { Router } from "./request-head.ts";
import { ServerConnection, type ServerContext } from "./server-connection.ts";

export interface RpcServerOptions {
  /** The methods by path, "/package.Service/Method". */
  readonly methods: ReadonlyMap<string, Method>;
  readonly limits?: Partial<RpcLimits>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log?: Log;
  readonly hooks?: RpcHooks;
  /** Handles non-gRPC requests. Without a handler they are rejected with status 415. */
  readonly plainHandler?: HttpHandler;
  /**
   * Returns the memory that the open calls may take now, and each budget of `limits` at most. It is asked once a second.
   * A call that does not fit is refused, and its client may retry it. Default: unlimited.
   */
  readonly memoryBytes?: () => number;
}

/** A client's connection, over HTTP/2 or HTTP/1.1. */
interface ClientConnection extends ManagedConnection {
  /** Closes the connection once its outstanding requests are complete. */
  drain(): void;
  close(reason: CloseReason): void;
  /** Closes the socket without sending anything more. */
  destroy(reason: CloseReason): void;
}

/** An HTTP/2 connection that the server has accepted. */
interface AcceptedConnection extends ServerPeer, ConnectionUse {
  /**
   * Processes bytes that the caller has read in place of the socket's "data" event. `chunk` is borrowed until return,
   * unless it `isTransferred`.
   */
  receive(chunk: Buffer, isTransferred?: boolean): void;
}

export class RpcServer {
  readonly #limits: RpcLimits;
  readonly #timers: Timers;
  readonly #log: Log;
  readonly #hooks: RpcHooks | null;
  readonly #connections: ConnectionSet<ClientConnection>;
  readonly #context: ServerContext;
  readonly #http1: Http1Context;
  #isDraining = false;
  #drained: (() => void) | null = null;
  #graceTimer: Timer | null = null;

  /** Throws InvalidLimit if `options.limits` is invalid. */
  constructor(options: RpcServerOptions) {
    this.#limits = resolveLimits(options.limits);
    this.#timers = options.timers;
    this.#log = options.log ?? silentLog;
    this.#hooks = options.hooks ?? null;
    const connections = new ConnectionSet<ClientConnection>(
      options.clock,
      options.timers,
      this.#limits,
      options.memoryBytes,
    );
    this.#connections = connections;
    const date = new HttpDate(options.clock);
    this.#context = {
      clock: options.clock,
      router: new Router(options.methods),
      deadlines: new Deadlines(options.clock, options.timers),
      hooks: this.#hooks,
      plainHandler: options.plainHandler ?? null,
      date,
      calls: connections.calls,
      unsent: connections.unsent,
      torn: connections.torn,
      input: connections.input,
      reading: connections.reading,
      spares: connections.spares,
      scheduleFlush: (connection) => connections.scheduleFlush(connection),
      scheduleEnding: (connection) => connections.scheduleEnding(connection),
      connectionClosed: (connection, reason) => this.#connectionClosed(connection, reason, "http2"),
    };
    this.#http1 = {
      clock: options.clock,
      reading: connections.reading,
      unsent: connections.unsent,
      input: connections.input,
      http: null,
      date,
      limits: this.#limits,
      scheduleFlush: (connection) => connections.scheduleFlush(connection),
      connectionClosed: (connection, reason) => this.#connectionClosed(connection, reason, "http1"),
    };
  }

  /**
   * The scheduler that limits the time spent reading sockets in each event-loop turn. The caller may register its own
   * readers, which then share that time with this server's connections.
   */
  get reading(): ReadScheduler {
    return this.#connections.reading;
  }

  get connectionCount(): number {
    return this.#connections.members.size;
  }

  /** Open streams of all connections. */
  get streamCount(): number {
    let count = 0;
    for (const connection of this.#connections.members) count += connection.streamCount;
    return count;
  }

  /**
   * Takes ownership of an HTTP/2 client's connected socket (TCP, TLS, or any other duplex byte stream). `received`
   * holds bytes that were already read from the socket, and is not retained after the call. If the server is draining,
   * it closes the socket immediately.
   */
  accept(socket: Duplex, received?: Uint8Array, accepted: AcceptedSocket = {}): AcceptedConnection {
    const connection = new ServerConnection(socket, this.#context, this.#limits, accepted);
    this.#connections.add(connection);
    if (this.#isDraining) {
      connection.close("local");
      return connection;
    }
    if (received !== undefined && received.length > 0) {
      connection.receive(Buffer.from(received.buffer, received.byteOffset, received.byteLength));
    }
    return connection;
  }

  /**
   * Takes ownership of an HTTP/1.1 client's connected socket. `received` holds bytes that were already read from the
   * socket, and is not retained after the call. If the server is draining, it closes the socket immediately.
   */
  acceptHttp1(socket: Duplex, received: Uint8Array, accepted: AcceptedHttp1): ServerPeer {
    const connection = new Http1Connection(socket, this.#http1, accepted);
    this.#connections.add(connection);
    if (this.#isDraining) connection.close("local");
    else if (received.length > 0) connection.receive(Buffer.from(received));
    return connection;
  }

  /** Writes the queued responses to the sockets, with one write per connection. */
  flush(): void {
    this.#connections.flush();
  }

  /**
   * Shuts down gracefully: sends GOAWAY, lets running calls finish, and closes each connection when it is idle. After
   * `graceMs` the remaining connections are destroyed. `done` is called once, never synchronously. New sockets are
   * closed immediately.
   */
  drain(graceMs: number, done: () => void): void {
    this.#isDraining = true;
    this.#drained = done;
    if (this.connectionCount === 0) {
      this.#timers.nextTurn(() => this.#finishDrain());
      return;
    }
    this.#graceTimer = this.#timers.after(graceMs, () => this.#cut());
    for (const connection of [...this.#connections.members]) connection.drain();
    this.flush();
  }

  /** Shuts down immediately: sends GOAWAY, cancels running calls and closes the sockets. */
  close(): void {
    this.#isDraining = true;
    for (const connection of [...this.#connections.members]) connection.close("local");
    this.#context.deadlines.stop();
  }

  #cut(): void {
    this.#graceTimer = null;
    if (this.connectionCount > 0) {
      this.#log.warn("rpc drain cut short", { connections: this.connectionCount, streams: this.streamCount });
    }
    // The drain finishes when the last destroyed connection has no streams left.
    for (const connection of [...this.#connections.members]) connection.destroy("drained");
  }

  #connectionClosed(connection: ClientConnection, reason: CloseReason, protocol: "http1" | "http2"): void {
    this.#connections.remove(connection);
    this.#hooks?.connectionClosed?.(reason, protocol);
    if (this.#log.isEnabled("debug")) this.#log.debug("rpc connection closed", { protocol, reason });
    if (this.#isDraining && this.connectionCount === 0) this.#finishDrain();
  }

  #finishDrain(): void {
    this.#graceTimer?.cancel();
    this.#graceTimer = null;
    const done = this.#drained;
    this.#drained = null;
    if (done === null) return;
    this.#context.deadlines.stop();
    done();
  }
}
