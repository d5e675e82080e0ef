/**
 * Keeps etcd and earlier Quorate releases out of a cluster with a witness (member/src/witness-barrier.ts). They are
 * recognized by the lack of a header, and each gets the response of which it prints the most.
 *
 * GET /members stays open to them. A member that has lost its data learns from it that it must not bootstrap again.
 */
import type { IncomingMessage } from "node:http";
import { headerOf, supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import { WITNESS_UNSUPPORTED } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";
import { type HttpResponse, json, text } from "../http/responses.ts";
import { ROUTES, type RouteName } from "./routes.ts";

/** A rejected program retries several times a second, so each is logged once in this interval. */
const LOG_INTERVAL_MS = 60_000;
const LOGGED_MAX = 64;
/** etcd sends Go's default user agent, and an earlier Quorate release sends none. */
const MEMBER_USER_AGENT = /^(Go-http-client\/|$)/;

export class WitnessGate {
  readonly #isRaised: () => boolean;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #logged = new Set<string>();
  #intervalEndMs = 0;

  /** `isRaised` returns true while peers must support a witness. */
  constructor(isRaised: () => boolean, clock: Clock, log: Log) {
    this.#isRaised = isRaised;
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns the response that rejects a request to this route, or null if the request may proceed. */
  rejectionOf(name: RouteName, request: IncomingMessage): HttpResponse | null {
    if (name === "version") {
      // A joining member prints a cluster version that it cannot parse, and exits before it writes a WAL.
      if (!MEMBER_USER_AGENT.test(headerOf(request.headers, "user-agent")) || this.admits(request)) return null;
      return json(200, JSON.stringify({ etcdserver: VERSIONS.etcd, etcdcluster: WITNESS_UNSUPPORTED }));
    }
    // The routes that check the version are those that carry Raft messages or the database.
    if (ROUTES[name].match !== "cluster ID and version" || this.admits(request)) return null;
    // Members log a rejected Raft request only if the response has one of etcd's texts.
    return text(412, name === "stream" || name === "message" ? "incompatible version\n" : `${WITNESS_UNSUPPORTED}\n`);
  }

  /** Returns false, and logs why, if the sender of this request or response must be kept out. */
  admits({ headers, socket }: IncomingMessage, id: string = headerOf(headers, "x-server-from")): boolean {
    if (!this.#isRaised() || supportsWitness(headers)) return true;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#intervalEndMs) {
      this.#logged.clear();
      this.#intervalEndMs = nowMs + LOG_INTERVAL_MS;
    }
    const address = socket.remoteAddress ?? "";
    if (this.#logged.size < LOGGED_MAX && !this.#logged.has(id || address)) {
      this.#logged.add(id || address);
      const fields = { "remote-peer-id": id, "remote-addr": address, error: WITNESS_UNSUPPORTED };
      this.#log.warn("rejected a peer without witness support", fields);
    }
    return false;
  }
}
