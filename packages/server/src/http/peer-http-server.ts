/**
 * Serves the requests of other members by Node's HTTP/1.1 server, which suits few connections with long bodies and long answers.
 */
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { ConnectionLimiter } from "./connection-limiter.ts";

export interface PeerHandlers {
  /**
   * Gets HTTP/1.1 requests as node:http gives them. The handler limits the time that they may take, except for a request's head,
   * and answers requests for unknown paths.
   */
  raw(request: IncomingMessage, response: ServerResponse): void;
  /** Whether the head says that another member asks. Its connection is then not closed for a new one. */
  isMember?(request: IncomingMessage): boolean;
  /**
   * The door at which a request that never ends takes its place instead; null: the port's own. Observers' lines count as clients, so
   * that no number of them leaves a member without a place.
   */
  otherLimiter?(request: IncomingMessage): ConnectionLimiter | null;
}

export class PeerHttpServer {
  handlers: PeerHandlers;
  /** Made for the first connection, because a lone member never has one. */
  #http: Server | null = null;
  readonly #limiter: ConnectionLimiter | null;
  readonly #headMs: number;
  /** The TCP connection below each socket that was given to the server. */
  readonly #connections = new WeakMap<Socket, Socket>();

  /** `headMs`: how long a request's head may take. */
  constructor(handlers: PeerHandlers, limiter: ConnectionLimiter | null, headMs: number) {
    this.handlers = handlers;
    this.#limiter = limiter;
    this.#headMs = headMs;
  }

  /** `socket` is `connection` or the TLS on it, and `received` was already read from it. */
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
    // An ES import of node:http evaluates every export it has, WebSocket and fetch among them: 14 MB of memory for nothing.
    const { createServer } = process.getBuiltinModule("node:http");
    const server = createServer(
      {
        headersTimeout: this.#headMs,
        // A snapshot may take any time; its receiver closes the connection if it stalls.
        requestTimeout: 0,
        connectionsCheckingInterval: this.#headMs / 2,
        // A message could cross the closing of an idle connection. The door closes those whose room is needed.
        keepAliveTimeout: 0,
        maxHeaderSize: 64 * 1024,
      },
      (request, response) => this.#serve(request, response),
    );
    // This server does not listen: it gets its connections from us. Without this event it would never check its time limits.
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
    // The place is for this one request.
    response.setHeader("connection", "close");
    if (connection.destroyed) return;
    if (!limiter.admit(connection) || !limiter.takeSlot(connection)) {
      limiter.release(connection);
      request.on("error", () => {}).resume();
      const advice = "raise its --max-client-connections, or its limit of open files";
      response.writeHead(503).end(`clients and observers have all ${limiter.slots} places of this member: ${advice}\n`);
      return;
    }
    this.#limiter?.release(connection);
    connection.once("close", () => limiter.release(connection));
    this.handlers.raw(request, response);
  }
}
