/**
 * Serves peer requests with Node's HTTP/1.1 server, which suits a few connections with long request and response
 * bodies.
 */
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { ConnectionLimiter } from "./connection-limiter.ts";

export interface PeerHandlers {
  /**
   * Handles an HTTP/1.1 request from node:http. The handler must enforce its own timeouts, except for the request
   * headers, and must respond to unknown paths.
   */
  raw(request: IncomingMessage, response: ServerResponse): void;
  /**
   * Returns true if the request headers show that another member sent the request. Such a request's connection is never
   * evicted to make room for a new connection.
   */
  isMember?(request: IncomingMessage): boolean;
  /**
   * Returns the connection limiter that a long-lived request counts against instead of the peer port's limiter, or
   * null. The replication streams of observers count as client connections, so that they can never use up the
   * connections reserved for members.
   */
  otherLimiter?(request: IncomingMessage): ConnectionLimiter | null;
}

export class PeerHttpServer {
  handlers: PeerHandlers;
  /**
   * The HTTP server. It is created at the first connection, because a single-member cluster never gets peer
   * connections.
   */
  #http: Server | null = null;
  readonly #limiter: ConnectionLimiter | null;
  readonly #headMs: number;
  /** Maps each socket passed to the HTTP server to its underlying TCP connection. */
  readonly #connections = new WeakMap<Socket, Socket>();

  /** `headMs` is the timeout for receiving a request's headers. */
  constructor(handlers: PeerHandlers, limiter: ConnectionLimiter | null, headMs: number) {
    this.handlers = handlers;
    this.#limiter = limiter;
    this.#headMs = headMs;
  }

  /**
   * Takes over a connection. `socket` is either `connection` or the TLS socket on top of it, and `received` was already
   * read from it.
   */
  accept(connection: Socket, socket: Socket, received: Buffer): void {
    socket.pause();
    socket.unshift(received);
    this.#connections.set(socket, connection);
    this.#http ??= this.#createServer();
    this.#http.emit("connection", socket);
    socket.resume();
  }

  stop(): void {
    this.#http?.close();
  }

  #createServer(): Server {
    // Load node:http with getBuiltinModule. An ES import would evaluate all of its exports, including WebSocket and
    // fetch, and so waste 14 MB of memory.
    const { createServer } = process.getBuiltinModule("node:http");
    const server = createServer(
      {
        headersTimeout: this.#headMs,
        // No request timeout, because a snapshot transfer can take arbitrarily long. The snapshot receiver closes the
        // connection if the transfer stalls.
        requestTimeout: 0,
        connectionsCheckingInterval: this.#headMs / 2,
        // No idle timeout, because closing could race with a new message. The limiter evicts idle connections when
        // needed.
        keepAliveTimeout: 0,
        maxHeaderSize: 64 * 1024,
      },
      (request, response) => this.#serve(request, response),
    );
    // This server never listens on a port; connections are handed to it. Node starts checking a server's timeouts only
    // after the "listening" event, so emit that event.
    server.emit("listening");
    return server;
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.#connections.get(request.socket)!;
    const other = this.handlers.otherLimiter?.(request) ?? null;
    if (other !== null) return this.#serveAt(other, connection, request, response);
    this.#limiter?.requestStarted(connection, this.handlers.isMember?.(request) === true);
    response.once("close", () => this.#limiter?.requestFinished(connection));
    this.handlers.raw(request, response);
  }

  #serveAt(limiter: ConnectionLimiter, connection: Socket, request: IncomingMessage, response: ServerResponse): void {
    // This connection counts against another port's connection limit for this request only, so it must not be reused.
    response.setHeader("connection", "close");
    if (connection.destroyed) return;
    if (!limiter.admit(connection) || !limiter.takeSlot(connection)) {
      limiter.release(connection);
      request.on("error", () => {}).resume();
      const advice = "raise its --max-client-connections, or its limit of open files";
      response
        .writeHead(503)
        .end(`clients and observers have all ${limiter.slots} connection slots of this member: ${advice}\n`);
      return;
    }
    this.#limiter?.release(connection);
    connection.once("close", () => limiter.release(connection));
    this.handlers.raw(request, response);
  }
}
