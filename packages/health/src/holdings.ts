/** Combines the members' holdings for the cluster, and formats how near each user or role is to its limits. */
import { sizeText } from "@quorate/platform/formats";
import { NEARLY_FULL } from "./space-usage.ts";

/** What one holder has of one kind of thing at one member. api/src/extensions/limits.ts describes the fields. */
export interface Holding {
  readonly limit: string;
  readonly kind: string;
  readonly name: string;
  readonly used: number;
  readonly max: number;
  readonly refusals: number;
  readonly refusedAgoMs: number;
}

/** The part of a member's health report about limits. */
export interface LimitsReport {
  /** True if a role has a limit, or a user is suspended. */
  readonly areSet: boolean;
  readonly isAuthEnabled: boolean;
  /** The {@link notableHoldings} of all users. */
  readonly forRoot?: readonly Holding[];
  /** The reader's own holdings, if it may not observe. */
  readonly own?: readonly Holding[];
  /** The first few suspended users; or, for a reader who may not observe, itself if it is one. */
  readonly suspended?: { readonly forRoot?: readonly string[]; readonly own?: readonly string[] };
}

/** One holding across the members. `used` is that of the member where it is largest, because limits apply at each. */
export interface ClusterHolding extends Holding {
  /** For requests and watches, the sum over the members. Every member has all storage and leases, so there it is `used`. */
  readonly total: number;
  /** For requests and watches, the member that `used` is of. Otherwise "". */
  readonly at: string;
}

/** A refusal counts as current for this long. */
const REFUSING_MS = 60_000;
const NOTABLE_NEAREST_MAX = 5;
const NOTABLE_LARGEST_MAX = 2;
const NAME_LENGTH_MAX = 64;
const ORDER: readonly string[] = ["storage", "requests", "watches", "leases"];

/** Returns the fraction of its limit that a holder uses; 0 without a limit. */
export function shareOfLimit({ used, max }: Holding): number {
  if (max < 0 || used === 0) return 0;
  return max === 0 ? 1 : used / max;
}

export function standingOf(holding: Holding): "refused" | "near" | "within" {
  const { max, refusedAgoMs } = holding;
  if (max >= 0 && refusedAgoMs >= 0 && refusedAgoMs < REFUSING_MS) return "refused";
  return shareOfLimit(holding) >= NEARLY_FULL ? "near" : "within";
}

/** Sorts the holders that are being refused first, then by their share of their limits, and then by size. */
function byUrgency(a: Holding, b: Holding): number {
  const refused = Number(standingOf(b) === "refused") - Number(standingOf(a) === "refused");
  return refused || shareOfLimit(b) - shareOfLimit(a) || b.used - a.used;
}

/** Returns the few rows of each limit that go into a health report, which must stay small: the nearest and the largest. */
export function notableHoldings(holdings: readonly Holding[]): Holding[] {
  return [...Map.groupBy(holdings, ({ limit }) => limit).values()].flatMap((rows) => {
    const limited = rows.filter(({ max }) => max >= 0);
    const nearest = limited.sort(byUrgency).slice(0, NOTABLE_NEAREST_MAX);
    const largest = rows.toSorted((a, b) => b.used - a.used).slice(0, NOTABLE_LARGEST_MAX);
    return [...new Set([...nearest, ...largest])].map((row) =>
      row.name.length > NAME_LENGTH_MAX ? { ...row, name: `${row.name.slice(0, NAME_LENGTH_MAX)}…` } : row,
    );
  });
}

/** Combines the rows of several members, the most urgent first. Rows of a limit that this release lacks are left out. */
export function combineHoldings(
  members: readonly { readonly name: string; readonly holdings: readonly Holding[] }[],
): ClusterHolding[] {
  const all = members.flatMap(({ name, holdings }) => holdings.map((holding) => ({ ...holding, at: name })));
  const known = all.filter(({ limit }) => ORDER.includes(limit));
  const combined = [...Map.groupBy(known, ({ limit, kind, name }) => `${limit} ${kind} ${name}`).values()].map(
    (rows) => {
      const largest = rows.reduce((a, b) => (b.used > a.used ? b : a));
      const isPerMember = largest.limit === "requests" || largest.limit === "watches";
      const refusedAgosMs = rows.map(({ refusedAgoMs }) => refusedAgoMs).filter((ms) => ms >= 0);
      return {
        ...largest,
        total: isPerMember ? rows.reduce((sum, { used }) => sum + used, 0) : largest.used,
        at: isPerMember && largest.used > 0 ? largest.at : "",
        refusals: rows.reduce((sum, { refusals }) => sum + refusals, 0),
        refusedAgoMs: refusedAgosMs.length === 0 ? -1 : Math.min(...refusedAgosMs),
      };
    },
  );
  return combined.sort((a, b) => byUrgency(a, b) || ORDER.indexOf(a.limit) - ORDER.indexOf(b.limit));
}

/** Returns the holdings that these members' reports show to their reader. */
export function holdingsIn(
  reports: readonly { readonly name: string; readonly limits?: LimitsReport | undefined }[],
): ClusterHolding[] {
  return combineHoldings(reports.map(({ name, limits }) => ({ name, holdings: limits?.forRoot ?? limits?.own ?? [] })));
}

/** Returns the holder with the most of one kind of thing, if it has at least `least`. */
export function largestHolder(
  holdings: readonly ClusterHolding[],
  limit: "leases" | "watches",
  least: number,
): ClusterHolding | undefined {
  const large = holdings.filter((each) => each.limit === limit && each.total >= least);
  return large.sort((a, b) => b.total - a.total)[0];
}

/** Returns printable text such as "user ann", "role pay" or "address 10.0.0.7". */
export function holderText({ kind, name }: Pick<Holding, "kind" | "name">): string {
  if (kind === "unknown") return "unknown clients";

  // The console shows this too, and cannot load the terminal's escaping.
  const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `${kind} ${name}`.replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, escaped);
}

/** Formats an amount in the unit of its limit: "476.8 MiB", "2,000/s" or "5,000". */
export function amountText(limit: string, amount: number): string {
  if (limit === "storage") return sizeText(amount);
  return `${amount.toLocaleString("en-US")}${limit === "requests" ? "/s" : ""}`;
}

/** Formats {@link shareOfLimit}. It rounds down, so that "100 %" means that the limit is reached. */
export function shareText(holding: Holding): string {
  return `${Math.floor(100 * shareOfLimit(holding))} %`;
}

/** Fewer leases or watches than this are not worth a mention. */
const MANY = 1000;
const NEAREST_SHOWN = 3;

/** Returns a sentence each about the holders nearest to their limits, and the largest holders; "" if there are none. */
export function holdingsText(holdings: readonly ClusterHolding[]): string {
  const nearest = holdings
    .filter((each) => shareOfLimit(each) >= 0.01)
    .sort((a, b) => shareOfLimit(b) - shareOfLimit(a))
    .slice(0, NEAREST_SHOWN)
    .map((each) => `${holderText(each)} at ${shareText(each)} of its ${each.limit}`);
  const largest = (["watches", "leases"] as const).flatMap((limit) => {
    const holder = largestHolder(holdings, limit, MANY);
    return holder === undefined ? [] : `Most ${limit}: ${holderText(holder)}, ${amountText(limit, holder.total)}.`;
  });
  return [...(nearest.length === 0 ? [] : [`Nearest to a limit: ${nearest.join(", ")}.`]), ...largest].join(" ");
}
