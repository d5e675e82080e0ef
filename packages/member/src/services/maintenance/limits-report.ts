/** Builds the part of a member's health report that says whether limits are set, and who holds what. */
import { readRoleSettings, SUSPENDED_ROLE } from "@quorate/api";
import type { AuthStore } from "@quorate/auth";
import { type LimitsReport, notableHoldings } from "@quorate/health";
import type { MemberView } from "../../member-view.ts";

interface Settings {
  readonly revision: number;
  readonly hasLimits: boolean;
  readonly suspended: readonly string[];
}

const SUSPENDED_SHOWN = 5;
/**
 * The last result of {@link readSettings} for each store, which has to read every role. The cache may belong to the process,
 * because an entry is derived from its store alone, and goes with it.
 */
const LAST_RESULTS: WeakMap<AuthStore, Settings> = new WeakMap();

export function limitsReportOf({ state: { auth }, userLimits }: MemberView): LimitsReport {
  if (LAST_RESULTS.get(auth)?.revision !== auth.revision) LAST_RESULTS.set(auth, readSettings(auth));

  const { hasLimits, suspended } = LAST_RESULTS.get(auth)!;
  return {
    areSet: hasLimits || suspended.length > 0,
    isAuthEnabled: auth.isEnabled,
    forRoot: notableHoldings(userLimits.holdings()),
    suspended: { forRoot: auth.isEnabled ? suspended : [] },
  };
}

/** Returns what a user who may not observe learns of itself. */
export function ownLimitsOf({ state, userLimits }: MemberView, user: string): Pick<LimitsReport, "own" | "suspended"> {
  const own = notableHoldings(userLimits.holdings(user));
  return { own, suspended: { own: isSuspended(state.auth, user) ? [user] : [] } };
}

function readSettings(auth: AuthStore): Settings {
  const isLimited = (role: string): boolean =>
    Object.keys(readRoleSettings(auth.permissionsOfRole(role) ?? []).limits).length > 0;
  const users = auth.permissionsOfRole(SUSPENDED_ROLE) === null ? [] : [...auth.users()];
  const suspended = users.filter((user) => isSuspended(auth, user)).slice(0, SUSPENDED_SHOWN);
  return { revision: auth.revision, hasLimits: [...auth.roles()].some(isLimited), suspended };
}

function isSuspended(auth: AuthStore, user: string): boolean {
  return auth.rolesOf(user) !== null && auth.termsOf(user).standing === "barred";
}
