/**
 * The routes on which members tell each other which history they have (decision 0014).
 *
 * After a disaster recovery, members of the old cluster may still run. Every request of theirs is fenced, even if their
 * certificates have been revoked since, as by a rotation of the CA. Those connections never reach the peer port's router:
 * a separate server handles them, which has no access to data.
 */
import type { TLSSocket } from "node:tls";
import { type HttpResponse, json, text } from "@quorate/host/http/responses";
import { urlsOf } from "@quorate/host/peers/dialer";
import { SUMMARY_BYTES } from "@quorate/host/peers/limits";
import { ROUTES } from "@quorate/host/peers/routes";
import type { DivergedPeers } from "@quorate/lifecycle";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, idOf, SUPERSEDED_HEADER, SUPERSEDED_TEXT } from "@quorate/lifecycle/identity/compatibility";
import type { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import { INQUIRY_BYTES_MAX, parseIdentityRequest } from "@quorate/lifecycle/identity/identity-protocol";
import { callerSummaryIn, type SplitDetector } from "@quorate/lifecycle/identity/split-brain-detector";
import type { Timers } from "@quorate/platform";
import { PeerHttpServer } from "../http/peer-http-server.ts";
import { formerPeerRouter, jsonHandler, type PeerCall, type RouteHandlers } from "./router.ts";

const HEAD_MS = 5000;

/**
 * By POST to the route `diverged`, a member reports that it holds committed entries which the cluster has lost, and by
 * DELETE, that an operator has merged their writes. The status is 410 if that member was removed.
 */
export function identityHandlers(
  monitor: IdentityMonitor,
  splits: SplitDetector,
  diverged: DivergedPeers,
  { database }: RouteHandlers,
): RouteHandlers {
  return {
    identity: jsonHandler(parseIdentityRequest, INQUIRY_BYTES_MAX, (asked) => monitor.answer(asked)),
    summary: summaryHandler(splits),
    // A member with a corrupt database sends no summary. It asks for an offer by GET, which observers never do.
    database: (call) => {
      const { method, headers } = call.request;
      if (method === "GET")
        splits.heard(headerOf(headers, "x-server-from"), headerOf(headers, "x-peerurls").split(",")[0]!);
      database!(call);
    },
    diverged: ({ request, respond }) => {
      const id = idOf(headerOf(request.headers, "x-server-from"));
      if (id === null) respond(text(400, ""));
      else respond(text(diverged.heard(id, request.method !== "POST") ? 204 : 410, ""));
    },
  };
}

/** Returns the handler with which two clusters exchange their summaries. The caller needs no certificate. */
export function summaryHandler(splits: SplitDetector): (call: PeerCall) => void {
  return jsonHandler(callerSummaryIn, SUMMARY_BYTES, (caller) => splits.answer(caller));
}

/**
 * Returns the response that rejects a request from a member of an old cluster, which a disaster recovery has replaced
 * with this one. Returns null for other callers.
 */
export function supersededResponse(
  monitor: Pick<IdentityMonitor, "noticeFor">,
  { request, path }: PeerCall,
  isTrusted = true,
): HttpResponse | null {
  const { headers } = request;
  const sender = {
    clusterId: headerOf(headers, "x-etcd-cluster-id"),
    memberId: headerOf(headers, "x-server-from"),
    peerUrl: urlsOf([headerOf(headers, "x-peerurls")])?.[0]?.text ?? "",
    position: headerOf(headers, POSITION_HEADER),
  };
  const news = monitor.noticeFor(sender, isTrusted);
  if (news === null) return null;
  if (path === ROUTES.lineage.path) return json(200, JSON.stringify(news));
  return {
    status: request.method === "GET" ? 410 : 403,
    headers: { connection: "close", [SUPERSEDED_HEADER]: JSON.stringify(news) },
    body: `${SUPERSEDED_TEXT}\n`,
  };
}

/** Returns the function that takes over the connection of a member whose certificate is revoked or expired. */
export function formerPeerAcceptor(monitor: IdentityMonitor, timers: Timers): (socket: TLSSocket) => void {
  const raw = formerPeerRouter({
    timers,
    fence: (call) => supersededResponse(monitor, call, false),
    identity: jsonHandler(parseIdentityRequest, INQUIRY_BYTES_MAX, (asked) =>
      monitor.isRecovered ? monitor.answerUntrusted(asked) : null,
    ),
  });
  const server = new PeerHttpServer({ raw }, null, HEAD_MS);
  return (socket) => (monitor.isRecovered ? server.accept(socket, socket, Buffer.alloc(0)) : void socket.destroy());
}
