/**
 * Responds to health probes on --listen-metrics-urls while the host waits to join a cluster, or converts or repairs its
 * database. Liveness probes succeed, so that the process is not killed, and readiness probes fail.
 */
import type { IncomingMessage, ServerResponse } from "node:http";

export function answerProbe(request: IncomingMessage, response: ServerResponse): void {
  const isLive = /^\/livez([/?]|$)/.test(request.url ?? "");
  // Close the connection, so that the member handles the next probe if it is running by then.
  response.writeHead(isLive ? 200 : 503, { "content-type": "text/plain; charset=utf-8", connection: "close" });
  response.end(
    isLive
      ? "ok\n"
      : "this machine waits to become a member, or is converting or repairing its database; see its log output\n",
  );
}
