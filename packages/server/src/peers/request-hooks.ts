/**
 * Reports incoming and outgoing peer requests to hooks, such as a tracer's, and to the debug log. A Raft message stream
 * counts as one request for as long as it is open.
 *
 *    peerRouter ◀─ incoming ── a member      Dialer ── outgoing ─▶ a member
 *        └──────────── requestStarted … requestEnded ────┘
 */
import type { ClientRequest, IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Clock, Log } from "@quorate/platform";
import { formatDuration } from "@quorate/platform";
import { remoteOf } from "../system/sockets.ts";

export interface PeerRequest {
  readonly direction: "incoming" | "outgoing";
  readonly method: string;
  /** The URL path, without the query string. */
  readonly path: string;
  /** The remote address of an incoming request, or the target URL of an outgoing one. */
  readonly remote: string;
  /** The start time, on the monotonic clock. */
  readonly startedMs: number;
  /** The HTTP status of the response, or 0 while there is no response. */
  readonly status: number;
  /** The bytes received on the connection since the request started, including headers. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  /** Storage for the hooks' own state, such as a tracing span. */
  trace: unknown;
}

/** Hooks that observe peer requests. They are called synchronously, must be quick and must not throw. */
export interface PeerHooks {
  requestStarted?(request: PeerRequest): void;
  /** Called once, whether the request succeeded or failed. `status` is 0 if there was no response. */
  requestEnded?(request: PeerRequest, endedMs: number): void;
}

/** Calls the hooks, if any, when a request starts and finishes, and logs each finished request at debug level. */
export class RequestTracker {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #hooks: PeerHooks | null;

  constructor(clock: Clock, log: Log, hooks: PeerHooks | null) {
    this.#clock = clock;
    this.#log = log;
    this.#hooks = hooks;
  }

  get isTracking(): boolean {
    return this.#hooks !== null || this.#log.isEnabled("debug");
  }

  incoming(request: IncomingMessage, response: ServerResponse): void {
    if (!this.isTracking) return;
    const { socket, method = "", url = "" } = request;
    const tracked = this.#begin("incoming", method, url, remoteOf({ socket }));
    // Start counting the socket's bytes. The request headers have already been read, so they are not counted.
    tracked.over(socket);
    response.once("close", () => {
      tracked.status = response.headersSent ? response.statusCode : 0;
      this.#end(tracked);
    });
  }

  outgoing(request: ClientRequest, remote: string): void {
    if (!this.isTracking) return;
    const tracked = this.#begin("outgoing", request.method, request.path, remote);
    request.once("socket", (socket) => tracked.over(socket));
    request.once("response", (response) => {
      tracked.status = response.statusCode ?? 0;
    });
    request.once("close", () => this.#end(tracked));
  }

  #begin(direction: PeerRequest["direction"], method: string, target: string, remote: string): TrackedRequest {
    const path = target.replace(/\?.*$/s, "");
    const request = new TrackedRequest(direction, method, path, remote, this.#clock.monotonicMs());
    this.#hooks?.requestStarted?.(request);
    return request;
  }

  #end(request: TrackedRequest): void {
    const endedMs = this.#clock.monotonicMs();
    this.#hooks?.requestEnded?.(request, endedMs);
    if (!this.#log.isEnabled("debug")) return;
    const { direction, method, path, remote, status, receivedBytes, sentBytes, startedMs } = request;
    const took = formatDuration(endedMs - startedMs);
    this.#log.debug("peer request", { direction, method, path, remote, status, receivedBytes, sentBytes, took });
  }
}

class TrackedRequest implements PeerRequest {
  readonly direction: PeerRequest["direction"];
  readonly method: string;
  readonly path: string;
  readonly remote: string;
  readonly startedMs: number;
  status = 0;
  trace: unknown = undefined;
  #socket: Socket | null = null;
  /** The connection's byte counters when this request started. */
  #readBefore = 0;
  #writtenBefore = 0;

  constructor(direction: PeerRequest["direction"], method: string, path: string, remote: string, startedMs: number) {
    this.direction = direction;
    this.method = method;
    this.path = path;
    this.remote = remote;
    this.startedMs = startedMs;
  }

  get receivedBytes(): number {
    return this.#socket === null ? 0 : this.#socket.bytesRead - this.#readBefore;
  }

  get sentBytes(): number {
    return this.#socket === null ? 0 : this.#socket.bytesWritten - this.#writtenBefore;
  }

  over(socket: Socket): void {
    this.#socket = socket;
    this.#readBefore = socket.bytesRead;
    this.#writtenBefore = socket.bytesWritten;
  }
}
