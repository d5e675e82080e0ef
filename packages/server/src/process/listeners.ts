/**
 * Manages all ports of a member: binds the configured addresses, starts serving when the member is ready, and closes
 * them. URLs with the same address share a {@link Listener}, which detects the protocol from a connection's first
 * bytes.
 */

import type { IncomingHttpHeaders, IncomingMessage, RequestListener, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { CONSOLE_PROTOCOL } from "@quorate/api";
import { peerCertificateOf } from "@quorate/certificates/machine";
import type { Config } from "@quorate/host/config/config";
import { text } from "@quorate/host/http/responses";
import { ROUTES } from "@quorate/host/peers/routes";
import { directWriter, SharedReadBuffer } from "@quorate/host/system/socket-fast-path";
import { commonNameOf, NO_CERTIFICATE } from "@quorate/host/tls/certificate-verification";
import type { PortCredentials } from "@quorate/host/tls/credentials";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { isTls, parseUrl, type ServiceUrl } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/platform";
import type { AcceptedSocket, ConnectionUse, HttpHandler, RpcServer } from "@quorate/rpc";
import type { AuditLog } from "../audit/audit-log.ts";
import type { ConnectionLimiter, ConnectionLimiters } from "../http/connection-limiter.ts";
import { type ClientHandlers, DECIDE_MS, Listener, type ListenerHandlers } from "../http/listener.ts";
import { answerProbe } from "../http/startup-probes.ts";
import { TlsAcceptor, type TlsAcceptorOptions } from "../tls/acceptor.ts";
import { RejectedClients } from "../tls/rejected-clients.ts";

/**
 * The purpose of a listen address. The values correspond to the flags --listen-client-urls, --listen-client-http-urls,
 * --listen-metrics-urls and --listen-peer-urls.
 */
type Traffic = "client" | "http" | "metrics" | "peer";

export type TrafficHandlers = Readonly<Record<Traffic, ListenerHandlers>>;

interface ListenersDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Gets a line for each rejected connection. Default: no audit log. */
  readonly audit?: AuditLog | null;
}

interface Bound {
  readonly traffic: Traffic;
  readonly listener: Listener;
}

export class Listeners {
  readonly #all: readonly Bound[];
  readonly #listening = new Set<Bound>();
  readonly #early = new EarlyRequests();
  #acceptJoiner: ((socket: TLSSocket) => void) | null = null;
  #acceptFormerPeer = (socket: TLSSocket): void => void socket.destroy();

  constructor(config: Config, tls: PortCredentials, limiters: ConnectionLimiters, platform: ListenersDeps, log: Log) {
    const urls: Record<Traffic, readonly ServiceUrl[]> = {
      client: config.listenClientUrls,
      http: config.listenClientHttpUrls,
      metrics: config.listenMetricsUrls,
      peer: config.listenPeerUrls,
    };
    this.#all = (Object.keys(urls) as Traffic[]).flatMap((traffic) => {
      const endpoint = traffic === "peer" ? "peer" : "client";
      const rejected = new RejectedClients(config, platform);
      const { audit } = platform;
      const deny = (socket: Socket, via: "tls" | "tcp", method: string, error: string): void =>
        audit?.record(socket, { via, kind: "login", method, fields: { port: traffic }, outcome: "denied", error });
      const acceptor = new TlsAcceptor(tls[endpoint], {
        endpoint,
        protocols: traffic === "client" || traffic === "http" ? ["h2", CONSOLE_PROTOCOL, "http/1.1"] : ["http/1.1"],
        handshakeMs: DECIDE_MS,
        gateWait: traffic === "peer" ? "all but members" : traffic === "metrics" ? "none" : "all",
        clock: platform.clock,
        timers: platform.timers,
        log,
        rejected: audit ? (secure, error, stage) => deny(secure, "tls", `TLS/${stage}`, error) : undefined,
        ...this.#rejectionOptions(traffic, config, rejected),
      });
      return byAddress(urls[traffic], config.builtInCa !== null).map((group) => ({
        traffic,
        listener: new Listener(group, acceptor, log, {
          limiter: limiters[traffic === "http" ? "client" : traffic],
          overLimit: (socket, reason) => deny(socket, "tcp", "TCP/Accept", reason),
          reusePort: config.reusePort,
          otherUrls: Object.values(urls).flat(),
          rejectPlaintext:
            traffic === "peer" ? undefined : (socket, received) => rejected.rejectPlaintext(socket, received),
        }),
      }));
    });
  }

  /**
   * Binds every address, and rejects with a ListenError at the first failure. Accepted connections wait until
   * {@link openToPeers} or {@link openToClients}. An observer omits the peer port, and may call this again to add it.
   */
  async listen({ withPeers }: { readonly withPeers: boolean } = { withPeers: true }): Promise<void> {
    for (const bound of this.#all) {
      if (this.#listening.has(bound) || (bound.traffic === "peer" && !withPeers)) continue;
      await bound.listener.listen();
      this.#listening.add(bound);
    }
  }

  /**
   * Accepts peer requests while this member is still bootstrapping. Requests that it cannot handle yet wait for
   * {@link openToPeers}.
   */
  openToEarlyPeers(): void {
    this.#openEarly((request, response) => this.#early.handle(request, response));
  }

  /** Responds to liveness probes while this host waits to join a cluster, or converts or repairs its database. */
  openToEarlyProbes(): void {
    this.#open("metrics", { raw: answerProbe });
  }

  /**
   * Passes the headers of each peer request to `onRequest` while this member searches for other members. The requests
   * themselves are held unanswered until {@link openToPeers} is called.
   */
  listenForPeers(onRequest: (headers: IncomingHttpHeaders) => void): void {
    this.#openEarly((request, response) => {
      onRequest(request.headers);
      this.#early.hold(request, response);
    });
  }

  /** Serves only identity requests on the peer port while the member waits to change its address. */
  openToIdentityRequests({ peer }: TrafficHandlers): void {
    this.#openEarly((request, response) => {
      if (request.url === ROUTES.identity.path && "raw" in peer) peer.raw(request, response);
      else if (request.url === ROUTES.members.path) this.#early.handle(request, response);
      // Drop other requests instead of queuing them: the wait is unbounded, and peers redial ten times a second.
      else response.destroy();
    });
  }

  #openEarly(raw: RequestListener): void {
    this.#open("peer", { raw, isMember: ({ headers }) => headers["x-etcd-cluster-id"] !== undefined });
  }

  /**
   * Passes peer-port connections without a client certificate to `accept`. They come from hosts that want to join the
   * cluster.
   */
  openToJoiners(accept: (socket: TLSSocket) => void): void {
    this.#acceptJoiner = accept;
  }

  /** Passes the peer-port connections of members whose certificates are revoked or expired to `accept`. */
  openToFormerPeers(accept: (socket: TLSSocket) => void): void {
    this.#acceptFormerPeer = accept;
  }

  /**
   * Returns the options for handling a rejected client certificate. Clients get an explanation over HTTP. Peers get no
   * response, because they would treat it as coming from this member, and a 403 would tell them that they were removed
   * from the cluster. The exceptions are a revoked observer, which must learn that it is revoked, and the members of a
   * replaced cluster.
   */
  #rejectionOptions(
    traffic: Traffic,
    { builtInCa }: Config,
    rejected: RejectedClients,
  ): Pick<TlsAcceptorOptions, "acceptFormer" | "explainRejection" | "expectsJoiningMembers"> {
    if (traffic !== "peer")
      return { explainRejection: (secure, error, why) => rejected.rejectCertificate(secure, error, why) };
    const acceptFormer = (secure: TLSSocket): void => this.#acceptFormerPeer(secure);
    if (builtInCa === null) return { acceptFormer };
    return {
      acceptFormer,
      expectsJoiningMembers: true,
      explainRejection: (secure, error, { isObserver }) => {
        if (error === NO_CERTIFICATE && this.#acceptJoiner !== null) this.#acceptJoiner(secure);
        else if (isObserver === true) rejected.rejectCertificate(secure, error);
        else secure.destroy();
      },
    };
  }

  /**
   * Returns the bound port of a configured URL. For a URL with port 0, that is the port chosen by the operating system.
   */
  portOf(url: ServiceUrl): number {
    return this.#all.find(({ listener }) => listener.urls.includes(url))!.listener.port;
  }

  /**
   * Starts serving the peer port, which is needed to elect a leader, and the metrics port, so that a container does not
   * fail its liveness probe while its member waits for peers.
   */
  openToPeers({ peer, metrics }: TrafficHandlers): void {
    this.#open("peer", peer);
    if ("raw" in peer) this.#early.passTo(peer.raw);
    this.#open("metrics", metrics);
  }

  /** Starts serving the client and HTTP ports. */
  openToClients({ client, http }: TrafficHandlers): void {
    this.#open("client", client);
    this.#open("http", http);
  }

  #open(traffic: Traffic, handlers: ListenerHandlers): void {
    for (const bound of this.#all) if (bound.traffic === traffic) bound.listener.open(handlers);
  }

  /** Stops accepting connections on all but the peer ports. Open connections are kept. */
  stopClients(): void {
    for (const { traffic, listener } of this.#all) if (traffic !== "peer") listener.stop();
  }

  /** Closes the peer ports and all connections. The other ports go on accepting new ones. */
  disconnect(): void {
    for (const { traffic, listener } of this.#all) {
      if (traffic === "peer") listener.stop();
      listener.destroyAll();
    }
  }

  /** Closes all ports and connections immediately. */
  abandon(): void {
    this.stopClients();
    this.disconnect();
  }
}

/**
 * Groups URLs by bind address, so that an http URL and an https URL can share one listener. If `sharesLoopback` is
 * true, a plaintext URL on 127.0.0.1 joins the group of 0.0.0.0 with the same port, because a port that is bound on all
 * addresses cannot also be bound on 127.0.0.1. That option is needed when --address is a DNS name.
 */
function byAddress(urls: readonly ServiceUrl[], sharesLoopback: boolean): ServiceUrl[][] {
  const groups = new Map<string, ServiceUrl[]>();
  for (const url of urls) {
    const address = url.path === "" ? `${url.host}:${url.port}` : url.path;
    const group = groups.get(address);
    if (group === undefined) groups.set(address, [url]);
    else group.push(url);
  }
  for (const [address, group] of sharesLoopback ? groups : []) {
    const { host, port } = group[0]!;
    const wider = groups.get(`0.0.0.0:${port}`);
    if (host !== "127.0.0.1" || port === 0 || wider === undefined || group.some(isTls)) continue;
    wider.push(...group);
    groups.delete(address);
  }
  return [...groups.values()];
}

interface RequestHandlers {
  readonly rpc: RpcServer;
  /** Handles a non-gRPC request on a client port. */
  readonly http: HttpHandler;
  /** Handles a request on a metrics port. */
  readonly monitoring: HttpHandler;
  /** See {@link ClientHandlers.plainLoopback}. Default: none. */
  readonly loopback?: { readonly rpc: RpcServer; readonly http: HttpHandler } | null;
  /** Handles a request from another member. */
  readonly peers: (request: IncomingMessage, response: ServerResponse) => void;
  /** The connection limiter that the replication streams of observers count against. */
  readonly observersLimiter: ConnectionLimiter;
}

/**
 * Returns the handlers for each kind of port: the gRPC server, the HTTP endpoints (/health, /metrics, …) and the peer
 * transport. `clusterId` is in hexadecimal, as in the headers of peer requests.
 */
export function trafficHandlers(
  { tls, listenClientHttpUrls }: Pick<Config, "tls" | "listenClientHttpUrls">,
  { rpc, http, monitoring, loopback, peers, observersLimiter }: RequestHandlers,
  clusterId: string,
): TrafficHandlers {
  const accepted = (socket: Socket): AcceptedSocket => {
    const isTls = "encrypted" in socket;
    const isNamed = isTls && tls.usesCommonNames;
    return { isTcp: !isTls, isTls, ...(isNamed ? { commonName: () => nameOfClient(socket as TLSSocket) } : {}) };
  };
  const readBuffer = new SharedReadBuffer();
  // Node may read a TLS socket while a plain socket's chunk is still in use.
  const tlsReadBuffer = new SharedReadBuffer();
  /** Creates the handler for a port's HTTP/2 connections. */
  const http2 =
    (traffic: "grpc" | "http" | "grpc+http") =>
    (socket: Socket, received: Buffer): ConnectionUse => {
      const options = { ...accepted(socket), traffic };
      if (options.isTls === true) {
        const connection = rpc.accept(socket, received, options);
        tlsReadBuffer.attach(socket, { receive: (borrowed) => connection.receive(Buffer.from(borrowed), true) });
        return connection;
      }

      const connection = rpc.accept(socket, received, { ...options, directWrite: directWriter(socket) });
      readBuffer.attach(socket, connection);
      return connection;
    };
  /** Serves HTTP/1.1 requests with `handler`. */
  const http1 =
    (handler: HttpHandler): ClientHandlers["http"] =>
    (socket, received, terms) => {
      rpc.acceptHttp1(socket, received, { ...accepted(socket), ...terms, handler });
    };
  const rejectHttp: HttpHandler = (exchange) => {
    const { status, headers, body } = text(404, "404 page not found\n");
    exchange.respond(status, headers, body);
  };
  const hasOwnHttp = listenClientHttpUrls.length > 0;
  const client: ClientHandlers = hasOwnHttp
    ? { grpc: http2("grpc"), http: http1(rejectHttp) }
    : { grpc: http2("grpc+http"), http: http1(http) };
  const plainLoopback: ClientHandlers | undefined = loopback
    ? {
        grpc: (socket, received) => loopback.rpc.accept(socket, received, { isTls: false, traffic: "grpc+http" }),
        http: http1(loopback.http),
      }
    : undefined;
  return {
    client: { ...client, plainLoopback },
    http: { grpc: http2("http"), http: http1(http) },
    metrics: { http: http1(monitoring) },
    peer: {
      raw: peers,
      isMember: ({ headers }) => headers["x-etcd-cluster-id"] === clusterId,
      otherLimiter: (request) => (isHeldByObserver(request) ? observersLimiter : null),
    },
  };
}

/** True for an observer's long-lived requests: its replication stream, and its wait for the certificate registry. */
function isHeldByObserver({ method, url = "", headers }: IncomingMessage): boolean {
  if (method === "POST") return url.startsWith(ROUTES.observe.path);
  return url === `${ROUTES.registry.path}?wait` && headers["user-agent"] === OBSERVER_MARK;
}

/**
 * Returns the common name of the client certificate, "" if the certificate has none, or null if there is no
 * certificate.
 */
function nameOfClient(socket: TLSSocket): string | null {
  const leaf = peerCertificateOf(socket);
  return leaf === null ? null : commonNameOf(leaf.raw);
}

/**
 * Queues the requests that reach the peer port during a member's first start, before it knows its ID.
 *
 * Requests for the member list are the exception. Members that start together send those to each other, to find out
 * whether the cluster is already running. This member has no list yet, and responds with 503 immediately. Otherwise
 * each peer would wait for its one-second timeout.
 */
export class EarlyRequests {
  #waiting: { readonly request: IncomingMessage; readonly response: ServerResponse }[] = [];

  handle(request: IncomingMessage, response: ServerResponse): void {
    if (request.url === ROUTES.members.path) response.writeHead(503).end("this member has not started yet\n");
    else this.hold(request, response);
  }

  hold(request: IncomingMessage, response: ServerResponse): void {
    this.#waiting.push({ request, response });
  }

  /** Passes the queued requests to the handler of the started member. */
  passTo(handle: RequestListener): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { request, response } of waiting) if (!response.destroyed) handle(request, response);
  }
}

/**
 * Returns the configuration with port 0 replaced by the port that the operating system chose, wherever a URL refers to
 * this member. Peers and clients need the real port. `portOf` returns the bound port of a listen URL.
 */
export function withBoundPorts(config: Config, portOf: (url: ServiceUrl) => number): Config {
  const listened = (urls: readonly ServiceUrl[]): ServiceUrl[] =>
    urls.map((url) => (isOpen(url) ? withPort(url, portOf(url)) : url));
  /**
   * Replaces port 0 in each advertised URL with the bound port of a listen URL that was also configured with port 0. A
   * listen URL with the same host is preferred.
   */
  const advertised = (texts: readonly string[], urls: readonly ServiceUrl[]): string[] => {
    const chosen = urls.filter(isOpen);
    return texts.map((text) => {
      const url = parseUrl(text);
      const meant = chosen.find((each) => each.host === url.host) ?? chosen[0];
      return isOpen(url) && meant !== undefined ? withPort(url, portOf(meant)).text : text;
    });
  };
  const { listenPeerUrls, listenClientUrls } = config;
  return {
    ...config,
    listenPeerUrls: listened(listenPeerUrls),
    listenClientUrls: listened(listenClientUrls),
    listenClientHttpUrls: listened(config.listenClientHttpUrls),
    listenMetricsUrls: listened(config.listenMetricsUrls),
    advertisePeerUrls: advertised(config.advertisePeerUrls, listenPeerUrls),
    advertiseClientUrls: advertised(config.advertiseClientUrls, listenClientUrls),
    initialCluster: config.initialCluster.map(({ name, peerUrls }) => ({
      name,
      peerUrls: name === config.name ? advertised(peerUrls, listenPeerUrls).sort() : peerUrls,
    })),
  };
}

function isOpen({ path, port }: ServiceUrl): boolean {
  return path === "" && port === 0;
}

function withPort(url: ServiceUrl, port: number): ServiceUrl {
  return { ...url, port, text: url.text.replace(/:0+$/, `:${port}`) };
}
