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
    "When the last good backup that this member knows of was begun, by whichever member; 0 if there is none.",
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
    "This member's attempts at a backup that failed.",
    () => backups.failureCount,
  );
}
