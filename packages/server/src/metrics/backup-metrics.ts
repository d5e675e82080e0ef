/** The backup metrics of a member with --backup-to. */
import type { BackupsReport } from "@quorate/health";
import type { MetricsRegistry } from "./exposition.ts";

/** The backup state that the metrics read. */
export interface BackupsView {
  readonly failureCount: number;
  report(): BackupsReport;
}

export function watchBackups(registry: MetricsRegistry, backups: BackupsView): void {
  registry.sampled(
    "gauge",
    "quorate_backup_last_success_timestamp_seconds",
    "Start time of the last successful backup known to this member, taken by any member; 0 if there is none.",
    () => (backups.report().last?.timeMs ?? 0) / 1000,
  );
  registry.sampled(
    "gauge",
    "quorate_backup_interval_seconds",
    "The time between backups.",
    () => backups.report().everyMs / 1000,
  );
  registry.sampled(
    "counter",
    "quorate_backup_failures_total",
    "Failed backup attempts of this member.",
    () => backups.failureCount,
  );
}
