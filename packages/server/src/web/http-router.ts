/**
 * Routes a client's non-gRPC HTTP request by its path:
 *
 *   /v3/…            the JSON API          ┐
 *   /kv/…            keys as plain URLs    ├ front ends, loaded at the first request for any of them
 *   /ui/…            the console           ┘ also / for browsers, which accept HTML
 *   everything else  the monitoring endpoints: /health, /metrics, /version, /debug/
 */

import type { Access, BrowserHostCheck, Origins } from "@quorate/host/http/browser-access";
import { PLAIN_TEXT } from "@quorate/host/http/responses";
import type { Log } from "@quorate/platform";
import type { HttpExchange, HttpRequest } from "@quorate/rpc";
import type { Endpoints } from "../http/monitoring-endpoints.ts";

/** Handles the requests under one path prefix. */
export type FrontEnd = (exchange: HttpExchange, path: string) => void;

export interface FrontEnds {
  readonly json: FrontEnd;
  readonly keys: FrontEnd;
  /** The web console, or null if it is disabled. */
  readonly console: FrontEnd | null;
}

export interface HttpRouterDeps {
  readonly endpoints: Endpoints;
  readonly access: Access;
  readonly names: BrowserHostCheck;
  readonly origins: Origins;
  isAuthEnabled(): boolean;
  /** Called before a denial whose HTTP status does not mark it as one. Default: no callback. */
  readonly denying?: ((exchange: HttpExchange) => void) | undefined;
  readonly log: Log;
  /** Loads the HTTP front ends (the JSON API, /kv/ and the web console). Null if they are disabled. */
  readonly loadFrontEnds: (() => Promise<FrontEnds>) | null;
}

export class HttpRouter {
  readonly #deps: HttpRouterDeps;
  #frontEnds: FrontEnds | null = null;
  /**
   * The pending load of the HTTP front ends (the JSON API, /kv/ and the web console), which concurrent requests share.
   * Null if no load is in progress.
   */
  #loading: Promise<FrontEnds> | null = null;

  constructor(deps: HttpRouterDeps) {
    this.#deps = deps;
  }

  handle(exchange: HttpExchange): void {
    const { request } = exchange;
    const { target } = request;
    const question = target.indexOf("?");
    const path = question < 0 ? target : target.slice(0, question);
    const { loadFrontEnds } = this.#deps;
    const name = loadFrontEnds === null ? null : frontEndOf(path, request);
    if (path.startsWith("/debug/") && this.#isForeignPage(request)) exchange.respond(403, PLAIN_TEXT, NOT_FOR_PAGES);
    else if (name === null || loadFrontEnds === null) this.#endpoint(exchange);
    else if (!this.#admits(exchange, name)) return;
    else if (this.#frontEnds !== null) this.#dispatch(this.#frontEnds, name, exchange, path);
    else {
      // The request body stays buffered in the connection until the front ends have loaded.
      this.#loading ??= this.#load(loadFrontEnds);
      void this.#loading.then(
        (frontEnds) => {
          if (exchange.isOpen) this.#dispatch(frontEnds, name, exchange, path);
        },
        () => exchange.respond(500, PLAIN_TEXT, "this part of the server could not be loaded; its log says why\n"),
      );
    }
  }

  /** True if the request comes from a web page that may not use the APIs either. */
  #isForeignPage(request: HttpRequest): boolean {
    const { names, origins } = this.#deps;
    return names.rejectionFor(request) !== null || origins.admit(request, false) === null;
  }

  #endpoint(exchange: HttpExchange): void {
    this.#deps.endpoints.handle(exchange.request, false, ({ status, headers, body }) =>
      exchange.respond(status, headers, body),
    );
  }

  #dispatch(frontEnds: FrontEnds, name: keyof FrontEnds, exchange: HttpExchange, path: string): void {
    const frontEnd = frontEnds[name];
    if (frontEnd !== null) return frontEnd(exchange, path);
    // A disabled front end responds like an unknown path.
    exchange.commonHeaders = {};
    this.#endpoint(exchange);
  }

  async #load(loadFrontEnds: () => Promise<FrontEnds>): Promise<FrontEnds> {
    try {
      this.#frontEnds = await loadFrontEnds();
      return this.#frontEnds;
    } catch (error) {
      this.#deps.log.error("failed to load the HTTP API and the console", { error });
      throw error;
    } finally {
      this.#loading = null;
    }
  }

  /**
   * True if the request may be passed to a front end. Otherwise this method has responded, with a rejection or to a
   * CORS preflight.
   */
  #admits(exchange: HttpExchange, name: keyof FrontEnds): boolean {
    const { request } = exchange;
    const { access, names, origins } = this.#deps;
    const rejection = access.rejectionFor(request) ?? names.rejectionFor(request);
    if (rejection !== null) {
      exchange.respond(rejection.status, rejection.headers, rejection.body);
      return false;
    }
    // Reject a JSON API request whose client certificate has a common name, as etcd does. etcd's reason is that its
    // JSON gateway calls the services under its own identity, not the client's. Requests from the web console are
    // exempt, because the console needs this API and a browser cannot omit its certificate. Even for those requests,
    // the common name is not used for authentication.
    const isOwnPage = request.header("sec-fetch-site") === "same-origin";
    const isNamed = name === "json" && !isOwnPage && Boolean(exchange.connection.peerCommonName);
    if (isNamed && this.#deps.isAuthEnabled()) {
      this.#deps.denying?.(exchange);
      exchange.respond(400, PLAIN_TEXT, NAME_IGNORED);
      return false;
    }
    const cors = origins.admit(request, name === "keys");
    if (cors === null) {
      exchange.respond(403, PLAIN_TEXT, "cross-origin requests are not allowed; --cors lists the allowed origins\n");
      return false;
    }
    exchange.commonHeaders = cors;
    if (request.method !== "OPTIONS") return true;
    exchange.respond(200, {}, "");
    return false;
  }
}

const NOT_FOR_PAGES = "web pages may not read the command line or profiles; --cors lists the allowed origins\n";
const NAME_IGNORED =
  "CommonName of client sending a request against gateway will be ignored and not used as expected\n";

function frontEndOf(path: string, request: HttpRequest): keyof FrontEnds | null {
  if (path.startsWith("/v3/") || path === "/v3" || path.startsWith("/v3beta/")) return "json";
  if (path === "/kv" || path.startsWith("/kv/")) return "keys";
  // Clients that concatenate a base URL and a path often send two slashes. The JSON API redirects them, as etcd does.
  if (path.startsWith("//") && /^\/+v3(?:beta)?\//.test(path)) return "json";
  const isPage = path === "/" && request.header("accept")?.includes("text/html") === true;
  return isPage || path === "/ui" || path.startsWith("/ui/") ? "console" : null;
}
