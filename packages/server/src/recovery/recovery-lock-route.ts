/**
 * Returns the handler of the peer route that locks this member for one disaster recovery command (`cluster rescue` or
 * `cluster restore`). The lock keeps two concurrent commands from both using this member in their new clusters
 * (lifecycle/src/disaster-recovery/recovery-lock.ts).
 */

import { json, text } from "@quorate/host/http/responses";
import { urlsOf } from "@quorate/host/peers/dialer";
import { RecoveryLock } from "@quorate/lifecycle";
import { isForming } from "@quorate/lifecycle/disaster-recovery/lineage";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import type { MemberView } from "@quorate/member";
import type { Clock } from "@quorate/platform";
import type { PeerCall } from "../peers/router.ts";

export function recoveryLockRoute(member: Pick<MemberView, "state">, clock: Clock): (call: PeerCall) => void {
  const lock = new RecoveryLock(clock.monotonicMs());
  return ({ request, respond }) => {
    const holder = urlsOf([headerOf(request.headers, "x-peerurls")])?.[0]?.text;
    if (holder === undefined) return respond(text(400, "X-PeerURLs has no URL\n"));
    const answer = lock.take(holder, clock.monotonicMs(), isForming(member));
    respond(json(answer.kind === "granted" ? 200 : 409, JSON.stringify(answer)));
  };
}
