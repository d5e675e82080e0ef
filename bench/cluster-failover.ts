/**
 * Measures failover time (load/failover.ts) with three members and default timings. Each round uses a new cluster, whose
 * leader is stopped five times and killed three times. control-plane.ts measures a leader that goes silent.
 */

import { interleaved, rowsOf } from "./load/compare.ts";
import { failoverTimes } from "./load/failover.ts";
import { median } from "./load/rows.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const FAULTS = {
  SIGKILL: { what: "leader killed, until the next write", count: setting("BENCH_FAILOVERS", 3), least: 1 },
  SIGTERM: { what: "leader stopped, longest time without a write", count: setting("BENCH_FAILOVERS", 5), least: 0 },
};

type Signal = keyof typeof FAULTS;

const row = rowsOf(
  await interleaved(ROUNDS, (kind) =>
    MeasuredCluster.with(kind, async (cluster) => ({
      SIGTERM: await failoverTimes(cluster, "SIGTERM", FAULTS.SIGTERM.count),
      SIGKILL: await failoverTimes(cluster, "SIGKILL", FAULTS.SIGKILL.count),
    })),
  ),
);
for (const signal of Object.keys(FAULTS) as Signal[]) {
  const { what, count, least } = FAULTS[signal];
  await row(`three members: ${what}`, least, (all) => median(all[signal]), " ms");
  await row(`three members: ${what}, worst of ${count}`, least, (all) => Math.max(...all[signal]), " ms");
}
