/**
 * Reads one of the two message streams from a peer: we send a GET, and the messages arrive in an endless response body.
 * A broken stream is redialed.
 *
 *   dialing ──200──▶ reading ── EOF, error, idle timeout, malformed frame ──▶ waiting ── backoff ──▶ dialing
 *       └── rejected or unreachable: select the peer's next URL ─────────────▶ waiting
 *
 * Only status 410 means that this member was removed from the cluster. All other rejections may be temporary.
 */

import type { ClientRequest, IncomingMessage } from "node:http";
import { readSmallBody } from "@quorate/host/peers/dialer";
import { LACKED_FEATURES, lackedFeatures } from "@quorate/host/peers/feature-negotiation";
import { DIAL_INTERVAL_MS, REMOVED_INTERVAL_MS } from "@quorate/host/peers/limits";
import type { ResponseSocket } from "@quorate/host/peers/response-socket";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, requestHeaders, SUPERSEDED_HEADER, servesStreams } from "@quorate/lifecycle/identity/compatibility";
import { DUPLICATE_HEADER, decodeClaim, IDENTITY_HEADER, urlIn } from "@quorate/lifecycle/identity/identity-header";
import type { Counter } from "@quorate/member";
import { idText, type ServiceUrl } from "@quorate/membership";
import { Backoff, type LogFields, type Timer } from "@quorate/platform";
import { MalformedMessage } from "@quorate/raft";
import { AppendDecoder, type FrameDecoder, isLinkHeartbeat, MalformedFrame, MessageDecoder } from "./message-frames.ts";
import { FrameTooLarge } from "./receive-buffer.ts";
import type { PeerLink, StreamKind, TransportDeps } from "./transport-deps.ts";

const PATHS: Readonly<Record<StreamKind, string>> = {
  "stream MsgApp v2": "/raft/stream/msgapp/",
  "stream Message": "/raft/stream/message/",
};
/** A rejected dial costs both sides a TLS handshake, and the rejections may go on for days. */
const BACKOFF = new Backoff({ minMs: DIAL_INTERVAL_MS, maxMs: 1000 });

export class StreamReader {
  readonly #kind: StreamKind;
  readonly #deps: TransportDeps;
  readonly #link: PeerLink;
  readonly #receivedBytes: Counter;
  #request: ClientRequest | null = null;
  /** The URL of the current request, or null before the first dial. */
  #dialled: ServiceUrl | null = null;
  #retry: Timer | null = null;
  #idleTimer: Timer | null = null;
  #dialledMs = Number.NEGATIVE_INFINITY;
  #lastActivityMs = 0;
  /** The number of dials since the backoff was last reset. */
  #dialCount = 0;
  /**
   * Called when the current request fails or closes. It reports a failed dial until the stream is open, and a lost
   * stream afterwards.
   */
  #onEnd: (reason: string) => void = () => {};
  /** True if the current request's stream is open and the peer's identity has been verified. */
  #isOpen = false;
  #isStopped = false;

  constructor(kind: StreamKind, link: PeerLink) {
    this.#kind = kind;
    this.#link = link;
    this.#deps = link.deps;
    this.#receivedBytes = link.deps.metrics.receivedBytes(link.id);
    this.#retryLater();
  }

  /** The monotonic time at which bytes last arrived on the open stream; -Infinity while it is not open. */
  get heardMs(): number {
    return this.#isOpen ? this.#lastActivityMs : Number.NEGATIVE_INFINITY;
  }

  stop(): void {
    this.#isStopped = true;
    this.#retry?.cancel();
    this.#idleTimer?.cancel();
    this.#request?.destroy();
    this.#request = null;
    this.#noteClosed();
  }

  /** Closes the stream if it is open, and dials again. */
  disconnect(): void {
    if (this.#isOpen) this.#endOf(this.#request!, "another process answers as the member");
  }

  /** Call when the peer's URLs have changed. Closes and redials the stream if its URL is not one of them. */
  follow(): void {
    const request = this.#request;
    if (request === null || this.#link.has(this.#dialled!)) return;
    this.#ended(request);
    request.destroy();
  }

  /**
   * True if a stream from this peer has been open at some time since we last reported that the peer's process had
   * exited.
   */
  #wasRead = false;

  #dial(): void {
    const { clock, dialer, gate, local, log, position } = this.#deps;
    const url = this.#link.pick();
    this.#dialled = url;
    this.#dialledMs = clock.monotonicMs();
    this.#dialCount++;
    if (log.isEnabled("debug")) {
      log.debug("dial stream reader", { from: idText(local.memberId), to: idText(this.#link.id), address: url.text });
    }
    const { request, answer } = dialer.stream(url, {
      method: "GET",
      path: PATHS[this.#kind] + idText(local.memberId),
      headers: {
        ...requestHeaders(local),
        "X-Raft-To": idText(this.#link.id),
        ...(position && { [POSITION_HEADER]: position() }),
      },
    });
    this.#request = request;
    // The idle timeout starts at the dial, because a peer may accept the connection and never respond.
    this.#lastActivityMs = this.#dialledMs;
    this.#onEnd = (reason) => this.#failed(request, url, reason);
    request.on("error", (error: NodeJS.ErrnoException) => {
      // One stream keeps dialing an absent peer often, which tells a machine without its disk that it was a member.
      const isAbsent = error.syscall !== undefined || error instanceof AggregateError;
      if (isAbsent && this.#kind === "stream Message") this.#dialCount = 0;
      if (error.code === "ECONNREFUSED" && this.#wasRead) {
        this.#wasRead = false;
        this.#deps.events.gone(this.#link.id);
      }
      this.#endOf(request, error.message);
    });
    request.on("close", () => this.#endOf(request, "connection closed"));
    request.on("socket", (socket) => {
      const noteActivity = (): void => {
        this.#lastActivityMs = clock.monotonicMs();
      };
      socket.once("connect", noteActivity);
      socket.once("secureConnect", noteActivity);
    });
    request.on("response", (response) => {
      this.#lastActivityMs = clock.monotonicMs();
      if (this.#request !== request) return;
      const claim = headerOf(response.headers, IDENTITY_HEADER);
      if (lackedFeatures(request, response)) {
        this.#failed(request, url, LACKED_FEATURES);
      } else if (response.statusCode !== 200 || !servesStreams(response.headers) || !isChunked(response)) {
        gate?.dialRejected(url.text, claim, urlIn(headerOf(response.headers, DUPLICATE_HEADER)) ?? "");
        answer.leaveBody();
        this.#rejected(request, url, response);
      } else if (!this.#deps.witnessGate.admits(response, idText(this.#link.id))) {
        this.#failed(request, url, "the peer does not support a witness");
      } else if (gate?.acceptsStream(this.#link.id, claim, url.text) === false) {
        this.#failed(request, url, "a clone of the member responds, or a member with another history ID");
      } else {
        this.#isOpen = true;
        // While verifying the peer's identity, we may have learned a new URL for the peer, which cancels this request.
        // Read only if the request is still current.
        if (this.#request === request) this.#read(request, response, answer);
        else this.#noteClosed();
      }
    });
    request.end();
    this.#watchIdleTime(request, url, this.#deps.timeouts.readMs);
  }

  #watchIdleTime(request: ClientRequest, url: ServiceUrl, afterMs: number): void {
    const { readMs } = this.#deps.timeouts;
    this.#idleTimer?.cancel();
    this.#idleTimer = this.#deps.timers.after(afterMs, () => {
      const idleMs = this.#deps.clock.monotonicMs() - this.#lastActivityMs;
      const isConnecting = request.socket === null || request.socket.connecting;
      if (isConnecting || idleMs < readMs) {
        // Not timed out yet, so restart the timer. While the socket is still connecting, the dialer's connect timeout
        // applies instead.
        this.#watchIdleTime(request, url, isConnecting ? readMs : readMs - idleMs);
      } else {
        // After a pause of this process, timers run before sockets are read. What the peer has sent meanwhile may include
        // proposals, which nobody resends, so look again when the sockets have been read.
        const { timers, clock } = this.#deps;
        timers.nextTurn(() => {
          if (this.#request !== request) return;
          if (clock.monotonicMs() - this.#lastActivityMs < readMs) this.#watchIdleTime(request, url, readMs);
          else request.destroy(new Error("i/o timeout"));
        });
      }
    });
  }

  #read(request: ClientRequest, response: IncomingMessage, answer: ResponseSocket): void {
    const { clock, local, log } = this.#deps;
    const decoder: FrameDecoder =
      this.#kind === "stream Message" ? new MessageDecoder() : new AppendDecoder(local.memberId, this.#link.id);
    this.#link.activate();
    this.#wasRead = true;
    this.#dialCount = 0;
    log.info("established TCP streaming connection with remote peer", this.#fields());
    this.#onEnd = (error) => {
      if (!this.#ended(request)) return;
      log.warn("lost TCP streaming connection with remote peer", { ...this.#fields(), error });
      // A peer that closes the response cleanly is still alive.
      if (error !== "EOF") this.#link.deactivate(`read ${this.#kind}`, error);
      request.destroy();
    };
    response.on("error", (error) => this.#endOf(request, error.message));
    answer.takeBody({
      received: (piece) => {
        this.#lastActivityMs = clock.monotonicMs();
        this.#receivedBytes.add(piece.length);
        decoder.push(piece);
        const problem = this.#deliver(decoder, request);
        if (problem !== null) this.#endOf(request, problem);
        return this.#request === request;
      },
      ended: (reason) => this.#endOf(request, reason),
    });
  }

  /**
   * Delivers all completely received messages. Returns null, or the reason why the rest of the stream cannot be
   * decoded.
   */
  #deliver(decoder: FrameDecoder, request: ClientRequest): string | null {
    while (this.#request === request) {
      let message: ReturnType<FrameDecoder["next"]>;
      try {
        message = decoder.next();
      } catch (error) {
        if (error instanceof MalformedMessage || error instanceof MalformedFrame || error instanceof FrameTooLarge) {
          return error.message;
        }
        throw error;
      }
      if (message === null) return null;
      if (!isLinkHeartbeat(message)) this.#deps.events.received(message, this.#link.id);
    }
    return null;
  }

  #rejected(request: ClientRequest, url: ServiceUrl, response: IncomingMessage): void {
    const { gate, events, timeouts } = this.#deps;
    readSmallBody(response, { idleTimeoutMs: timeouts.readMs }, (body) => {
      if (this.#request !== request) return;
      this.#failed(request, url, this.#reasonOf(response, body?.toString("utf8").trimEnd() ?? ""));
      if (response.statusCode !== 410) return;
      const claim = decodeClaim(headerOf(response.headers, IDENTITY_HEADER), url.text);
      events.streamRejected(this.#link.id, headerOf(response.headers, SUPERSEDED_HEADER));
      events.removedFromCluster(this.#link.id, gate?.isOtherHistory(claim) === true);
      this.#retryAfter(REMOVED_INTERVAL_MS);
    });
  }

  /** Describes the rejection of a dial, and logs one that shows a misconfiguration. */
  #reasonOf({ statusCode: status, headers }: IncomingMessage, text: string): string {
    const { local, log } = this.#deps;
    if (status === 412 && text === "incompatible version") {
      const message = "request sent was ignored by remote peer due to server version incompatibility";
      log.warn(message, { ...this.#fields(), error: text });
    } else if (status === 412 && text === "cluster ID mismatch") {
      log.warn("request sent was ignored by remote peer due to cluster ID mismatch", {
        ...this.#fields(),
        "remote-peer-cluster-id": headerOf(headers, "x-etcd-cluster-id"),
        "local-member-cluster-id": idText(local.clusterId),
        error: text,
      });
    }
    if (status === 200) return "unsupported stream type";
    if (status === 404) return `peer ${idText(this.#link.id)} failed to find local node ${idText(local.memberId)}`;
    if (status === 410) return "the member has been permanently removed from the cluster";
    return status === 409 || status === 412 ? text : `unhandled http status ${status}`;
  }

  #failed(request: ClientRequest, url: ServiceUrl, reason: string): void {
    if (!this.#ended(request)) return;
    this.#link.unreachable(url);
    this.#link.deactivate(`dial ${this.#kind}`, reason);
    request.destroy();
  }

  #endOf(request: ClientRequest, reason: string): void {
    if (this.#request === request) this.#onEnd(reason);
  }

  /** Marks the request as finished and schedules the next dial. Returns false if the request had already finished. */
  #ended(request: ClientRequest): boolean {
    if (this.#request !== request) return false;
    this.#request = null;
    this.#noteClosed();
    this.#idleTimer?.cancel();
    this.#retryLater();
    return true;
  }

  #noteClosed(): void {
    if (this.#isOpen) this.#deps.gate?.streamClosed(this.#link.id);
    this.#isOpen = false;
  }

  #retryLater(): void {
    const intervalMs = BACKOFF.delayMs(Math.max(1, this.#dialCount));
    this.#retryAfter(Math.max(0, this.#dialledMs + intervalMs - this.#deps.clock.monotonicMs()));
  }

  #retryAfter(waitMs: number): void {
    // The handler of an event that this reader has just reported may have stopped it.
    if (this.#isStopped) return;
    this.#retry?.cancel();
    this.#retry = this.#deps.timers.after(waitMs, () => this.#dial());
  }

  #fields(): LogFields {
    return { "stream-reader-type": this.#kind, ...this.#link.fields };
  }
}

/** True if the body uses chunked encoding, as every response without a Content-Length does. */
function isChunked({ headers }: IncomingMessage): boolean {
  return headers["transfer-encoding"]?.toLowerCase() === "chunked";
}
