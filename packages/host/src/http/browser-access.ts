/** Access rules for browsers: CORS, etcd's --host-whitelist, and protection against DNS rebinding. */

import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { AGE, MAX_AGE, MIN_REVISION } from "@quorate/api";
import type { HeaderFields, HttpRequest } from "@quorate/rpc";
import type { HttpResponse } from "./responses.ts";

export class BrowserHostCheck {
  readonly #given: ReadonlySet<string> | null;
  readonly #hosts: HostsFile;

  /**
   * `given` lists the lowercase host names that browsers may use, or is null to allow all names. Hosts that do not
   * depend on DNS, such as IP addresses, are always allowed.
   */
  constructor(given: readonly string[] | null, hosts: HostsFile = new HostsFile()) {
    this.#given = given === null ? null : new Set(given);
    this.#hosts = hosts;
  }

  /** Returns the error response for a browser request with an unknown host name, or null if the request is allowed. */
  rejectionFor(request: HttpRequest): HttpResponse | null {
    // With TLS the browser has verified a certificate for the name, so DNS rebinding is impossible.
    if (this.#given === null || request.isTls || !mayBeRebound(request)) return null;
    const name = request.host.replace(/:\d*$/, "").replace(/\.$/, "").toLowerCase();
    if (this.#given.has(name) || isFixed(name) || this.#hosts.has(name)) return null;
    return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body: explained(name) };
  }
}

/**
 * True if the request seems to come from a browser that has not verified a certificate for the host name. To an http:
 * name, browsers send no Sec-Fetch-* header and offer no Brotli, and a page can add neither. They always send
 * Accept-Language, which a page can only change. Of the common programs, only the implementations of fetch send that.
 */
export function mayBeRebound(request: Pick<HttpRequest, "header" | "isLowerCase">): boolean {
  const takesBrotli = /\bbr\b/.test(request.header("accept-encoding") ?? "");
  if (takesBrotli || request.header("sec-fetch-site") !== undefined) return false;

  const namesBrowser = request.header("user-agent")?.startsWith("Mozilla/") === true;

  // Many WebSocket libraries send an Origin. A page cannot change the User-Agent of a WebSocket.
  const isWebSocket = request.header("sec-websocket-key") !== undefined;
  if (isWebSocket) return namesBrowser;

  if (request.header("origin") !== undefined) return true;
  const language = request.header("accept-language");
  if (language === undefined || request.header("sec-fetch-mode") !== undefined) return false;

  // Node's fetch sends "*". A page in Firefox can copy all its values, but not its spelling of a header that browsers set.
  const isNodeFetch = language === "*" && !namesBrowser && request.isLowerCase?.("accept-encoding") !== false;
  return !isNodeFetch;
}

/** True if DNS cannot rebind the name: it is an IP address, or a name that browsers resolve themselves. */
function isFixed(name: string): boolean {
  return name === "localhost" || name.endsWith(".localhost") || name.startsWith("[") || isIP(name) !== 0;
}

function explained(name: string): string {
  return (
    `This member does not know the name ${JSON.stringify(name)}. Any web page could reach it under a name of its own\n` +
    "(DNS rebinding), so browsers are refused. Use localhost or an IP address.\n" +
    "If the name is yours, as that of a proxy in front is, add it to --advertise-client-urls, or start the member with:\n" +
    "  --cors=http://NAME:PORT\n"
  );
}

/** The host names in /etc/hosts. Browsers consult that file before DNS, so a web page cannot rebind these names. */
export class HostsFile {
  readonly #path: string;
  #names: ReadonlySet<string> = new Set();
  /** The modification time of the file when `#names` was read. */
  #changedMs = Number.NaN;

  constructor(path = "/etc/hosts") {
    this.#path = path;
  }

  /**
   * True if the file lists the lowercase `name`. The file is reread only when it has changed, because ad-blocking lists
   * can make it long.
   */
  has(name: string): boolean {
    try {
      const { mtimeMs } = statSync(this.#path);
      if (mtimeMs !== this.#changedMs) {
        this.#names = namesIn(readFileSync(this.#path, "utf8"));
        this.#changedMs = mtimeMs;
      }
    } catch {
      // An unreadable file allows no name.
      return false;
    }
    return this.#names.has(name);
  }
}

/** Parses a hosts file. Each line has an address, its names, and an optional comment. */
function namesIn(text: string): ReadonlySet<string> {
  const lines = text.toLowerCase().split("\n");
  return new Set(lines.flatMap((line) => line.replace(/#.*/, "").trim().split(/\s+/).slice(1)));
}

/**
 * Enforces the cross-origin policy (CORS). Browsers identify a request's source with headers that a page cannot forge:
 *
 *   Sec-Fetch-Site   the page's relation to this server as the browser sees it, which also works through a proxy. All
 *                    browsers since 2023 send it to https: URLs and to localhost
 *   Origin           the page's scheme, host and port, or "null" for an opaque origin. Sent whenever the page could
 *                    change something or wants to read the response
 *
 * Non-browser clients send neither header and are always allowed. So are same-origin pages, and URLs that the user
 * navigates to, because no page can read that response. The content type proves nothing: a form can post a body that
 * looks like any type.
 *
 * Without Sec-Fetch-Site, a page is same-origin if its Origin matches the request's scheme, host and port. A proxy may
 * have terminated TLS, so an https: origin also matches on a plaintext port. A foreign page cannot exploit that:
 * browsers block https: pages from calling http: URLs, except on localhost, where Sec-Fetch-Site is sent.
 *
 * Pages that use DNS rebinding look same-origin here. {@link BrowserHostCheck} rejects them.
 */
export class Origins {
  readonly #allowsAll: boolean;
  readonly #allowed: ReadonlySet<string>;

  /** `allowed` lists origins such as "https://example.org", or "*" for all. */
  constructor(allowed: readonly string[]) {
    this.#allowsAll = allowed.includes("*");
    this.#allowed = new Set(allowed.map(canonical));
  }

  /**
   * Returns the CORS headers for the response, or null if the request must be rejected. `isKeys` is true for the /kv/
   * API, which uses more headers than etcd's JSON API.
   */
  admit(request: HttpRequest, isKeys: boolean): HeaderFields | null {
    if (this.#allowsAll) return allowing("*", request, isKeys);
    // "Vary: Origin" keeps a cache from serving one origin's response to another.
    const vary = this.#allowed.size > 0 ? VARY : NO_HEADERS;
    const origin = request.header("origin");
    if (origin !== undefined && this.#allowed.has(canonical(origin))) {
      return { ...allowing(origin, request, isKeys), ...vary };
    }
    return isOwn(origin, request) ? vary : null;
  }
}

function isOwn(origin: string | undefined, request: HttpRequest): boolean {
  const site = request.header("sec-fetch-site");
  if (site === "same-origin") return true;
  if (origin !== undefined) return site === undefined && isOrigin(canonical(origin), request);
  return site === undefined || site === "none" || isOpened(request);
}

/** True for a top-level navigation, whose response is shown to the user and not readable by a page. */
function isOpened(request: HttpRequest): boolean {
  const { method } = request;
  if (method !== "GET" && method !== "HEAD") return false;
  return request.header("sec-fetch-mode") === "navigate" && request.header("sec-fetch-dest") === "document";
}

/** True if `origin` matches the scheme and host of the request. */
function isOrigin(origin: string, { host, isTls }: HttpRequest): boolean {
  return origin === canonical(`https://${host}`) || (!isTls && origin === canonical(`http://${host}`));
}

/** Normalizes an origin as browsers do: lowercase, without the scheme's default port. */
function canonical(origin: string): string {
  return origin.toLowerCase().replace(/^(http:.*):80$|^(https:.*):443$/, "$1$2");
}

function allowing(origin: string, request: HttpRequest, isKeys: boolean): HeaderFields {
  const isForPrivateNetwork = request.header("access-control-request-private-network") === "true";
  return {
    ...(isKeys ? FOR_KEYS : hasBound(request) ? FOR_BOUNDED_API : FOR_API),
    "access-control-allow-origin": origin,
    // Chrome requires this header when a public page calls a server on a private network.
    ...(isForPrivateNetwork ? { "access-control-allow-private-network": "true" } : {}),
  };
}

/**
 * True if a JSON API request has a header that limits how stale the response may be, or if a CORS preflight asks to
 * send such a header.
 */
function hasBound(request: HttpRequest): boolean {
  const names = `${request.header("access-control-request-headers") ?? ""} ${request.names().join(" ")}`.toLowerCase();
  return names.includes(MAX_AGE) || names.includes(MIN_REVISION);
}

const NO_HEADERS: HeaderFields = {};
const VARY: HeaderFields = { vary: "origin" };
/** etcd's CORS headers for its JSON API. */
const FOR_API: HeaderFields = {
  "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
  "access-control-allow-headers": "accept, content-type, authorization",
};
const FOR_BOUNDED_API: HeaderFields = {
  ...FOR_API,
  "access-control-allow-headers": `${FOR_API["access-control-allow-headers"]}, ${MAX_AGE}, ${MIN_REVISION}`,
  "access-control-expose-headers": `${AGE}, retry-after`,
};
const FOR_KEYS: HeaderFields = {
  "access-control-allow-methods": "GET, HEAD, PUT, DELETE, OPTIONS",
  "access-control-allow-headers":
    "accept, authorization, content-type, if-match, if-none-match, if-range, last-event-id, range",
  "access-control-expose-headers":
    "content-range, etag, key-created, key-lease, key-version, link, quorate-age, retry-after, store-revision",
};

interface AccessRules {
  /** The allowed origins. "*" or an empty list allows all. */
  readonly cors: readonly string[];
  /** The allowed host names. "*" or an empty list allows all. */
  readonly hostWhitelist: readonly string[];
}

/**
 * Applies etcd's --host-whitelist and --cors to HTTP requests. On plaintext HTTP, a request whose Host is not on the
 * list is rejected, because a web page could otherwise reach this server by DNS rebinding (CVE-2018-1099). CORS headers
 * are set for allowed origins.
 */
export class Access {
  readonly #rules: AccessRules;

  constructor(rules: AccessRules) {
    this.#rules = rules;
  }

  /** Returns the error response if the request's Host is not allowed, otherwise null. */
  rejectionFor({ isTls, host }: Pick<HttpRequest, "isTls" | "host">): HttpResponse | null {
    if (isTls || this.#hostIsAllowed(host)) return null;
    return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body: misdirected(host) };
  }

  corsHeaders(origin: string): Record<string, string> {
    const { cors } = this.#rules;
    const allowsAll = cors.length === 0 || cors.includes("*");
    if (!allowsAll && !cors.includes(origin)) return {};
    return { ...FOR_API, "access-control-allow-origin": allowsAll ? "*" : origin };
  }

  #hostIsAllowed(host: string): boolean {
    const list = this.#rules.hostWhitelist;
    if (list.length === 0 || list.includes("*")) return true;
    const name = host.replace(/:\d+$/, "");
    // An IPv6 address has brackets in the header, and may have none in the list.
    return [host, name, name.replace(/^\[(.*)\]$/, "$1")].some((each) => list.includes(each));
  }
}

function misdirected(host: string): string {
  return (
    `The server refuses requests for host ${JSON.stringify(host)}: it is not on the list given by --host-whitelist.\n` +
    "Without that check a web page could reach this server by DNS rebinding (see CVE-2018-5702).\n" +
    "If the name is yours, add it to --host-whitelist.\n"
  );
}
