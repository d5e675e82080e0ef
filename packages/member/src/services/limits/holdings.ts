/** Implements quorate.Limits/Holdings. A member responds from what it has applied, so no leader is needed. */
import { HoldingsRequest, HoldingsResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { callerOf, userOf } from "../../interceptors/caller-identity.ts";
import { headerOf, respond, scheduled, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

export function limitMethods(member: MemberView): [string, Method][] {
  const [path, method] = unary("/quorate.Limits/Holdings", HoldingsRequest, (call) => {
    const seesAll = member.state.auth.authorizeObserving(callerOf(call)) === null;
    const holdings = member.userLimits.holdings(seesAll ? null : (userOf(call) ?? ""));
    respond(call, HoldingsResponse, { header: headerOf(member), holdings });
  });
  return [[path, scheduled(member, method)]];
}
