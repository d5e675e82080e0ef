/**
 * The route by which a diverged member announces itself (lifecycle/src/disaster-recovery/diverged-peers.ts).
 *
 *   POST   /members/diverged   the sender holds entries that the cluster has lost   204; 410 if the sender was removed
 *   DELETE /members/diverged   an operator has merged those entries                 the same
 */
import type { DivergedPeers } from "@quorate/lifecycle";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import { text } from "../http/responses.ts";
import type { PeerCall } from "../peers/router.ts";

export function handleDiverged(diverged: DivergedPeers, { request, respond }: PeerCall): void {
  const id = idOf(headerOf(request.headers, "x-server-from"));
  if (id === null) respond(text(400, ""));
  else respond(text(diverged.heard(id, request.method !== "POST") ? 204 : 410, ""));
}
