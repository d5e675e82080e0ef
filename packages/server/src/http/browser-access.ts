/** Decides which web pages, under which names, may ask this member. */

import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { AGE, MAX_AGE, MIN_REVISION } from "@quorate/api";
import type { HeaderFields, HttpRequest } from "@quorate/rpc";
import type { HttpResponse } from "./responses.ts";

export class BrowserHostCheck {
  readonly #given: ReadonlySet<string> | null;
  readonly #hosts: HostsFile;

  /** `given`: names in lower case under which pages may ask, besides those that no name server decides about; null: all. */
  constructor(given: readonly string[] | null, hosts: HostsFile = new HostsFile()) {
    this.#given = given === null ? null : new Set(given);
    this.#hosts = hosts;
  }

  /** The answer to a page that asks under another name; null if the request may pass. */
  rejectionFor(request: HttpRequest): HttpResponse | null {
    // Over TLS the browser has seen a certificate for the name.
    if (this.#given === null || request.isTls || !mayBeRebound(request)) return null;
    const name = request.host.replace(/:\d*$/, "").replace(/\.$/, "").toLowerCase();
    if (this.#given.has(name) || isFixed(name) || this.#hosts.has(name)) return null;
    return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body: explained(name) };
  }
}

/** Whether a browser asks that has seen no certificate for the name. */
function mayBeRebound(request: HttpRequest): boolean {
  const takesBrotli = /\bbr\b/.test(request.header("accept-encoding") ?? "");
  if (takesBrotli || request.header("sec-fetch-site") !== undefined) return false;
  if (request.header("origin") !== undefined) return true;
  return request.header("accept-language") !== undefined && request.header("sec-fetch-mode") === undefined;
}

/** Whether no name server can make it lead elsewhere: an address, or a name that browsers resolve by themselves. */
function isFixed(name: string): boolean {
  return name === "localhost" || name.endsWith(".localhost") || name.startsWith("[") || isIP(name) !== 0;
}

function explained(name: string): string {
  return (
    `This member listens on this machine alone, and does not know the name ${JSON.stringify(name)}. Any web page could reach it\n` +
    "under a name of its own (DNS rebinding), so browsers are refused here.\n" +
    "If the name is yours, as that of a proxy in front is, start the member with all names that are in use, like this:\n" +
    "  --host-whitelist=NAME,localhost,127.0.0.1\n"
  );
}

/**
 * The names that this machine's /etc/hosts gives to addresses. Browsers look there before they ask a name server, so no web page can
 * make such a name lead elsewhere.
 */
export class HostsFile {
  readonly #path: string;
  #names: ReadonlySet<string> = new Set();
  /** When the file was changed that these names are from. */
  #changedMs = Number.NaN;

  constructor(path = "/etc/hosts") {
    this.#path = path;
  }

  /** `name` is in lower case. The file may change while the member runs, and may be long where it keeps advertisements out. */
  has(name: string): boolean {
    try {
      const { mtimeMs } = statSync(this.#path);
      if (mtimeMs !== this.#changedMs) {
        this.#names = namesIn(readFileSync(this.#path, "utf8"));
        this.#changedMs = mtimeMs;
      }
    } catch {
      return false;
    }
    return this.#names.has(name);
  }
}

/** Each line has an address and its names, and may end with a comment. */
function namesIn(text: string): ReadonlySet<string> {
  const lines = text.toLowerCase().split("\n");
  return new Set(lines.flatMap((line) => line.replace(/#.*/, "").trim().split(/\s+/).slice(1)));
}

/**
 * Decides whether a request that a web page makes may pass. Browsers say by headers where a request comes from, and no page can
 * change these:
 *
 *   Sec-Fetch-Site   how the page is related to this server as the browser knows it, so also through a proxy. Sent to https:
 *                    and to this machine, by all browsers since 2023
 *   Origin           the page's scheme, host and port, or "null" if it has none of its own. Sent whenever the page could change
 *                    something or wants to read the answer
 *
 * Programs send neither and always pass. So do pages of this very server, and addresses that a user opens in the browser,
 * because then no page gets to read the answer. The content type says nothing: a form may post what looks like any of them.
 *
 * Without Sec-Fetch-Site, a page is this server's own if its origin has the scheme, host and port that were asked for. A proxy in
 * front may have taken TLS off, so an https: page also counts as own on a port without TLS. A foreign page cannot use that: pages
 * of https: are not let through to plain http:, except on the user's own machine, and there Sec-Fetch-Site is sent.
 *
 * Pages that reach this machine by DNS rebinding look like own ones here. {@link BrowserHostCheck} keeps them out.
 */
export class Origins {
  readonly #allowsAll: boolean;
  readonly #allowed: ReadonlySet<string>;

  /** `allowed`: origins like "https://example.org", or "*" for all. */
  constructor(allowed: readonly string[]) {
    this.#allowsAll = allowed.includes("*");
    this.#allowed = new Set(allowed.map(canonical));
  }

  /**
   * The headers to answer with, which let a page of another origin read the answer. Null: the request must be refused. `isKeys`:
   * it is for a key by its URL, where more headers are used than in etcd's API.
   */
  admit(request: HttpRequest, isKeys: boolean): HeaderFields | null {
    if (this.#allowsAll) return allowing("*", request, isKeys);
    // What is answered to one origin must not be taken from a cache for another.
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

/** Whether the browser shows the answer to its user, in a window of its own. */
function isOpened(request: HttpRequest): boolean {
  const { method } = request;
  if (method !== "GET" && method !== "HEAD") return false;
  return request.header("sec-fetch-mode") === "navigate" && request.header("sec-fetch-dest") === "document";
}

/** Whether `origin` is the one that was asked. */
function isOrigin(origin: string, { host, isTls }: HttpRequest): boolean {
  return origin === canonical(`https://${host}`) || (!isTls && origin === canonical(`http://${host}`));
}

/** In lower case and without the scheme's own port, as browsers write it. */
function canonical(origin: string): string {
  return origin.toLowerCase().replace(/^(http:.*):80$|^(https:.*):443$/, "$1$2");
}

function allowing(origin: string, request: HttpRequest, isKeys: boolean): HeaderFields {
  const isForPrivateNetwork = request.header("access-control-request-private-network") === "true";
  return {
    ...(isKeys ? FOR_KEYS : hasBound(request) ? FOR_BOUNDED_API : FOR_API),
    "access-control-allow-origin": origin,
    // Chrome asks so if the page comes from the internet, and this server is on a private network.
    ...(isForPrivateNetwork ? { "access-control-allow-private-network": "true" } : {}),
  };
}

/** Whether a call of the JSON API says how old its answer may be, or a browser asks whether it may say so. */
function hasBound(request: HttpRequest): boolean {
  const names = `${request.header("access-control-request-headers") ?? ""} ${request.names().join(" ")}`.toLowerCase();
  return names.includes(MAX_AGE) || names.includes(MIN_REVISION);
}

const NO_HEADERS: HeaderFields = {};
const VARY: HeaderFields = { vary: "origin" };
/** etcd's headers for its JSON API. */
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
  /** Origins of web pages; "*" or none at all: every origin. */
  readonly cors: readonly string[];
  /** Names of hosts; "*" or none at all: every name. */
  readonly hostWhitelist: readonly string[];
}

/**
 * Says which requests over HTTP may be answered, by etcd's flags. On plain HTTP, requests for a Host that is not on the list are
 * refused, because a web page could otherwise reach this server by DNS rebinding (CVE-2018-1099). CORS headers are set for
 * allowed origins.
 */
export class Access {
  readonly #rules: AccessRules;

  constructor(rules: AccessRules) {
    this.#rules = rules;
  }

  /** The answer to a request for a host that is not served; null if it is. */
  rejectionFor({ isTls, host }: Pick<HttpRequest, "isTls" | "host">): HttpResponse | null {
    if (isTls || this.#hostIsAllowed(host)) return null;
    return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body: misdirected(host) };
  }

  corsHeaders(origin: string): Record<string, string> {
    const { cors } = this.#rules;
    const allowsAll = cors.length === 0 || cors.includes("*");
    if (!allowsAll && !cors.includes(origin)) return {};
    return {
      "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
      "access-control-allow-origin": allowsAll ? "*" : origin,
      "access-control-allow-headers": "accept, content-type, authorization",
    };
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
