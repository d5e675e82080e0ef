/** The table of who holds what, for `quorate top` and `quorate space`. */
import { HoldingsRequest, HoldingsResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/client/cluster";
import { amountText, type ClusterHolding, holderText, shareText, standingOf } from "@quorate/health";
import { tableLines } from "@quorate/platform/table";
import { ownMethod } from "./own-methods.ts";

/** etcd, and Quorate before 2.0.0, lack this method. */
export const HOLDINGS: Method<HoldingsRequest, HoldingsResponse> = ownMethod(
  "Limits/Holdings",
  HoldingsRequest,
  HoldingsResponse,
  { isLocal: true },
);

/** What a user who may not observe is told. */
export const NEEDS_OBSERVE = "needs a role that may observe the cluster: ask a user with the role root for one";

const HEADINGS = ["HOLDER", "HOLDS", "TOTAL", "AT", "USED", "LIMIT", "SHARE", "REFUSED"] as const;
const TEXT_COLUMNS: readonly string[] = ["HOLDER", "HOLDS", "AT"];

/**
 * Formats at most `rowsMax` holdings, and a line that counts the others. Columns that say nothing are left out: those of
 * limits if nobody has one, and those of members if all members hold the same. Each member counts its own refusals, so they
 * are shown only if `areOfAllMembers`.
 */
export function holdingLines(holdings: readonly ClusterHolding[], rowsMax: number, areOfAllMembers = false): string[] {
  const shown = mostTelling(holdings, rowsMax);
  if (shown.length === 0) return [];

  const hasLimits = shown.some(({ max }) => max >= 0);
  const hasMembers = shown.some(({ at }) => at !== "");
  const isShown = (heading: string): boolean => {
    if (heading === "TOTAL" || heading === "AT") return hasMembers;
    if (heading === "REFUSED") return hasLimits && areOfAllMembers;
    return hasLimits || (heading !== "LIMIT" && heading !== "SHARE");
  };
  const headings = HEADINGS.filter(isShown);
  const rows = shown.map(cellsOf).map((cells) => headings.map((heading) => cells[heading]));
  const lines = tableLines([headings, ...rows], {
    align: (i) => (TEXT_COLUMNS.includes(headings[i]!) ? "left" : "right"),
  });

  const leftCount = holdings.length - shown.length;
  return leftCount === 0 ? lines : [...lines, `and ${leftCount} more, which -w json lists`];
}

/** Chooses the holders in trouble, then the largest of each kind of thing, and then the nearest to their limits. */
function mostTelling(holdings: readonly ClusterHolding[], rowsMax: number): ClusterHolding[] {
  const inTrouble = holdings.filter((each) => standingOf(each) !== "within");
  const byLimit = Map.groupBy(holdings, ({ limit }) => limit);
  const largest = Array.from(byLimit.values(), (rows) => rows.reduce((a, b) => (b.total > a.total ? b : a)));
  const chosen = [...new Set([...inTrouble, ...largest.sort((a, b) => b.total - a.total), ...holdings])].slice(
    0,
    rowsMax,
  );
  return holdings.filter((each) => chosen.includes(each));
}

function cellsOf(holding: ClusterHolding): Record<(typeof HEADINGS)[number], string> {
  const { limit, total, at, used, max, refusals } = holding;
  return {
    HOLDER: holderText(holding),
    HOLDS: limit,
    TOTAL: amountText(limit, total),
    AT: at || "-",
    USED: amountText(limit, used),
    LIMIT: max < 0 ? "-" : amountText(limit, max),
    SHARE: max < 0 ? "-" : shareText(holding),
    REFUSED: refusals === 0 ? "-" : refusals.toLocaleString("en-US"),
  };
}

/** Returns the rows for `-w json`. */
export function holdingsJson(holdings: readonly ClusterHolding[]): object[] {
  return holdings.map(({ limit, kind, name, total, at, used, max, refusals, refusedAgoMs }) => ({
    limit,
    kind,
    name,
    total,
    at: at === "" ? null : at,
    used,
    max: max < 0 ? null : max,
    refusals,
    refusedAgoMs: refusedAgoMs < 0 ? null : refusedAgoMs,
  }));
}
