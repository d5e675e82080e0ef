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
import { ioTimeout, type Timer } from "@quorate/platform";
import { type Message, MessageType } from "@quorate/raft";
import { whenAnswered, whenConnected } from "./dialer.ts";
import { CLOCK_DRIFT_MS, PROBE_INTERVAL_MS, PROBE_WARN_MS, PROBES_PER_HANDSHAKE } from "./limits.ts";
import { AppendEncoder, type EncodedEntries, MessageEncoder } from "./message-frames.ts";
import { Pipeline } from "./pipeline.ts";
import { ProbeResults } from "./probe-results.ts";
import { ROUTES } from "./routes.ts";
import { StreamReader } from "./stream-reader.ts";
import { StreamWriter } from "./stream-writer.ts";
import type { PeerLink } from "./transport-deps.ts";

export class Peer {
  readonly link: PeerLink;
  readonly appendWriter: StreamWriter;
  readonly messageWriter: StreamWriter;
  readonly #pipeline: Pipeline;
  readonly #readers: readonly StreamReader[];
  readonly #prober: Prober;

  constructor(link: PeerLink, encoded: EncodedEntries) {
    this.link = link;
    this.#pipeline = new Pipeline(link);
    this.appendWriter = new StreamWriter("stream MsgApp v2", link, () => new AppendEncoder(encoded));
    this.messageWriter = new StreamWriter("stream Message", link, () => new MessageEncoder());
    this.#readers = [new StreamReader("stream MsgApp v2", link), new StreamReader("stream Message", link)];
    this.#prober = new Prober(link);
  }

  /** The status of the connection to this peer, according to the latest probes. */
  get status(): Link {
    return this.#prober.results.link(idText(this.link.id), this.link.activeSinceMs !== null);
  }

  /**
   * Queues any message except a MsgSnap. If the queue is full, the message is dropped and the peer is reported to Raft
   * as unreachable.
   */
  send(message: Message): void {
    const isAppend = message.type === MessageType.App && this.appendWriter.checkAttached();
    if (!isAppend && !this.messageWriter.checkAttached()) this.#pipeline.send(message);
    else if (!(isAppend ? this.appendWriter : this.messageWriter).offer(message)) this.link.dropped(message);
  }

  flush(): void {
    this.appendWriter.flush();
    this.messageWriter.flush();
  }

  heartbeat(): void {
    this.appendWriter.heartbeat();
    this.messageWriter.heartbeat();
  }

  /**
   * Activates the link if all four streams are open, and the peer has written to both of its streams since the last
   * failure. A POST can fail while the streams stay open, and then nothing else would ever activate the link.
   */
  recheck(): void {
    const isWriting = this.appendWriter.checkAttached() && this.messageWriter.checkAttached();
    if (isWriting && this.#readers.every(({ heardMs }) => heardMs > this.link.failedMs)) this.link.activate();
  }

  closeStalled(): void {
    this.appendWriter.closeIfStalled();
    this.messageWriter.closeIfStalled();
  }

  /** Updates the peer's URLs. Returns false if they have not changed. */
  move(urls: readonly ServiceUrl[]): boolean {
    if (!this.link.update(urls)) return false;
    for (const reader of this.#readers) reader.follow();
    return true;
  }

  /** Closes the open streams in both directions. They will be redialed. */
  disconnect(): void {
    for (const reader of this.#readers) reader.disconnect();
    this.appendWriter.close();
    this.messageWriter.close();
  }

  stop(): void {
    this.#prober.stop();
    for (const reader of this.#readers) reader.stop();
    this.appendWriter.close();
    this.messageWriter.close();
    this.#pipeline.stop();
  }
}

/**
 * Probes a peer every few seconds for liveness and clock skew. The results only feed the log, the metrics and the
 * member's status report. The round-trip time is measured from when the connection is established.
 */
class Prober {
  readonly results: ProbeResults = new ProbeResults();
  readonly #link: PeerLink;
  #request: ClientRequest | null = null;
  #next: Timer;
  #count = 0;
  #warnedMs = Number.NEGATIVE_INFINITY;
  /** Why the previous probe failed, or null. Only the second failure in a row is logged. */
  #failure: string | null = null;

  constructor(link: PeerLink) {
    this.#link = link;
    this.#next = link.deps.timers.after(PROBE_INTERVAL_MS, () => this.#probe());
  }

  stop(): void {
    this.#next.cancel();
    const request = this.#request;
    this.#request = null;
    request?.destroy();
  }

  #probe(): void {
    const { clock, dialer, timeouts, timers } = this.#link.deps;
    this.#next = timers.after(PROBE_INTERVAL_MS, () => this.#probe());
    if (this.#request !== null) return;
    let startedMs = clock.monotonicMs();
    const url = this.#link.pick();
    // Only a new connection tells whether the streams could be dialed, which a bad certificate would prevent.
    const isInDoubt = this.#link.activeSinceMs === null || this.#failure !== null;
    const pool = ++this.#count % PROBES_PER_HANDSHAKE !== 0 && !isInDoubt && { agent: dialer.sharedPool(url) };
    const request = dialer.request(url, { method: "GET", path: ROUTES.probe.path, headers: {}, ...pool });
    this.#request = request;
    const limit = (): Timer => ioTimeout(timers, timeouts.readMs, () => request.destroy(new Error("i/o timeout")));
    let timer = limit();
    whenConnected(request, () => {
      timer.cancel();
      [startedMs, timer] = [clock.monotonicMs(), limit()];
    });
    whenAnswered(request, timeouts.readMs, (response, text) => {
      timer.cancel();
      if (this.#request !== request) return;
      this.#request = null;
      const roundTripMs = clock.monotonicMs() - startedMs;
      if (response instanceof Error) return this.#finished(response.message, Number.NaN, roundTripMs);
      const failure = response.statusCode === 200 ? null : `unexpected http status ${response.statusCode}`;
      this.#finished(failure, timeIn(text), roundTripMs);
    });
    request.end();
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
