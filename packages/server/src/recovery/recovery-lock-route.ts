/** A member's recovery lock (lifecycle/src/disaster-recovery/recovery-lock.ts) on the peer port. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { RecoveryLock } from "@quorate/lifecycle";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { Clock } from "@quorate/world";
import { urlsOf } from "../peers/dialer.ts";
import { RECOVERY_LOCK_PATH } from "../peers/peer-client.ts";

/** Returns a handler, which returns false for a request to another path. */
export function recoveryLockRoute(
  member: MemberView,
  clock: Clock,
): (request: IncomingMessage, response: ServerResponse) => boolean {
  const lock = new RecoveryLock(clock.monotonicMs());
  return (request, response) => {
    if (request.url !== RECOVERY_LOCK_PATH || request.method !== "POST") return false;
    request.on("error", () => {}).resume();
    const { headers } = request;
    const holder = urlsOf([headerOf(headers, "x-peerurls")])?.[0]?.text;
    if (headerOf(headers, "x-etcd-cluster-id") !== idText(member.state.membership.clusterId)) {
      response.writeHead(412).end("cluster ID mismatch\n");
    } else if (holder === undefined) response.writeHead(400).end("X-PeerURLs has no URL\n");
    else {
      const answer = lock.take(holder, clock.monotonicMs(), isForming(member));
      response.writeHead(answer.kind === "granted" ? 200 : 409, { "content-type": "application/json" });
      response.end(JSON.stringify(answer));
    }
    return true;
  };
}

/** A member has client URLs once it has started in its cluster. */
function isForming({ state }: MemberView): boolean {
  const expected = Object.values(lineageOf(state)?.successors ?? {});
  return state.membership
    .members()
    .some(({ id, clientUrls }) => clientUrls.length === 0 && expected.includes(idText(id)));
}
