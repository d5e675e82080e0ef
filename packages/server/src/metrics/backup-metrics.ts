/** The metrics of a member with --backup-to. */
import type { BackupDuty } from "../backups/duty.ts";
import type { MetricsRegistry } from "./exposition.ts";

export function watchBackups(registry: MetricsRegistry, duty: BackupDuty): void {
  registry.sampled(
    "gauge",
    "quorate_backup_last_success_timestamp_seconds",
    "When the last good backup that this member knows of was begun, by whichever member; 0 if there is none.",
    () => (duty.report().last?.timeMs ?? 0) / 1000,
  );
  registry.sampled(
    "gauge",
    "quorate_backup_interval_seconds",
    "The time between backups.",
    () => duty.report().everyMs / 1000,
  );
  registry.sampled(
    "counter",
    "quorate_backup_failures_total",
    "This member's attempts at a backup that failed.",
    () => duty.failureCount,
  );
}
