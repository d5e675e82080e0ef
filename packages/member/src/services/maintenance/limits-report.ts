/** Builds the part of a member's health report that says whether limits are set, and who holds what. */
import { readRoleSettings, SUSPENDED_ROLE } from "@quorate/api";
import type { AuthStore } from "@quorate/auth";
import { type LimitsReport, notableHoldings } from "@quorate/health";
import type { MemberView } from "../../member-view.ts";

/**
 * The last result of {@link hasLimits} for each store, which has to read every role. The cache may belong to the process,
 * because an entry is derived from its store alone, and goes with it.
 */
const LAST_RESULTS: WeakMap<AuthStore, { readonly revision: number; readonly areSet: boolean }> = new WeakMap();

export function limitsReportOf({ state: { auth }, userLimits }: MemberView): LimitsReport {
  return { areSet: areLimitsSet(auth), isAuthEnabled: auth.isEnabled, forRoot: notableHoldings(userLimits.holdings()) };
}

/** True if a role has a limit, or a user is suspended. */
function areLimitsSet(auth: AuthStore): boolean {
  let last = LAST_RESULTS.get(auth);
  if (last?.revision !== auth.revision) {
    last = { revision: auth.revision, areSet: hasLimits(auth) };
    LAST_RESULTS.set(auth, last);
  }
  return last.areSet;
}

function hasLimits(auth: AuthStore): boolean {
  for (const role of auth.roles()) {
    if (Object.keys(readRoleSettings(auth.permissionsOfRole(role) ?? []).limits).length > 0) return true;
  }
  if (auth.permissionsOfRole(SUSPENDED_ROLE) === null) return false;

  for (const user of auth.users()) if (auth.rolesOf(user)!.includes(SUSPENDED_ROLE)) return true;
  return false;
}
