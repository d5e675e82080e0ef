/** The audit log metrics of a member with --audit-log. */
import type { AuditReport } from "@quorate/health";
import type { MetricsRegistry } from "./exposition.ts";

type CountName = "lineCount" | "droppedCount" | "suppressedCount" | "refusedCount" | "errorCount" | "backlogBytes";

/** The audit log's state that the metrics read. */
export interface AuditView {
  readonly counts: Readonly<Record<CountName, number>>;
  report(): AuditReport;
}

export function watchAudit(registry: MetricsRegistry, audit: AuditView): void {
  const counter = (name: string, count: CountName, help: string): void =>
    registry.sampled("counter", name, help, () => audit.counts[count]);
  counter("quorate_audit_lines_total", "lineCount", "Audit lines queued for writing.");
  counter("quorate_audit_dropped_lines_total", "droppedCount", "Audit lines lost because the output failed or lagged.");
  counter(
    "quorate_audit_suppressed_lines_total",
    "suppressedCount",
    "Denied and failed requests beyond the rate limit on their lines.",
  );
  counter("quorate_audit_refused_requests_total", "refusedCount", "Requests refused because of --audit-log-required.");
  counter("quorate_audit_write_errors_total", "errorCount", "Failed attempts to open or write the audit log.");
  registry.sampled(
    "gauge",
    "quorate_audit_backlog_bytes",
    "Audit lines waiting to be written.",
    () => audit.counts.backlogBytes,
  );
  registry.sampled("gauge", "quorate_audit_failing", "1 while the audit log's output fails or hangs.", () =>
    audit.report().problem === undefined ? 0 : 1,
  );
}
