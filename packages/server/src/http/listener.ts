/**
 * Listens on one address, detects each connection's protocol from its first bytes, and passes the connection to the
 * matching server. As in etcd, one address can serve all protocols:
 *
 *   first byte 0x16 ............ TLS handshake, then the same detection on the decrypted bytes
 *   "PRI * HTTP/2.0\r\n" ....... the gRPC server
 *   anything else .............. HTTP/1.1
 *
 * A connection that stalls in its first bytes or in its TLS handshake is closed. One that has sent nothing may stay
 * open, because load balancers open connections in advance. The connection limiter (connection-limiter.ts) caps the
 * number of connections, and evicts silent ones first.
 */

import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { CONSOLE_PROTOCOL } from "@quorate/api";
import { isWildcard } from "@quorate/host/config/listen-urls";
import { BatchAcceptor } from "@quorate/host/system/batch-acceptor";
import { keepAlive } from "@quorate/host/system/sockets";
import { isTls, type ServiceUrl } from "@quorate/membership";
import { type Log, plainAddress } from "@quorate/platform";
import type { AcceptedHttp1, ConnectionUse } from "@quorate/rpc";
import type { TlsAcceptor } from "../tls/acceptor.ts";
import { speaksOnlyHttp2 } from "../tls/client-hello.ts";
import type { ConnectionLimiter } from "./connection-limiter.ts";
import { type PeerHandlers, PeerHttpServer } from "./peer-http-server.ts";

/** The options that the listener passes along with an HTTP/1.1 connection. */
type Http1Options = Required<Pick<AcceptedHttp1, "carrier" | "headMs" | "hooks">>;

/** The handlers that take over client connections. `received` holds the bytes that were already read. */
export interface ClientHandlers {
  /** Takes over an HTTP/2 connection and returns a view of its activity. If absent, HTTP/2 is rejected. */
  grpc?(socket: Socket, received: Buffer): ConnectionUse;
  /** Takes over an HTTP/1.1 connection. */
  http(socket: Socket, received: Buffer, terms: Http1Options): void;
  /** Takes over plaintext connections to 127.0.0.1 if the address requires TLS. Default: they are rejected. */
  readonly plainLoopback?: ClientHandlers | undefined;
}

export type ListenerHandlers = ClientHandlers | PeerHandlers;

interface ListenerOptions {
  /**
   * The timeout for protocol detection, and for receiving the headers of an HTTP/1.1 request. Default:
   * {@link DECIDE_MS}.
   */
  readonly decideMs?: number;
  /** Counts and limits the connections; several listeners may share one. Default: no limit. */
  readonly limiter?: ConnectionLimiter;
  /** Called before a connection is closed because the limiter does not admit it. Default: no callback. */
  readonly overLimit?: ((socket: Socket, reason: string) => void) | undefined;
  /**
   * If true, other processes may listen on the same port (SO_REUSEPORT); config/listen-urls.ts lists the platforms.
   * Default: false.
   */
  readonly reusePort?: boolean;
  /**
   * The process's other listen URLs. If one of them is an IPv6 address with the same port, a listener on 0.0.0.0 binds
   * IPv4 only.
   */
  readonly otherUrls?: readonly ServiceUrl[];
  /**
   * Takes over a plaintext HTTP/1.1 connection to an address that requires TLS. `received` holds the bytes that were
   * already read. Default: the connection is closed.
   */
  readonly rejectPlaintext?: ((socket: Socket, received: Buffer) => void) | undefined;
}

/**
 * The default protocol detection timeout. It equals the connect timeout of gRPC clients, which would have given up by
 * then anyway.
 */
export const DECIDE_MS = 20_000;
const PREFACE_START = Buffer.from("PRI * HTTP/2.0\r\n");
const TLS_HANDSHAKE_RECORD = 0x16;

export class Listener {
  /** The URLs that this listener serves, all with the same address. */
  readonly urls: readonly ServiceUrl[];
  /** Connections that were accepted before {@link open}. */
  #waiting: Socket[] = [];
  /** The connection handlers, or null until {@link open}. */
  #handlers: ListenerHandlers | null = null;
  readonly #server: Server;
  /** The HTTP server for peer requests. Null unless this is a peer port. */
  #peerServer: PeerHttpServer | null = null;
  readonly #sockets = new Set<Socket>();
  readonly #limiter: ConnectionLimiter | null;
  readonly #tls: TlsAcceptor | null;
  readonly #allowsPlain: boolean;
  /** The one local address on which a wildcard TLS listener also serves plaintext, or null if there is none. */
  readonly #plainHost: string | null;
  readonly #log: Log;
  readonly #decideMs: number;
  readonly #options: ListenerOptions;

  /**
   * All `urls` have the same address. TLS is offered if any of them has a TLS scheme, and plaintext likewise. As an
   * exception, if the first URL is a wildcard address, a plaintext URL may name one specific local address.
   */
  constructor(urls: readonly ServiceUrl[], tls: TlsAcceptor | null, log: Log, options: ListenerOptions = {}) {
    const { decideMs = DECIDE_MS, limiter = null } = options;
    this.#options = options;
    this.urls = urls;
    this.#decideMs = decideMs;
    this.#limiter = limiter;
    this.#tls = urls.some(isTls) ? tls : null;
    const plain = urls.find((url) => !isTls(url));
    this.#allowsPlain = plain !== undefined && plain.host === urls[0]!.host;
    this.#plainHost = plain === undefined || this.#allowsPlain ? null : plain.host;
    this.#log = log;
    this.#server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
    const batches = new BatchAcceptor(this.#server, {
      // Near the limit, a batch would fill the free slots with unread connections, and health checks would be rejected.
      hasRoom: () => limiter === null || limiter.count < limiter.slots / 2,
      accepted: (socket) => this.#accept(socket),
    });
    this.#server.on("connection", () => batches.acceptedByNode());
  }

  /** Binds the address. Connections are accepted from then on and served after {@link open}. Rejects with a ListenError. */
  async listen(): Promise<void> {
    const url = this.urls[0]!;
    if (url.path !== "") await removeDeadSocket(url.path);
    try {
      if (url.path !== "") await this.#bind({ path: url.path });
      else if (isWildcard(url) && !this.#leavesIpv6(url)) await this.#bindToAll(url);
      else await this.#bind({ port: url.port, host: url.host === "localhost" ? "127.0.0.1" : url.host });
    } catch (error) {
      throw new ListenError(url, error as NodeJS.ErrnoException);
    }
    this.#server.on("error", (error) => this.#log.error("listener failed", { url: url.text, error }));
  }

  /** The bound port, or 0 for a Unix socket. */
  get port(): number {
    const address = this.#server.address();
    return address === null || typeof address === "string" ? 0 : address.port;
  }

  #leavesIpv6({ host, port }: ServiceUrl): boolean {
    const { otherUrls = [] } = this.#options;
    return host === "0.0.0.0" && otherUrls.some((each) => each.port === port && each.host.includes(":"));
  }

  /**
   * Binds all IPv4 and IPv6 addresses, as Go does even for 0.0.0.0. Falls back to IPv4 only if the kernel has no IPv6,
   * or if 0.0.0.0 was requested and another process holds the IPv6 port.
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
    this.#server.listen({
      ...address,
      backlog: 1024,
      reusePort: "port" in address && this.#options.reusePort === true,
    });
    await once(this.#server, "listening");
  }

  /** Starts serving the waiting connections and all future ones. */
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

  /** Stops accepting connections. Open ones remain until they close or {@link destroyAll} is called. */
  stop(): void {
    this.#server.close();
    this.#peerServer?.stop();
  }

  destroyAll(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #accept(socket: Socket): void {
    socket.on("error", ignoreReset);
    // Node caches the address at its first use. The kernel does not report it once the client has reset the connection.
    void socket.remoteAddress;
    if (this.#limiter?.admit(socket) === false) {
      this.#options.overLimit?.(socket, REASON);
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
    const handlers = this.#handlers!;
    const isAtLoopback = "http" in handlers && plainAddress(socket.localAddress ?? "") === "127.0.0.1";
    const plainHandlers =
      this.#allowsPlain || isAtPlainHost ? handlers : isAtLoopback ? handlers.plainLoopback : undefined;
    this.#decide(socket, socket, this.#tls, plainHandlers);
  }

  /**
   * Waits for enough bytes to detect the protocol, then passes the socket to its handler. `socket` is either
   * `connection` or the TLS socket on top of it. `plain` takes over if it does not begin a TLS handshake; without that,
   * it is rejected then.
   */
  #decide(connection: Socket, socket: Socket, tls: TlsAcceptor | null, plain: ListenerHandlers | undefined): void {
    let received: Buffer = Buffer.alloc(0);
    const handlers = this.#handlers!;
    const grpc = "grpc" in handlers ? handlers.grpc : undefined;
    const onSilence = (): void => {
      socket.destroy();
    };
    // Only a connection to a plaintext client port may stay silent without a timeout. Peers send a request immediately,
    // and TLS clients start with a handshake.
    const mayStaySilent = (tls === null || this.#allowsPlain) && "http" in handlers;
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
        // Reject the connection before the TLS handshake, which would cost a signature and delay the client's next
        // attempt.
        if (tls === null || (wantsSlot && this.#limiter?.takeSlot(connection) === false)) {
          if (tls !== null) this.#options.overLimit?.(socket, REASON);
          socket.destroy();
          return;
        }
        socket.pause();
        socket.unshift(received);
        this.#limiter?.waitingForServer(connection);
        const begins = (): void => this.#limiter?.waitingForClient(connection);
        const accepted = (secure: TLSSocket): void => {
          begins();
          this.#decide(connection, secure, null, this.#handlers!);
        };
        tls.accept(socket, accepted, { begins, maySpeakHttp1: !wantsSlot });
      } else if (plain === undefined && protocol === "http1" && this.#options.rejectPlaintext !== undefined) {
        this.#options.rejectPlaintext(socket, received);
      } else if (plain === undefined || !isNegotiated(socket, protocol)) {
        socket.destroy();
      } else if (protocol === "http2" && "http" in plain && plain.grpc !== undefined) {
        // gRPC clients were counted against the connection limit before the TLS handshake. Any other HTTP/2 client over
        // TLS is a browser or curl, and may be served beyond the limit.
        const mayOverflow = socket !== connection;
        if (this.#limiter?.takeSlot(connection, mayOverflow) !== false) {
          const use = plain.grpc(socket, received);
          this.#limiter?.trackUse(connection, use);
        } else {
          this.#options.overLimit?.(socket, REASON);
          socket.write(TOO_MANY_CONNECTIONS);
          socket.destroySoon();
        }
      } else if ("raw" in plain) this.#peerServer!.accept(connection, socket, received);
      else plain.http(socket, received, this.#http1OptionsOf(connection));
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

/**
 * Detects the protocol from a connection's first bytes. Returns "none" for an unknown protocol, and null if more bytes
 * are needed.
 */
function protocolOf(received: Buffer): "tls" | "http2" | "http1" | "none" | null {
  if (received.length === 0) return null;
  if (received[0] === TLS_HANDSHAKE_RECORD) return "tls";
  const compared = Math.min(received.length, PREFACE_START.length);
  if (received.compare(PREFACE_START, 0, compared, 0, compared) !== 0) {
    // A client with a malformed HTTP/2 preface cannot read an HTTP/1.1 response, so require the first line to name
    // HTTP/1.x.
    const lineEnd = received.indexOf("\n");
    return lineEnd < 2 || received.lastIndexOf(" HTTP/1.", lineEnd) >= 0 ? "http1" : "none";
  }
  return compared === PREFACE_START.length ? "http2" : null;
}

/** True if the detected protocol matches the one negotiated by ALPN. Without ALPN, any known protocol is accepted. */
function isNegotiated(
  socket: Socket & Partial<Pick<TLSSocket, "alpnProtocol">>,
  protocol: "http2" | "http1" | "none",
): boolean {
  const { alpnProtocol } = socket;
  if (typeof alpnProtocol !== "string") return protocol !== "none";
  if (alpnProtocol === CONSOLE_PROTOCOL) return protocol === "http1";
  return alpnProtocol === (protocol === "http2" ? "h2" : "http/1.1");
}

/** The error codes of a kernel on which IPv6 is missing or disabled. */
const NO_IPV6: readonly string[] = ["EAFNOSUPPORT", "EADDRNOTAVAIL", "EINVAL"];

/**
 * Removes a stale Unix socket file. A killed process leaves its file behind, and every later start would fail to bind
 * the address.
 */
async function removeDeadSocket(path: string): Promise<void> {
  const probe = connect(path);
  await once(probe, "connect").catch(({ code }) => code === "ECONNREFUSED" && rmSync(path, { force: true }));
  probe.destroy();
}

/** Ignores socket errors. Clients vanish all the time, and the "close" event that follows does the cleanup. */
function ignoreReset(): void {}

const BIND_CAUSES: Readonly<Record<string, string>> = {
  EADDRINUSE: "address already in use",
  EACCES: "permission denied",
  EADDRNOTAVAIL: "cannot assign requested address",
};

/** Thrown when an address cannot be bound. The message uses Go's wording, because tools that start etcd match it. */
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
 * The bytes sent to an HTTP/2 client that is rejected at the connection limit: a GOAWAY frame with the reason, and no
 * SETTINGS frame before it. If SETTINGS were sent, gRPC clients would consider the connection established, and would
 * reconnect within a millisecond instead of a second.
 */
const TOO_MANY_CONNECTIONS: Buffer = goAway(ENHANCE_YOUR_CALM, REASON);
