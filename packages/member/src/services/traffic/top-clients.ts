/** Implements quorate.Traffic/Top. A member responds from its own traffic accounting, so no leader is needed. */
import { TopRequest, TopResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, scheduled, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

export function trafficMethods(member: MemberView): [string, Method][] {
  const [path, top] = unary("/quorate.Traffic/Top", TopRequest, (call, { lastMs }) =>
    respond(call, TopResponse, { header: headerOf(member), ...member.options.traffic?.top(Math.max(0, lastMs)) }),
  );
  return [[path, scheduled(member, top)]];
}
