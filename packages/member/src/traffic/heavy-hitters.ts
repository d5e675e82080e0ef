/**
 * Detects heavy hitters: clients that overload a member. Detection uses the amount of traffic and never latencies,
 * because a slow disk or one heavy client also makes all other clients' calls slow.
 */
import { OTHERS, type Usage, type UsageTables, usageIdOf } from "@quorate/api/messages";
import type { HeavyHitter } from "@quorate/health";

/** A client's rates are averaged over this window. */
export const HEAVY_HITTER_WINDOW_MS = 15_000;
/**
 * The minimum number of calls for a client to be reported as a heavy hitter. Fewer calls amount to just one or two
 * listings of keys, and those should not be reported however large they are.
 */
const CALLS_MIN = 10;
const REPORTED_MAX = 5;

/**
 * The per-second rates above which a client counts as a heavy hitter. At these rates, one client uses a large share of
 * a member's CPU time, or of a slow network.
 */
const LIMITS = [
  { excess: "reads", figure: "bytesOut", perSecond: 10e6 },
  { excess: "writes", figure: "bytesIn", perSecond: 10e6 },
  { excess: "scans", figure: "scannedKeys", perSecond: 5e6 },
  { excess: "calls", figure: "calls", perSecond: 50_000 },
] as const;

/** Returns the heavy hitters, heaviest first. `tables` hold the totals for a period of `spanMs`. */
export function heavyHittersIn({ clients, details }: UsageTables, spanMs: number): HeavyHitter[] {
  const seconds = Math.max(spanMs, HEAVY_HITTER_WINDOW_MS) / 1000;
  const findingsOf = (client: Usage): HeavyHitter[] => {
    const own = details.filter((row) => usageIdOf(row, "clients") === usageIdOf(client, "clients"));
    // Snapshot calls do not count, because a backup has to read everything.
    const backup = own.find(({ method }) => method === "Snapshot");
    for (const { excess, figure, perSecond: limit } of LIMITS) {
      const perSecond = Math.round((client[figure] - (backup?.[figure] ?? 0)) / seconds);
      if (perSecond < limit) continue;
      const [most] = own.filter((row) => row !== backup).sort((a, b) => b[figure] - a[figure]);
      const { user, address, program } = client;
      const forRoot = { user, address, program, method: most?.method ?? "", prefix: most?.prefix ?? "" };
      return [{ excess, perSecond, forRoot }];
    }
    return [];
  };
  return clients
    .filter(({ address, calls }) => address !== OTHERS && calls >= CALLS_MIN)
    .flatMap(findingsOf)
    .slice(0, REPORTED_MAX);
}
