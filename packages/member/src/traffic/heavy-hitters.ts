/**
 * Detects heavy hitters: clients that overload a member. Detection uses the amount of traffic and never latencies alone,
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
  const found = clients.filter(({ address, calls }) => address !== OTHERS && calls >= CALLS_MIN).flatMap(findingsOf);
  return (found.length > 0 ? found : floodersIn(details, seconds)).slice(0, REPORTED_MAX);
}

/**
 * A user floods a member if it keeps this many writes in flight on average, and most of all that are. Writes also pile up
 * behind a stalled disk, but few of them end then, so a flood needs a high rate too. A member sees only part of what a
 * client has sent, because the rest waits in sockets.
 */
const FLOOD = { inFlight: 250, perSecond: 1000, share: 2 / 3 };

/** Sums the clients of each user, because a flood may come from many machines. The time of calls gives those in flight. */
function floodersIn(details: readonly Usage[], seconds: number): HeavyHitter[] {
  const writes = details.filter(({ changes }) => changes > 0);
  const inFlightOf = (rows: readonly Usage[]): number =>
    rows.reduce((sum, { timeMicros }) => sum + timeMicros, 0) / 1e6 / seconds;
  const inFlightMin = Math.max(FLOOD.inFlight, FLOOD.share * inFlightOf(writes));

  const named = writes.filter(({ address }) => address !== OTHERS);
  const byUser = Map.groupBy(named, (row) => (row.user === "" ? usageIdOf(row, "clients") : row.user));
  return [...byUser.values()].flatMap((rows): HeavyHitter[] => {
    const inFlight = Math.round(inFlightOf(rows));
    const perSecond = Math.round(rows.reduce((sum, { calls }) => sum + calls, 0) / seconds);
    if (inFlight < inFlightMin || perSecond < FLOOD.perSecond) return [];

    const most = rows.reduce((a, b) => (b.calls > a.calls ? b : a));
    const isOneClient = rows.every((row) => usageIdOf(row, "clients") === usageIdOf(most, "clients"));
    const { user, address, program, method, prefix } = isOneClient ? most : { ...most, address: "", program: "" };
    return [{ excess: "queue", perSecond, inFlight, forRoot: { user, address, program, method, prefix } }];
  });
}
