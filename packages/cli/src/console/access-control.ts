/**
 * Decides which requests `quorate console` serves. Every local user and every web page can reach a loopback port, so a
 * request must carry a secret that only the user's browser knows.
 *
 *   the terminal prints    /open-LINK_SECRET           valid once
 *   which redirects to     /console-SESSION_SECRET/ui/ valid until the command exits
 *
 * The link is valid only once because a terminal opens a clicked link by starting a browser with the link as an
 * argument, where other users can read it. The session secret is in the path and not in a cookie, because browsers send
 * a cookie to every port of its host, including another user's server.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { Origins } from "@quorate/host/http/browser-access";
import { nullOnError } from "@quorate/platform";
import type { HttpRequest } from "@quorate/rpc";

export type Decision =
  /** `target` is the path and query without the secret. `endpoint` is the `host:port` that the path names, or null. */
  | { readonly kind: "forward"; readonly target: string; readonly endpoint: string | null }
  /** The request has used up the link. */
  | { readonly kind: "open"; readonly location: string }
  | { readonly kind: "reject"; readonly status: number; readonly reason: string };

const SECRET_BYTES = 24;
/** Any port is accepted, because the near end of an SSH tunnel may have another port than the far end. */
const LOOPBACK_HOST = /^(?:127\.0\.0\.1|localhost|\[::1\])(?::\d{1,5})?$/i;
/** The parts of a request target. The console's page builds the same paths (console/src/member/local-proxy.ts). */
const TARGET = /^(\/[^/?]*)(?:\/at\/([^/?]+))?(.*)$/s;
/** The paths of a member that the console uses. */
const FORWARDED = /^\/(?:(?:ui|v3|kv)\/|(?:health|metrics)(?:\?|$))/;

export class AccessControl {
  readonly #origins = new Origins([]);
  readonly #sessionPath = secretPath("console");
  #linkPath = secretPath("open");

  /** The path of the link that has not been used yet. */
  get linkPath(): string {
    return this.#linkPath;
  }

  /** Decides about a request. A decision of the kind "open" replaces {@link linkPath}. */
  decide(request: HttpRequest): Decision {
    if (!LOOPBACK_HOST.test(request.host)) return reject(421, "this console is served only at 127.0.0.1 and localhost");
    if (this.#origins.admit(request, false) === null) return reject(403, "other web pages may not use this console");
    const [, first = "", endpoint, target = ""] = TARGET.exec(request.target) ?? [];
    if (isEqual(first, this.#sessionPath)) {
      if (!FORWARDED.test(target)) return reject(404, "the console has no such page");
      return { kind: "forward", target, endpoint: endpoint === undefined ? null : decoded(endpoint) };
    }
    // A browser may prefetch a link while it is being pasted, and then discard the response.
    const isVisit =
      request.method === "GET" && (request.header("sec-purpose") ?? request.header("purpose")) === undefined;
    if (isVisit && isEqual(first, this.#linkPath)) {
      this.#linkPath = secretPath("open");
      return { kind: "open", location: `${this.#sessionPath}/ui/` };
    }
    return reject(403, first.startsWith("/open-") ? USED_LINK : NO_SECRET);
  }
}

const NO_SECRET = 'open the newest link that "quorate console" has printed in its terminal';
const USED_LINK = `a link works only once, so ${NO_SECRET}; if it was not you who used this one, stop that command`;

function reject(status: number, reason: string): Decision {
  return { kind: "reject", status, reason };
}

function secretPath(prefix: string): string {
  return `/${prefix}-${randomBytes(SECRET_BYTES).toString("hex")}`;
}

/** Compares in constant time, so that response times reveal nothing about the secret. */
function isEqual(given: string, secret: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(secret)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function decoded(text: string): string {
  return nullOnError(() => decodeURIComponent(text)) ?? text;
}
