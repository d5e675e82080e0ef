/**
 * All ports of a member: binds the addresses that the flags name, opens them when the member is ready, and closes them.
 * URLs of one address share a {@link Listener}, which tells protocols apart by their first bytes.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { isTls, parseUrl, type ServiceUrl } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/platform";
import type { AcceptedSocket, ConnectionUse, HttpHandler, RpcServer } from "@quorate/rpc";
import type { Config } from "../config/config.ts";
import type { ConnectionLimiter, ConnectionLimiters } from "../http/connection-limiter.ts";
import { type ClientHandlers, DECIDE_MS, Listener, type ListenerHandlers } from "../http/listener.ts";
import type { Endpoints } from "../http/monitoring-endpoints.ts";
import { text } from "../http/responses.ts";
import { answerProbe } from "../http/startup-probes.ts";
import { ROUTES } from "../peers/routes.ts";
import { explainRejection, TlsAcceptor, type TlsAcceptorOptions } from "../tls/acceptor.ts";
import { commonNameOf, NO_CERTIFICATE } from "../tls/certificate-verification.ts";
import type { PortCredentials } from "../tls/credentials.ts";
import type { HttpRouter } from "../web/http-router.ts";

/** What an address is for, by the flag that names it: --listen-client-urls, -client-http-, -metrics- and -peer-urls. */
type Traffic = "client" | "http" | "metrics" | "peer";

export type TrafficHandlers = Readonly<Record<Traffic, ListenerHandlers>>;

interface ListenersDeps {
  readonly clock: Clock;
  readonly timers: Timers;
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

  constructor(config: Config, tls: PortCredentials, limiters: ConnectionLimiters, platform: ListenersDeps, log: Log) {
    const urls: Record<Traffic, readonly ServiceUrl[]> = {
      client: config.listenClientUrls,
      http: config.listenClientHttpUrls,
      metrics: config.listenMetricsUrls,
      peer: config.listenPeerUrls,
    };
    this.#all = (Object.keys(urls) as Traffic[]).flatMap((traffic) => {
      const endpoint = traffic === "peer" ? "peer" : "client";
      const acceptor = new TlsAcceptor(tls[endpoint], {
        endpoint,
        protocols: traffic === "client" || traffic === "http" ? ["h2", "http/1.1"] : ["http/1.1"],
        handshakeMs: DECIDE_MS,
        clock: platform.clock,
        timers: platform.timers,
        log,
        ...this.#rejectionOptions(traffic, config, platform),
      });
      return byAddress(urls[traffic], config.builtInCa !== null).map((group) => ({
        traffic,
        listener: new Listener(group, acceptor, log, {
          limiter: limiters[traffic === "http" ? "client" : traffic],
          reusePort: config.reusePort,
          otherUrls: Object.values(urls).flat(),
        }),
      }));
    });
  }

  /**
   * Binds every address, and rejects with a ListenError at the first that cannot be had. Connections wait until
   * {@link openToPeers} or {@link openToClients}. An observer leaves out the peer port, and may call again with it.
   */
  async listen({ withPeers }: { readonly withPeers: boolean } = { withPeers: true }): Promise<void> {
    for (const bound of this.#all) {
      if (this.#listening.has(bound) || (bound.traffic === "peer" && !withPeers)) continue;
      await bound.listener.listen();
      this.#listening.add(bound);
    }
  }

  /** Lets other members ask while this one finds out who it is. The requests that it cannot answer wait for {@link openToPeers}. */
  openToEarlyPeers(): void {
    this.#openEarly((request, response) => this.#early.handle(request, response));
  }

  /** Tells probes that this machine lives, while it waits for its place in a cluster or converts or mends its database. */
  openToEarlyProbes(): void {
    this.#open("metrics", { raw: answerProbe });
  }

  /** Tells `onRequest` who asks while this member looks for others. All requests wait for {@link openToPeers}. */
  listenForPeers(onRequest: (headers: IncomingHttpHeaders) => void): void {
    this.#openEarly((request, response) => {
      onRequest(request.headers);
      this.#early.hold(request, response);
    });
  }

  /** Answers questions of identity, and no others, while the member waits to move. */
  openToIdentityRequests({ peer }: TrafficHandlers): void {
    this.#openEarly((request, response) => {
      if (request.url === ROUTES.identity.path && "raw" in peer) peer.raw(request, response);
      else if (request.url === ROUTES.members.path) this.#early.handle(request, response);
      // The wait has no limit, and the other members dial ten times a second.
      else response.destroy();
    });
  }

  #openEarly(raw: Handle): void {
    this.#open("peer", { raw, isMember: ({ headers }) => headers["x-etcd-cluster-id"] !== undefined });
  }

  /** From now on `accept` gets the connections to the peer port that show no certificate: machines that want to become members. */
  openToJoiners(accept: (socket: TLSSocket) => void): void {
    this.#acceptJoiner = accept;
  }

  /** Other members take an answer for one of the member's, and 403 for the news that they were removed. So they get none. */
  #rejectionOptions(
    traffic: Traffic,
    { builtInCa }: Config,
    platform: ListenersDeps,
  ): Pick<TlsAcceptorOptions, "explainRejection" | "expectsJoiningMembers"> {
    if (traffic !== "peer") return { explainRejection: (secure, error) => explainRejection(secure, error, platform) };
    if (builtInCa === null) return {};
    return {
      expectsJoiningMembers: true,
      explainRejection: (secure, error) => {
        if (error === NO_CERTIFICATE && this.#acceptJoiner !== null) this.#acceptJoiner(secure);
        else secure.destroy();
      },
    };
  }

  /** The port that a URL of the configuration is served on. If the URL has port 0, the system has chosen one. */
  portOf(url: ServiceUrl): number {
    return this.#all.find(({ listener }) => listener.urls.includes(url))!.listener.port;
  }

  /**
   * Lets the other members in, who are needed to elect a leader, and those who ask for health and metrics: a container whose
   * member waits for others must not pass for dead.
   */
  openToPeers({ peer, metrics }: TrafficHandlers): void {
    this.#open("peer", peer);
    if ("raw" in peer) this.#early.passTo(peer.raw);
    this.#open("metrics", metrics);
  }

  /** Lets in everybody else. */
  openToClients({ client, http }: TrafficHandlers): void {
    this.#open("client", client);
    this.#open("http", http);
  }

  #open(traffic: Traffic, handlers: ListenerHandlers): void {
    for (const bound of this.#all) if (bound.traffic === traffic) bound.listener.open(handlers);
  }

  /** Takes no new connections, except from other members. Those that are open stay. */
  stopClients(): void {
    for (const { traffic, listener } of this.#all) if (traffic !== "peer") listener.stop();
  }

  /** Closes all ports and connections at once. */
  abandon(): void {
    for (const { listener } of this.#all) {
      listener.stop();
      listener.destroyAll();
    }
  }
}

/**
 * URLs grouped by the address they are bound to, so that http and https may name the same one. `sharesLoopback`: a port that is bound on
 * all addresses cannot be bound again on 127.0.0.1, so plain text there is left to the same listener, as a name for --address needs it.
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
  readonly endpoints: Endpoints;
  readonly web: HttpRouter;
  /** Answers a request of another member. */
  readonly peers: (request: IncomingMessage, response: ServerResponse) => void;
  /** Observers' lines take their places here. */
  readonly observersLimiter: ConnectionLimiter;
}

/**
 * Who answers on which port: the gRPC server, the HTTP endpoints (/health, /metrics, …) or the transport between members.
 *
 * `clusterId`: in hexadecimal, as members write it into their requests' headers.
 */
export function trafficHandlers(
  { tls, listenClientHttpUrls }: Pick<Config, "tls" | "listenClientHttpUrls">,
  { rpc, endpoints, web, peers, observersLimiter }: RequestHandlers,
  clusterId: string,
): TrafficHandlers {
  const accepted = (socket: Socket): AcceptedSocket => {
    const isTls = "encrypted" in socket;
    const isNamed = isTls && tls.usesCommonNames;
    return { isTcp: !isTls, isTls, ...(isNamed ? { commonName: () => nameOfClient(socket as TLSSocket) } : {}) };
  };
  /** Serves HTTP/2. */
  const http2 =
    (traffic: "grpc" | "http" | "grpc+http") =>
    (socket: Socket, received: Buffer): ConnectionUse =>
      rpc.accept(socket, received, { ...accepted(socket), traffic });
  /** Answers requests over HTTP/1.1 by `handler`. */
  const http1 =
    (handler: HttpHandler): ClientHandlers["http"] =>
    (socket, received, terms) => {
      rpc.acceptHttp1(socket, received, { ...accepted(socket), ...terms, handler });
    };
  const http: HttpHandler = (exchange) => web.handle(exchange);
  const metrics: HttpHandler = (exchange) =>
    endpoints.handle(exchange.request, true, ({ status, headers, body }) => exchange.respond(status, headers, body));
  const rejectHttp: HttpHandler = (exchange) => {
    const { status, headers, body } = text(404, "404 page not found\n");
    exchange.respond(status, headers, body);
  };
  const hasOwnHttp = listenClientHttpUrls.length > 0;
  return {
    client: hasOwnHttp
      ? { grpc: http2("grpc"), http: http1(rejectHttp) }
      : { grpc: http2("grpc+http"), http: http1(http) },
    http: { grpc: http2("http"), http: http1(http) },
    metrics: { http: http1(metrics) },
    peer: {
      raw: peers,
      isMember: ({ headers }) => headers["x-etcd-cluster-id"] === clusterId,
      otherLimiter: ({ method, url }) =>
        method === "POST" && url?.startsWith(ROUTES.observe.path) ? observersLimiter : null,
    },
  };
}

/** The common name in the certificate that a client had to show, "" if it has none; null if there is no certificate. */
function nameOfClient(socket: TLSSocket): string | null {
  const leaf = socket.getPeerX509Certificate();
  return leaf === undefined ? null : commonNameOf(leaf.raw);
}

type Handle = (request: IncomingMessage, response: ServerResponse) => void;

/**
 * Requests that reach the peer port of a member at its first start, before it knows who it is.
 *
 * Members of a new cluster that start together ask each other who is in it, to find out whether the cluster runs already. This
 * member cannot know, and says so at once: each of the others would wait for its answer as long as that question may take, a
 * second. All other requests wait until the member can answer them.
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

  /** Gives the requests that wait to the member, which has started. */
  passTo(handle: Handle): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { request, response } of waiting) if (!response.destroyed) handle(request, response);
  }
}

/**
 * Port 0 in a URL to listen on asks the system for any free port. Other members and clients need the one it chose, so that port
 * takes the place of 0 wherever the configuration names this member.
 *
 * `portOf`: the port that a URL of `config` is listened on.
 */
export function withBoundPorts(config: Config, portOf: (url: ServiceUrl) => number): Config {
  const listened = (urls: readonly ServiceUrl[]): ServiceUrl[] =>
    urls.map((url) => (isOpen(url) ? withPort(url, portOf(url)) : url));
  /** An advertised URL with port 0 means the URL with port 0 that is listened on, of the same host if there are several. */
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
