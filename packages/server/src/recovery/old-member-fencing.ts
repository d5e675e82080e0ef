/**
 * Fences the members of an old cluster. A disaster recovery (`cluster rescue` or `cluster restore`) has replaced the
 * old cluster with this one, but old members may still run and send peer requests. This file rejects those requests.
 * lineage.ts defines the response contents.
 */

import { lineageOf, supersessionFor } from "@quorate/lifecycle/disaster-recovery/lineage";
import { POSITION_HEADER, positionIn } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, SUPERSEDED_HEADER, SUPERSEDED_TEXT } from "@quorate/lifecycle/identity/compatibility";
import type { MemberView } from "@quorate/member";
import { type HttpResponse, json } from "../http/responses.ts";
import { urlsOf } from "../peers/dialer.ts";
import type { PeerCall } from "../peers/router.ts";
import { ROUTES } from "../peers/routes.ts";
import type { UnmergedWritesFile } from "./unmerged-writes-file.ts";

/**
 * Returns the response that rejects a request from a member of an old cluster, which a disaster recovery has replaced
 * with this one. Returns null for other callers.
 */
export function supersededResponse(
  member: Pick<MemberView, "isStopping" | "state">,
  unmerged: UnmergedWritesFile,
  { request, path }: PeerCall,
): HttpResponse | null {
  const { headers } = request;
  const clusterId = headerOf(headers, "x-etcd-cluster-id");
  const memberId = headerOf(headers, "x-server-from");
  const news = supersessionFor(member, clusterId, memberId);
  if (news === null) return null;
  const position = positionIn(headerOf(headers, POSITION_HEADER));
  const peerUrl = urlsOf([headerOf(headers, "x-peerurls")])?.[0]?.text;
  if (position !== null && peerUrl !== undefined)
    unmerged.recordCaller(lineageOf(member.state)!, { ...position, clusterId, memberId, peerUrl });
  if (path === ROUTES.lineage.path) return json(200, JSON.stringify(news));
  return {
    status: request.method === "GET" ? 410 : 403,
    headers: { connection: "close", [SUPERSEDED_HEADER]: JSON.stringify(news) },
    body: `${SUPERSEDED_TEXT}\n`,
  };
}
