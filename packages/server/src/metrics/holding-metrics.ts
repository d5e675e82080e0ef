/**
 * Exposes who holds what against the limits of roles. /metrics needs no login, so a user or role is named only if it has
 * been given a limit. A member lists at most 100 holders for each limit.
 */
import type { MemberView } from "@quorate/member";
import type { LabeledValues, MetricTable } from "./exposition.ts";

export function holdingMetrics({ state, userLimits }: Pick<MemberView, "state" | "userLimits">): MetricTable {
  const holdings = userLimits.holdings();
  const limited = holdings.filter(
    ({ kind, name, max }) => max >= 0 && (kind === "role" || state.auth.termsOf(name).hasOwnLimits),
  );
  const valuesOf = (field: "max" | "refusals" | "used"): LabeledValues =>
    limited.map((holding) => [{ limit: holding.limit, holder: holding.name }, holding[field]]);
  const largestOf = (limit: string): number =>
    Math.max(0, ...holdings.filter((each) => each.limit === limit).map(({ used }) => used));

  return {
    gauge: {
      quorate_limit_used: [
        "What a role has of its storage, or a user of its requests per second, watches or leases.",
        valuesOf("used"),
      ],
      quorate_limit_max: ["The limit for quorate_limit_used.", valuesOf("max")],
      quorate_largest_holding: [
        "The most watches at this member, or leases, that one user or address holds.",
        ["watches", "leases"].map((limit) => [{ limit }, largestOf(limit)]),
      ],
    },
    counter: {
      quorate_limit_refusals_total: ["Requests that this member has refused for a limit.", valuesOf("refusals")],
    },
  };
}
