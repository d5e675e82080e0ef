/**
 * Listens on an address and hands each connection to the server for the protocol that it speaks, which its first bytes
 * tell. As with etcd, one address may serve all protocols:
 *
 *   first byte 0x16 ............ TLS handshake, then the same decision on what it carries
 *   "PRI * HTTP/2.0\r\n" ....... the gRPC server
 *   anything else .............. HTTP/1.1
 *
 * A connection that has begun to show its protocol and does not go on is closed, and so is one that does not finish its TLS
 * handshake. One that has nothing to say yet may stay: load balancers open some before they need them. The door (connection-limiter.ts) limits how
 * many connections there may be, and closes the silent ones first.
 */
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { isTls, type ServiceUrl } from "@quorate/membership";
import { type Log, plainAddress } from "@quorate/platform";
import type { AcceptedHttp1, ConnectionUse } from "@quorate/rpc";
import { keepAlive } from "../system/sockets.ts";
import type { TlsAcceptor } from "../tls/acceptor.ts";
import { speaksOnlyHttp2 } from "../tls/client-hello.ts";
import type { ConnectionLimiter } from "./connection-limiter.ts";
import { type PeerHandlers, PeerHttpServer } from "./peer-http-server.ts";

/** What the listener says about an HTTP/1.1 connection. */
type Http1Options = Required<Pick<AcceptedHttp1, "carrier" | "headMs" | "hooks">>;

/** Take over connections; `received` holds their first bytes. */
export interface ClientHandlers {
  /** Gets HTTP/2 connections, and says how each is used. If absent, HTTP/2 is refused. */
  grpc?(socket: Socket, received: Buffer): ConnectionUse;
  /** Gets HTTP/1.1 connections. */
  http(socket: Socket, received: Buffer, terms: Http1Options): void;
}

export type ListenerHandlers = ClientHandlers | PeerHandlers;

interface ListenerOptions {
  /**
   * How long a connection may take to show its protocol, and an HTTP/1.1 request to send its
   * head. Default {@link DECIDE_MS}.
   */
  readonly decideMs?: number;
  /** Counts and limits the connections; several listeners may share one. Default: no limit. */
  readonly limiter?: ConnectionLimiter;
  /** Other processes may listen on the same port; config/listen-urls.ts says where. Default false. */
  readonly reusePort?: boolean;
  /** The process's other addresses. If one of them is an IPv6 address with the same port, 0.0.0.0 covers IPv4 only. */
  readonly otherUrls?: readonly ServiceUrl[];
}

/** gRPC clients give a connection this long to become usable, so one that takes longer has been given up anyway. */
export const DECIDE_MS = 20_000;
const PREFACE_START = Buffer.from("PRI * HTTP/2.0\r\n");
const TLS_HANDSHAKE_RECORD = 0x16;

export class Listener {
  /** They all name one address. */
  readonly urls: readonly ServiceUrl[];
  /** Connections that were accepted before {@link open}. */
  #waiting: Socket[] = [];
  /** null until {@link open}. */
  #handlers: ListenerHandlers | null = null;
  readonly #server: Server;
  /** Null unless other members are served here. */
  #peerServer: PeerHttpServer | null = null;
  readonly #sockets = new Set<Socket>();
  readonly #limiter: ConnectionLimiter | null;
  readonly #tls: TlsAcceptor | null;
  readonly #allowsPlain: boolean;
  /** Plain text is served to those who have called this address, though the listener has all; null: no such exception. */
  readonly #plainHost: string | null;
  readonly #log: Log;
  readonly #decideMs: number;
  readonly #otherUrls: readonly ServiceUrl[];
  readonly #reusePort: boolean;

  /**
   * `urls` all name one address; TLS is offered if one of them asks for it, plain text likewise. Only if the first stands for all
   * addresses, a plain one may name one of them.
   */
  constructor(urls: readonly ServiceUrl[], tls: TlsAcceptor | null, log: Log, options: ListenerOptions = {}) {
    const { decideMs = DECIDE_MS, limiter = null, otherUrls = [], reusePort = false } = options;
    this.#reusePort = reusePort;
    this.urls = urls;
    this.#otherUrls = otherUrls;
    this.#decideMs = decideMs;
    this.#limiter = limiter;
    this.#tls = urls.some(isTls) ? tls : null;
    const plain = urls.find((url) => !isTls(url));
    this.#allowsPlain = plain !== undefined && plain.host === urls[0]!.host;
    this.#plainHost = plain === undefined || this.#allowsPlain ? null : plain.host;
    this.#log = log;
    this.#server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  }

  /** Binds the address. Connections are accepted from then on and served after {@link open}. Rejects with a ListenError. */
  async listen(): Promise<void> {
    const url = this.urls[0]!;
    if (url.path !== "") await removeDeadSocket(url.path);
    try {
      if (url.path !== "") await this.#bind({ path: url.path });
      else if (isAnyAddress(url.host) && !this.#leavesIpv6(url)) await this.#bindToAll(url);
      else await this.#bind({ port: url.port, host: url.host === "localhost" ? "127.0.0.1" : url.host });
    } catch (error) {
      throw new ListenError(url, error as NodeJS.ErrnoException);
    }
    this.#server.on("error", (error) => this.#log.error("listener failed", { url: url.text, error }));
  }

  /** The port that it listens on; 0 for a Unix socket. */
  get port(): number {
    const address = this.#server.address();
    return address === null || typeof address === "string" ? 0 : address.port;
  }

  #leavesIpv6({ host, port }: ServiceUrl): boolean {
    return host === "0.0.0.0" && this.#otherUrls.some((each) => each.port === port && each.host.includes(":"));
  }

  /**
   * Binds all IPv4 and IPv6 addresses of the machine, which is what Go does even for 0.0.0.0. Binds only the IPv4 ones
   * if the kernel has no IPv6, or if 0.0.0.0 was asked for and another process has the port for IPv6.
   */
  async #bindToAll({ host, port }: ServiceUrl): Promise<void> {
    try {
      await this.#bind({ port, host: "::" });
    } catch (error) {
      if (host !== "0.0.0.0" && !NO_IPV6.includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
      await this.#bind({ port, host: "0.0.0.0" });
    }
  }

  async #bind(address: { readonly path: string } | { readonly port: number; readonly host: string }): Promise<void> {
    this.#server.listen({ ...address, backlog: 1024, reusePort: "port" in address && this.#reusePort });
    await once(this.#server, "listening");
  }

  /** Serves the connections that are waiting, and all that come from now on. */
  open(handlers: ListenerHandlers): void {
    this.#handlers = handlers;
    if ("raw" in handlers) {
      this.#peerServer ??= new PeerHttpServer(handlers, this.#limiter, this.#decideMs);
      this.#peerServer.handlers = handlers;
    }
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const socket of waiting) {
      if (socket.destroyed) continue;
      this.#limiter?.waitingForClient(socket);
      this.#serve(socket);
    }
  }

  /** Stops accepting. Connections that are open stay until they end or {@link destroyAll}. */
  stop(): void {
    this.#server.close();
    this.#peerServer?.stop();
  }

  destroyAll(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #accept(socket: Socket): void {
    socket.on("error", ignoreReset);
    if (this.#limiter?.admit(socket) === false) {
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#limiter?.release(socket);
    });
    keepAlive(socket);
    if (this.#handlers !== null) {
      this.#serve(socket);
      return;
    }
    this.#waiting.push(socket);
    this.#limiter?.waitingForServer(socket);
  }

  #serve(socket: Socket): void {
    const isAtPlainHost = this.#plainHost !== null && plainAddress(socket.localAddress ?? "") === this.#plainHost;
    this.#decide(socket, socket, this.#tls, this.#allowsPlain || isAtPlainHost);
  }

  /** Waits until enough bytes show the protocol, and hands the socket on. `socket` is `connection` or the TLS on it. */
  #decide(connection: Socket, socket: Socket, tls: TlsAcceptor | null, mayBePlain: boolean): void {
    let received: Buffer = Buffer.alloc(0);
    const handlers = this.#handlers!;
    const grpc = "grpc" in handlers ? handlers.grpc : undefined;
    const onSilence = (): void => {
      socket.destroy();
    };
    // Other members speak at once, and who comes for TLS begins with a handshake.
    const mayStaySilent = tls === null && "http" in handlers;
    if (!mayStaySilent) socket.setTimeout(this.#decideMs, onSilence);
    const onData = (chunk: Buffer): void => {
      if (received.length === 0 && mayStaySilent) socket.setTimeout(this.#decideMs, onSilence);
      received = received.length === 0 ? chunk : Buffer.concat([received, chunk]);
      const protocol = protocolOf(received);
      if (protocol === null) return;
      const wantsSlot = protocol === "tls" && grpc !== undefined && speaksOnlyHttp2(received);
      if (wantsSlot === null) return;
      socket.off("data", onData);
      socket.setTimeout(0, onSilence);
      if (protocol === "tls") {
        // Turn it away now: a handshake would cost us a signature, and delay the client's next attempt.
        if (tls === null || (wantsSlot && this.#limiter?.takeSlot(connection) === false)) {
          socket.destroy();
          return;
        }
        socket.pause();
        socket.unshift(received);
        this.#limiter?.waitingForServer(connection);
        const begins = (): void => this.#limiter?.waitingForClient(connection);
        const accepted = (secure: TLSSocket): void => {
          begins();
          this.#decide(connection, secure, null, true);
        };
        tls.accept(socket, accepted, { begins, maySpeakHttp1: !wantsSlot });
      } else if (!mayBePlain || !isNegotiated(socket, protocol)) {
        socket.destroy();
      } else if (protocol === "http2" && grpc !== undefined) {
        // gRPC clients got their places before the TLS handshake. What else speaks HTTP/2
        // over TLS is a browser, or curl.
        const mayOverflow = socket !== connection;
        if (this.#limiter?.takeSlot(connection, mayOverflow) !== false) {
          const use = grpc(socket, received);
          this.#limiter?.trackUse(connection, use);
        } else {
          socket.write(TOO_MANY_CONNECTIONS);
          socket.destroySoon();
        }
      } else if ("raw" in handlers) this.#peerServer!.accept(connection, socket, received);
      else handlers.http(socket, received, this.#http1OptionsOf(connection));
    };
    socket.on("data", onData);
  }

  #http1OptionsOf(connection: Socket): Http1Options {
    const limiter = this.#limiter;
    const hooks = {
      asked: () => limiter?.requestStarted(connection),
      streams: () => limiter?.responseStreaming(connection),
      mayHaveGone: () => limiter?.halfClosed(connection),
      answered: () => limiter?.requestFinished(connection),
    };
    return { carrier: connection, headMs: this.#decideMs, hooks };
  }
}

/** The protocol that a connection's first bytes begin; "none" if it is an unknown one, null if they are too few to tell. */
function protocolOf(received: Buffer): "tls" | "http2" | "http1" | "none" | null {
  if (received.length === 0) return null;
  if (received[0] === TLS_HANDSHAKE_RECORD) return "tls";
  const compared = Math.min(received.length, PREFACE_START.length);
  if (received.compare(PREFACE_START, 0, compared, 0, compared) !== 0) {
    // A client that began HTTP/2 wrongly cannot read an HTTP/1.1 answer, so the first line must name that version.
    const lineEnd = received.indexOf("\n");
    return lineEnd < 2 || received.lastIndexOf(" HTTP/1.", lineEnd) >= 0 ? "http1" : "none";
  }
  return compared === PREFACE_START.length ? "http2" : null;
}

/** Whether the protocol is the one agreed on in the TLS handshake. If none was agreed on, any known protocol will do. */
function isNegotiated(
  socket: Socket & Partial<Pick<TLSSocket, "alpnProtocol">>,
  protocol: "http2" | "http1" | "none",
): boolean {
  const { alpnProtocol } = socket;
  if (typeof alpnProtocol !== "string") return protocol !== "none";
  return alpnProtocol === (protocol === "http2" ? "h2" : "http/1.1");
}

/** The error codes of a kernel that was built or started without IPv6, or has it turned off. */
const NO_IPV6: readonly string[] = ["EAFNOSUPPORT", "EADDRNOTAVAIL", "EINVAL"];

function isAnyAddress(host: string): boolean {
  return host === "" || host === "0.0.0.0" || host === "::";
}

/**
 * Removes a Unix socket's file if no process serves it. A killed process leaves its file behind, and every later start
 * would fail to bind the address.
 */
function removeDeadSocket(path: string): Promise<void> {
  return new Promise((resolve) => {
    const probe = connect(path);
    probe.on("connect", () => {
      probe.destroy();
      resolve();
    });
    probe.on("error", ({ code }: NodeJS.ErrnoException) => {
      if (code === "ECONNREFUSED") rmSync(path, { force: true });
      resolve();
    });
  });
}

/** Clients vanish all the time; "close" follows the error, and cleans up. */
function ignoreReset(): void {}

const BIND_CAUSES: Readonly<Record<string, string>> = {
  EADDRINUSE: "address already in use",
  EACCES: "permission denied",
  EADDRNOTAVAIL: "cannot assign requested address",
};

/**
 * The error for an address that cannot be listened on.
 *
 * Its text is in Go's words, because tools that start an etcd look for them.
 */
export class ListenError extends Error {
  readonly kind = "Listen";
  readonly url: ServiceUrl;
  /** The system's error code, such as EADDRINUSE. */
  readonly code: string;

  constructor(url: ServiceUrl, cause: NodeJS.ErrnoException) {
    const host = url.host.includes(":") ? `[${url.host}]` : url.host;
    const address = url.path === "" ? `tcp ${host}:${url.port}` : `unix ${url.path}`;
    const code = cause.code ?? "";
    super(`listen ${address}: bind: ${BIND_CAUSES[code] ?? cause.message}`, { cause });
    this.url = url;
    this.code = code;
  }
}

const GOAWAY_FRAME = 7;
const ENHANCE_YOUR_CALM = 11;
const REASON = "too many connections";

function goAway(code: number, reason: string): Buffer {
  const frame = Buffer.alloc(17 + reason.length);
  frame.writeUIntBE(8 + reason.length, 0, 3);
  frame[3] = GOAWAY_FRAME;
  frame.writeUInt32BE(code, 13);
  frame.write(reason, 17, "latin1");
  return frame;
}

/**
 * The bytes sent to an HTTP/2 client before its connection is closed because there are too many: a GOAWAY frame with
 * the reason, and no SETTINGS before it. After SETTINGS, gRPC clients would take the connection for established and
 * come back within a millisecond instead of a second.
 */
const TOO_MANY_CONNECTIONS: Buffer = goAway(ENHANCE_YOUR_CALM, REASON);
