/**
 * The peer route by which a member reports that it has diverged, which means that it holds committed Raft entries that
 * the rest of the cluster has lost (lifecycle/src/disaster-recovery/diverged-peers.ts).
 *
 * - `POST /members/diverged`: the sender holds such entries.
 * - `DELETE /members/diverged`: an operator has copied the writes in those entries back into the cluster.
 *
 * Both respond with 204, or with 410 if the sender was removed from the cluster.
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
