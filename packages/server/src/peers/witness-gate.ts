/**
 * Keeps etcd out of a cluster with a witness (member/src/witness-barrier.ts). It is recognized by the lack of a header,
 * and each request gets the response of which etcd prints the most.
 *
 * GET /members stays open to it. A member that has lost its data learns from it that it must not bootstrap again.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { type HttpResponse, json, text } from "@quorate/host/http/responses";
import { needsWitnessSupport, type RouteName } from "@quorate/host/peers/routes";
import { FEATURES, FEATURES_HEADER, headerOf, supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import { WITNESS_UNSUPPORTED } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";

/** A rejected program retries several times a second, so each is logged once in this interval. */
const LOG_INTERVAL_MS = 60_000;
const SENDERS_MAX = 64;
/** The first requests of a peer that does support a witness may be rejected too, so only this rejection is logged. */
export const LOGGED_REJECTION = 10;
/** etcd sends Go's default user agent, and Quorate sends none. */
const MEMBER_USER_AGENT = /^(Go-http-client\/|$)/;

export class WitnessGate {
  readonly #isRaised: () => boolean;
  readonly #clock: Clock;
  readonly #log: Log;
  /** The number of rejections in the current interval, by member ID or address. */
  readonly #rejectionCounts = new Map<string, number>();
  #intervalEndMs = 0;

  /** `isRaised` returns true while peers must support a witness. */
  constructor(isRaised: () => boolean, clock: Clock, log: Log) {
    this.#isRaised = isRaised;
    this.#clock = clock;
    this.#log = log;
  }

  /** While peers must support a witness, tells the caller to declare its support (feature-negotiation.ts). */
  announce(response: ServerResponse): void {
    if (this.#isRaised()) response.setHeader(FEATURES_HEADER, FEATURES);
  }

  /** Returns the response that rejects a request to this route, or null if the request may proceed. */
  rejectionOf(name: RouteName, request: IncomingMessage): HttpResponse | null {
    if (name === "version") {
      // A joining member prints a cluster version that it cannot parse, and exits before it writes a WAL.
      if (!MEMBER_USER_AGENT.test(headerOf(request.headers, "user-agent")) || !this.#lacksSupport(request)) return null;
      this.#countRejection(request, "", 1);
      return json(200, JSON.stringify({ etcdserver: VERSIONS.etcd, etcdcluster: WITNESS_UNSUPPORTED }));
    }
    if (!needsWitnessSupport(name) || this.admits(request)) return null;
    // Members log a rejected Raft request only if the response has one of etcd's texts.
    return text(412, name === "stream" || name === "message" ? "incompatible version\n" : `${WITNESS_UNSUPPORTED}\n`);
  }

  /** Returns false if the sender of this request or response must be kept out. Logs a sender that keeps trying. */
  admits(message: IncomingMessage, id: string = headerOf(message.headers, "x-server-from")): boolean {
    if (!this.#lacksSupport(message)) return true;
    this.#countRejection(message, id, LOGGED_REJECTION);
    return false;
  }

  #lacksSupport({ headers }: IncomingMessage): boolean {
    return this.#isRaised() && !supportsWitness(headers);
  }

  #countRejection({ socket }: IncomingMessage, id: string, loggedCount: number): void {
    const counts = this.#rejectionCounts;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#intervalEndMs) {
      counts.clear();
      this.#intervalEndMs = nowMs + LOG_INTERVAL_MS;
    }
    const address = socket.remoteAddress ?? "";
    const count = (counts.get(id || address) ?? 0) + 1;
    if (count === 1 && counts.size >= SENDERS_MAX) return;
    counts.set(id || address, count);
    if (count !== loggedCount) return;
    const fields = { "remote-peer-id": id, "remote-addr": address, error: WITNESS_UNSUPPORTED };
    this.#log.warn("rejected a peer without witness support", fields);
  }
}
