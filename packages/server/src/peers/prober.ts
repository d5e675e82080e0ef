/**
 * Sends the probes that the member asks for (member/src/fitness/link-probes.ts). Their round-trip times and the peer's
 * clock skew also feed the log, the metrics and the status report. A round trip is measured from when the connection is
 * established.
 */
import type { ClientRequest } from "node:http";
import { whenAnswered, whenConnected } from "@quorate/host/peers/dialer";
import { CLOCK_DRIFT_MS, PROBE_WARN_MS } from "@quorate/host/peers/limits";
import { ROUTES } from "@quorate/host/peers/routes";
import type { Probe, ProbeOutcome } from "@quorate/member";
import { idText } from "@quorate/membership";
import { ioTimeout, type Timer } from "@quorate/platform";
import { ProbeResults } from "./probe-results.ts";
import type { PeerLink } from "./transport-deps.ts";
import { vitalsHeaders, vitalsIn } from "./vitals-header.ts";

export class Prober {
  readonly results: ProbeResults = new ProbeResults();
  readonly #link: PeerLink;
  #request: ClientRequest | null = null;
  #warnedMs = Number.NEGATIVE_INFINITY;
  /** Why the previous probe failed, or null. Only the second failure in a row is logged. */
  #failure: string | null = null;

  constructor(link: PeerLink) {
    this.#link = link;
  }

  /** Cancels the probe in progress, without calling back. */
  stop(): void {
    const request = this.#request;
    this.#request = null;
    request?.destroy();
  }

  /** Implements `PeerNetwork.probe`. Connecting, the TLS handshake and the response may each take the read timeout. */
  probe(probe: Probe, done: (outcome: ProbeOutcome) => void): void {
    const { clock, local, timeouts, timers } = this.#link.deps;
    const request = this.#requestOf(probe);
    this.#request = request;

    const limit = (): Timer => ioTimeout(timers, timeouts.readMs, () => request.destroy(new ProbeTimeout()));
    let timer = limit();
    let startedMs = clock.monotonicMs();
    let hasConnected = false;
    whenConnected(request, () => {
      timer.cancel();
      timer = limit();
      startedMs = clock.monotonicMs();
      hasConnected = true;
    });

    whenAnswered(request, timeouts.readMs, (response, text) => {
      timer.cancel();
      if (this.#request !== request) return;
      this.#request = null;

      const roundTripMs = clock.monotonicMs() - startedMs;
      if (response instanceof Error) {
        this.#finished(response.message, Number.NaN, roundTripMs);
        done(outcomeOf(response, hasConnected || request.reusedSocket));
      } else if (response.statusCode !== 200) {
        this.#finished(`unexpected http status ${response.statusCode}`, Number.NaN, roundTripMs);
        done({ kind: "failed" });
      } else {
        const received = vitalsIn(response.headers, local.clusterId);
        this.#finished(null, timeIn(text), roundTripMs);
        done({ kind: "answered", roundTripMs, vitals: received?.from === this.#link.id ? received.vitals : null });
      }
    });
    request.end();
  }

  #requestOf({ vitals, isOnNewConnection, isPadded }: Probe): ClientRequest {
    const { dialer, local } = this.#link.deps;
    const url = this.#link.pick();
    const headers = vitalsHeaders(local, vitals, isPadded);

    // Only a new connection tells whether the streams could be dialed, which a bad certificate would prevent.
    const mayReuse = !isOnNewConnection && this.#link.activeSinceMs !== null;
    const pool = mayReuse && { agent: dialer.sharedPool(url) };
    return dialer.request(url, { method: "GET", path: ROUTES.probe.path, headers, ...pool });
  }

  #finished(failure: string | null, theirMs: number, roundTripMs: number): void {
    const { clock, log } = this.#link.deps;
    const fields = {
      "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE",
      "remote-peer-id": idText(this.#link.id),
      rtt: `${roundTripMs.toFixed(3)}ms`,
    };
    const nowMs = clock.monotonicMs();
    const mayWarn = nowMs - this.#warnedMs >= PROBE_WARN_MS;
    if (failure !== null) {
      this.results.failed();
      if (this.#failure !== null && mayWarn) {
        this.#warnedMs = nowMs;
        log.warn("prober detected unhealthy status", { ...fields, error: failure });
      }
    } else {
      this.#link.series.roundTripSeconds.observe(roundTripMs / 1000);
      const aheadMs = theirMs - (clock.wallMs() - roundTripMs / 2);
      this.results.answered(roundTripMs, aheadMs);
      // The peer may have read its clock at any point in the round trip.
      const driftMs = Math.abs(aheadMs) - roundTripMs / 2;
      if (driftMs > CLOCK_DRIFT_MS && mayWarn) {
        this.#warnedMs = nowMs;
        log.warn("prober found high clock drift", { ...fields, "clock-drift": `${(driftMs / 1000).toFixed(3)}s` });
      }
    }
    this.#failure = failure;
  }
}

/** Parses the peer's wall-clock time from a probe response. Returns NaN if the response has none. */
function timeIn(body: string): number {
  return Date.parse(/"Now":"([^"]*)"/.exec(body)?.[1] ?? "");
}

class ProbeTimeout extends Error {
  constructor() {
    super("i/o timeout");
  }
}

function outcomeOf(error: NodeJS.ErrnoException, hasConnected: boolean): ProbeOutcome {
  if (hasConnected) return { kind: error instanceof ProbeTimeout ? "unanswered" : "failed" };

  // ENOENT is how a Unix socket says that nothing listens.
  const isRefused = error.code === "ECONNREFUSED" || error.code === "ENOENT";
  return { kind: isRefused ? "refused" : "unconnected" };
}
