/** Lists who holds what at this member, for `top`, `space`, the status, the console and the metrics. */
import type { Holding } from "@quorate/api/messages";
import { shareOfLimit } from "@quorate/health";
import { type Holders, parseHolderName } from "@quorate/platform";
import type { StateMachine } from "../state-machine/state-machine.ts";
import type { RoleStorage } from "./role-storage.ts";
import type { UserAccount } from "./user-account.ts";

/** The most rows for each limit, of holders who have that limit and of those who have not. */
const LIMITED_ROWS_MAX = 100;
const UNLIMITED_ROWS_MAX = 20;

interface HoldingSources {
  readonly state: Pick<StateMachine, "auth" | "hub" | "lessor">;
  readonly storage: RoleStorage;
  /** The users that have called this member. */
  readonly users: Iterable<string>;
  accountOf(user: string): UserAccount;
}

/** Returns the rows of a HoldingsResponse. With `user`, only those of that user and its roles. */
export function listHoldings(sources: HoldingSources, user: string | null, nowMs: number): Holding[] {
  const { state, storage } = sources;
  const { auth, hub, lessor } = state;
  const users =
    user === null ? new Set([...sources.users, ...usersAmong(hub.holders), ...usersAmong(lessor.holders)]) : [user];
  const roles = user === null ? storage.roles.keys() : (auth.rolesOf(user) ?? []);

  const rows: Holding[] = [];
  for (const name of roles) {
    const role = storage.roles.get(name);
    if (role !== undefined) rows.push(role.allowance.holding(storage.usedBytes(role), nowMs));
  }
  for (const name of users) {
    const account = sources.accountOf(name);
    const own = [
      account.requests.holding(account.admitted.perSecond(nowMs), nowMs),
      account.watches.holding(hub.holders.countOf(account.holder), nowMs),
      account.leases.holding(lessor.holders.countOf(account.holder), nowMs),
    ];
    // The few requests of a user without a role, such as a member's own certificate, would only distract.
    const isShown = ({ limit, used, max, refusals }: Holding): boolean =>
      refusals > 0 || (account.terms.hasOwnLimits && max >= 0) || (used > 0 && limit !== "requests");
    rows.push(...own.filter(isShown));
  }
  if (user === null) rows.push(...addressRows("watches", hub.holders), ...addressRows("leases", lessor.holders));
  if (user === null) rows.push(...unknownLeases(lessor.count, lessor.holders));

  return [...Map.groupBy(rows, ({ limit }) => limit).values()].flatMap(mostTelling);
}

function usersAmong(holders: Holders): string[] {
  const all = Array.from(holders.all(), ({ name }) => parseHolderName(name));
  return all.filter(({ kind }) => kind === "user").map(({ name }) => name);
}

const UNLIMITED = { max: -1, refusals: 0, refusedAgoMs: -1 };

function addressRows(limit: string, holders: Holders): Holding[] {
  const all = Array.from(holders.all(), ({ name, count }) => ({
    limit,
    ...parseHolderName(name),
    used: count,
    ...UNLIMITED,
  }));
  return all.filter(({ kind }) => kind === "address");
}

function unknownLeases(count: number, holders: Holders): Holding[] {
  let used = count;
  for (const holder of holders.all()) used -= holder.count;
  return used > 0 ? [{ limit: "leases", kind: "unknown", name: "", used, ...UNLIMITED }] : [];
}

/** Returns the holders of one kind of thing that are nearest to their limits, and then the largest without a limit. */
function mostTelling(rows: readonly Holding[]): Holding[] {
  const limited = rows.filter(({ max }) => max >= 0).sort((a, b) => shareOfLimit(b) - shareOfLimit(a));
  const unlimited = rows.filter(({ max }) => max < 0).sort((a, b) => b.used - a.used);
  return [...limited.slice(0, LIMITED_ROWS_MAX), ...unlimited.slice(0, UNLIMITED_ROWS_MAX)];
}
