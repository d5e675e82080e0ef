/**
 * Says which clients ask too much of a member. It goes by amounts and never by time: when a disk is slow or one client is greedy, the
 * calls of all the others take long as well.
 */
import { OTHERS, type Usage, type UsageTables, usageIdOf } from "@quorate/api/messages";
import type { HeavyHitter } from "@quorate/health";

/** Clients are judged by their average over this time. */
export const HEAVY_HITTER_WINDOW_MS = 15_000;
/** Fewer calls are a list or two, however large. */
const CALLS_MIN = 10;
const REPORTED_MAX = 5;

/** From these amounts a second on, one client takes a good part of a member's thread, or of a slow network. */
const LIMITS = [
  { excess: "reads", figure: "bytesOut", perSecond: 10e6 },
  { excess: "writes", figure: "bytesIn", perSecond: 10e6 },
  { excess: "scans", figure: "scannedKeys", perSecond: 5e6 },
  { excess: "calls", figure: "calls", perSecond: 50_000 },
] as const;

/** `tables` have the sums of `spanMs`. The heaviest client comes first. */
export function heavyHittersIn({ clients, details }: UsageTables, spanMs: number): HeavyHitter[] {
  const seconds = Math.max(spanMs, HEAVY_HITTER_WINDOW_MS) / 1000;
  const findingsOf = (client: Usage): HeavyHitter[] => {
    const own = details.filter((row) => usageIdOf(row, "clients") === usageIdOf(client, "clients"));
    // A backup has to read everything.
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
