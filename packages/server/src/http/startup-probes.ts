/** What --listen-metrics-urls answer while a machine waits to become a member, or converts or mends its database: it lives, so nobody has to kill it, and is not ready. */
import type { IncomingMessage, ServerResponse } from "node:http";

export function answerProbe(request: IncomingMessage, response: ServerResponse): void {
  const isLive = /^\/livez([/?]|$)/.test(request.url ?? "");
  // The member answers the next request, if it is there by then.
  response.writeHead(isLive ? 200 : 503, { "content-type": "text/plain; charset=utf-8", connection: "close" });
  response.end(
    isLive ? "ok\n" : "this machine waits to become a member, or converts or mends its database; its log says more\n",
  );
}
