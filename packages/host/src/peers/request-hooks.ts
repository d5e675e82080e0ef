/**
 * Logs each finished incoming and outgoing peer request at debug level. A Raft message stream counts as one request for
 * as long as it is open.
 */
import type { ClientRequest, IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { type Clock, formatDuration, type Log } from "@quorate/platform";
import { remoteOf } from "../system/sockets.ts";

export class RequestTracker {
  readonly #clock: Clock;
  readonly #log: Log;

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  incoming(request: IncomingMessage, response: ServerResponse): void {
    if (!this.#log.isEnabled("debug")) return;
    const { socket, method = "", url = "" } = request;
    const end = this.#begin("incoming", method, url, remoteOf({ socket }));
    // The request headers have already been read, so they are not counted.
    const traffic = countTraffic(socket);
    response.once("close", () => end(response.headersSent ? response.statusCode : 0, traffic()));
  }

  outgoing(request: ClientRequest, remote: string): void {
    if (!this.#log.isEnabled("debug")) return;
    const end = this.#begin("outgoing", request.method, request.path, remote);
    let status = 0;
    let traffic = (): Traffic => ({ receivedBytes: 0, sentBytes: 0 });
    request.once("socket", (socket) => {
      traffic = countTraffic(socket);
    });
    request.once("response", (response) => {
      status = response.statusCode ?? 0;
    });
    request.once("close", () => end(status, traffic()));
  }

  /** Returns the function that logs the request when it has ended. Its `status` is 0 if there was no response. */
  #begin(direction: string, method: string, target: string, remote: string): (status: number, used: Traffic) => void {
    const startedMs = this.#clock.monotonicMs();
    const path = target.replace(/\?.*$/s, "");
    return (status, used) => {
      const took = formatDuration(this.#clock.monotonicMs() - startedMs);
      this.#log.debug("peer request", { direction, method, path, remote, status, ...used, took });
    };
  }
}

type Traffic = Readonly<Record<"receivedBytes" | "sentBytes", number>>;

/** Returns a function that tells how many bytes the connection has carried since this call. */
function countTraffic(socket: Socket): () => Traffic {
  const { bytesRead, bytesWritten } = socket;
  return () => ({ receivedBytes: socket.bytesRead - bytesRead, sentBytes: socket.bytesWritten - bytesWritten });
}
