/**
 * Fences the members of an old cluster. A disaster recovery (`cluster rescue` or `cluster restore`) has replaced the
 * old cluster with this one, but old members may still run and send peer requests. This file rejects those requests.
 * lineage.ts defines the response contents.
 *
 * Old members are fenced even if their certificates have been revoked since, as by a rotation of the CA. Those
 * connections never reach the peer port's router: a separate server handles them, which has no access to data.
 */

import type { TLSSocket } from "node:tls";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, SUPERSEDED_HEADER, SUPERSEDED_TEXT } from "@quorate/lifecycle/identity/compatibility";
import type { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import type { Timers } from "@quorate/platform";
import { PeerHttpServer } from "../http/peer-http-server.ts";
import { type HttpResponse, json } from "../http/responses.ts";
import { urlsOf } from "../peers/dialer.ts";
import { identityRoute } from "../peers/identity-route.ts";
import { formerPeerRouter, type PeerCall } from "../peers/router.ts";
import { ROUTES } from "../peers/routes.ts";

const HEAD_MS = 5000;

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
    identity: identityRoute((question) => (monitor.isRecovered ? monitor.answerUntrusted(question) : null)),
  });
  const server = new PeerHttpServer({ raw }, null, HEAD_MS);
  return (socket) => (monitor.isRecovered ? server.accept(socket, socket, Buffer.alloc(0)) : void socket.destroy());
}
