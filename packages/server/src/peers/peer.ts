/**
 * The connections to one other member, and the routing of messages to them:
 *
 *   MsgSnap ─▶ a dedicated transfer (snapshot-sender.ts)
 *   MsgApp ──▶ the msgapp stream ── if there is none ──┐
 *   others ────────────────────────────────────────────┴─▶ the message stream ── if there is none ──▶ single requests
 *
 * The peer dials both outgoing streams (stream-writer.ts). Its own messages arrive over two streams that we dial
 * (stream-reader.ts).
 */

import type { ClientRequest } from "node:http";
import type { Link } from "@quorate/health";
import { idText, type ServiceUrl } from "@quorate/membership";
import type { Timer } from "@quorate/platform";
import { type Message, MessageType, messageTypeName, type NodeId } from "@quorate/raft";
import { readSmallBody } from "./dialer.ts";
import { CLOCK_DRIFT_MS, PROBE_INTERVAL_MS, PROBE_WARN_MS } from "./limits.ts";
import { AppendEncoder, type EncodedEntries, MessageEncoder } from "./message-frames.ts";
import { Pipeline } from "./pipeline.ts";
import { ProbeResults } from "./probe-results.ts";
import { ROUTES } from "./routes.ts";
import { StreamReader } from "./stream-reader.ts";
import { StreamWriter } from "./stream-writer.ts";
import { PeerStatus, type TransportDeps, UrlPicker } from "./transport-deps.ts";

export class Peer {
  readonly id: NodeId;
  readonly status: PeerStatus;
  readonly picker: UrlPicker;
  readonly pipeline: Pipeline;
  readonly appendWriter: StreamWriter;
  readonly messageWriter: StreamWriter;
  readonly #deps: TransportDeps;
  readonly #appendReader: StreamReader;
  readonly #messageReader: StreamReader;
  readonly #prober: Prober;

  constructor(id: NodeId, urls: readonly ServiceUrl[], deps: TransportDeps, encoded: EncodedEntries) {
    this.id = id;
    this.#deps = deps;
    this.status = new PeerStatus(id, deps);
    this.picker = new UrlPicker(urls);
    this.pipeline = new Pipeline(id, deps, this.status, this.picker);
    this.appendWriter = new StreamWriter("stream MsgApp v2", id, deps, this.status, () => new AppendEncoder(encoded));
    this.messageWriter = new StreamWriter("stream Message", id, deps, this.status, () => new MessageEncoder());
    this.#appendReader = new StreamReader("stream MsgApp v2", id, deps, this.status, this.picker);
    this.#messageReader = new StreamReader("stream Message", id, deps, this.status, this.picker);
    this.#prober = new Prober(id, deps, this.picker);
  }

  /** The status of the connection to this peer, according to the latest probes. */
  get link(): Link {
    return this.#prober.results.link(idText(this.id), this.status.activeSinceMs !== null);
  }

  /**
   * Queues any message except a MsgSnap. If the queue is full, the message is dropped and the peer is reported to Raft
   * as unreachable.
   */
  send(message: Message): void {
    const isTaken =
      message.type === MessageType.App && this.appendWriter.checkAttached()
        ? this.appendWriter.offer(message)
        : this.messageWriter.checkAttached()
          ? this.messageWriter.offer(message)
          : this.pipeline.offer(message);
    if (!isTaken) dropped(message, this.status, this.#deps);
  }

  flush(): void {
    this.appendWriter.flush();
    this.messageWriter.flush();
  }

  heartbeat(): void {
    this.appendWriter.heartbeat();
    this.messageWriter.heartbeat();
  }

  closeStalled(): void {
    this.appendWriter.closeIfStalled();
    this.messageWriter.closeIfStalled();
  }

  /** Updates the peer's URLs. Returns false if they have not changed. */
  move(urls: readonly ServiceUrl[]): boolean {
    if (!this.picker.update(urls)) return false;
    this.#appendReader.follow();
    this.#messageReader.follow();
    return true;
  }

  /** Closes the open streams in both directions. They will be redialed. */
  disconnect(): void {
    this.#appendReader.disconnect();
    this.#messageReader.disconnect();
    this.appendWriter.close();
    this.messageWriter.close();
  }

  stop(): void {
    this.#prober.stop();
    this.#appendReader.stop();
    this.#messageReader.stop();
    this.appendWriter.close();
    this.messageWriter.close();
    this.pipeline.stop();
    this.status.end();
  }
}

/** A sender that is not (yet) in our member list. Messages to it are sent as individual requests. */
export class Remote {
  readonly #deps: TransportDeps;
  readonly #status: PeerStatus;
  readonly #pipeline: Pipeline;

  constructor(id: NodeId, urls: readonly ServiceUrl[], deps: TransportDeps) {
    this.#deps = deps;
    this.#status = new PeerStatus(id, deps);
    this.#pipeline = new Pipeline(id, deps, this.#status, new UrlPicker(urls));
  }

  send(message: Message): void {
    if (!this.#pipeline.offer(message)) dropped(message, this.#status, this.#deps);
  }

  stop(): void {
    this.#pipeline.stop();
    this.#status.end();
  }
}

function dropped(message: Message, status: PeerStatus, { local, log, metrics, events }: TransportDeps): void {
  log.warn("dropped internal Raft message since sending buffer is full", {
    "message-type": messageTypeName(message.type),
    "local-member-id": idText(local.memberId),
    from: idText(message.from),
    "remote-peer-id": idText(message.to),
    "remote-peer-active": status.activeSinceMs !== null,
  });
  metrics.of(message.to).sendFailures.add();
  events.unreachable(message.to);
}

/**
 * Probes a peer every few seconds for liveness and clock skew. The results only feed the log, the metrics and the
 * member's status report. The round-trip time is measured from when the connection is established.
 */
class Prober {
  readonly results: ProbeResults = new ProbeResults();
  readonly #peer: NodeId;
  readonly #deps: TransportDeps;
  readonly #picker: UrlPicker;
  #request: ClientRequest | null = null;
  #next: Timer;
  #warnedMs = Number.NEGATIVE_INFINITY;
  /** Why the previous probe failed, or null. Only the second failure in a row is logged. */
  #failure: string | null = null;

  constructor(peer: NodeId, deps: TransportDeps, picker: UrlPicker) {
    this.#peer = peer;
    this.#deps = deps;
    this.#picker = picker;
    this.#next = deps.timers.after(PROBE_INTERVAL_MS, () => this.#probe());
  }

  stop(): void {
    this.#next.cancel();
    const request = this.#request;
    this.#request = null;
    request?.destroy();
  }

  #probe(): void {
    const { clock, dialer, timeouts, timers } = this.#deps;
    this.#next = timers.after(PROBE_INTERVAL_MS, () => {
      this.#request?.destroy(new Error("i/o timeout"));
      this.#probe();
    });
    let startedMs = clock.monotonicMs();
    const request = dialer.request(this.#picker.pick(), { method: "GET", path: ROUTES.probe.path, headers: {} });
    this.#request = request;
    const finish = (failure: string | null, theirMs: number): void => {
      if (this.#request !== request) return;
      this.#request = null;
      this.#finished(failure, theirMs, clock.monotonicMs() - startedMs);
    };
    request.on("socket", (socket) => {
      const connected = (): void => {
        startedMs = clock.monotonicMs();
      };
      socket.once("connect", connected);
      socket.once("secureConnect", connected);
    });
    request.on("error", (error) => finish(error.message, Number.NaN));
    request.on("close", () => finish("connection closed", Number.NaN));
    request.on("response", (response) => {
      readSmallBody(response, { idleTimeoutMs: timeouts.readMs }, (body) => {
        if (response.statusCode !== 200) finish(`unexpected http status ${response.statusCode}`, Number.NaN);
        else finish(null, timeIn(body?.toString("utf8") ?? ""));
        if (body === null) response.destroy();
      });
    });
    request.end();
  }

  #finished(failure: string | null, theirMs: number, roundTripMs: number): void {
    const { clock, log, metrics } = this.#deps;
    const fields = {
      "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE",
      "remote-peer-id": idText(this.#peer),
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
      metrics.of(this.#peer).roundTripSeconds.observe(roundTripMs / 1000);
      const aheadMs = theirMs - (clock.wallMs() - roundTripMs / 2);
      this.results.answered(roundTripMs, aheadMs);
      const driftMs = Math.abs(aheadMs);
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
