/** The metrics of optional features: observers, the audit log, backups and the certificate registry. */
import type { AuditReport, BackupsReport } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { NO_NODE } from "@quorate/raft";
import type { MetricTable } from "./exposition.ts";

/** A member reports how many observers are connected, and an observer reports its replication lag. */
export function observerMetrics(member: MemberView): MetricTable {
  const { upstream } = member;
  if (upstream === null) {
    const { observers } = member.replicationSender;
    const fed = observers.filter(({ source }) => source === member.id);
    return {
      gauge: {
        quorate_observers_connected: ["Observers connected to this member.", observers.length],
        quorate_observers_fed: ["Observers that replicate from this member.", fed.length],
      },
    };
  }
  return {
    gauge: {
      quorate_observer_has_source: ["1 if this observer is replicating from a member.", upstream.sourceId !== NO_NODE],
      quorate_observer_entries_behind: [
        "Entries that this observer lacks although a member had applied them an election timeout ago.",
        upstream.entriesBehind,
      ],
      quorate_observer_behind_seconds: [
        "Replication lag: how long this observer has been lagging or without a source; 0 while it keeps up.",
        upstream.behindMs / 1000,
      ],
    },
    counter: {
      quorate_observer_databases_fetched_total: [
        "Full database snapshots that this observer has fetched from members.",
        upstream.fetchedCount,
      ],
    },
  };
}

type CountName = "lineCount" | "droppedCount" | "suppressedCount" | "refusedCount" | "errorCount" | "backlogBytes";
export type AuditCounts = Readonly<Record<CountName, number>>;

export function auditMetrics(counts: AuditCounts, { problem }: AuditReport): MetricTable {
  return {
    counter: {
      quorate_audit_lines_total: ["Audit lines queued for writing.", counts.lineCount],
      quorate_audit_dropped_lines_total: ["Audit lines lost because the output failed or lagged.", counts.droppedCount],
      quorate_audit_suppressed_lines_total: [
        "Denied and failed requests beyond the rate limit on their lines.",
        counts.suppressedCount,
      ],
      quorate_audit_refused_requests_total: ["Requests refused because of --audit-log-required.", counts.refusedCount],
      quorate_audit_write_errors_total: ["Failed attempts to open or write the audit log.", counts.errorCount],
    },
    gauge: {
      quorate_audit_backlog_bytes: ["Audit lines waiting to be written.", counts.backlogBytes],
      quorate_audit_failing: ["1 while the audit log's output fails or hangs.", problem !== undefined],
    },
  };
}

export function backupMetrics({ last, everyMs, continuous }: BackupsReport, failureCount: number): MetricTable {
  return {
    gauge: {
      quorate_backup_last_success_timestamp_seconds: [
        "Start time of the last successful backup known to this member, taken by any member; 0 if there is none.",
        (last?.timeMs ?? 0) / 1000,
      ],
      quorate_backup_interval_seconds: ["The time between backups.", everyMs / 1000],
      ...(continuous && {
        quorate_backup_newest_write_age_seconds: [
          "Age of the newest write that continuous backup is known to have stored. It also grows in an idle cluster.",
          (continuous.stored?.ageMs ?? continuous.lagMs) / 1000,
        ],
        quorate_backup_lag_seconds: [
          "Age of the oldest write that continuous backup is not known to have stored; 0 if there is none.",
          continuous.lagMs / 1000,
        ],
        quorate_backup_continuous_interval_seconds: ["The time between increments.", continuous.everyMs / 1000],
      }),
    },
    counter: {
      quorate_backup_failures_total: ["Failed backup attempts of this member.", failureCount],
    },
  };
}

/** The state of the certificate registry that the metrics read. */
interface RegistryView {
  readonly service: { readonly isSynced: boolean; readonly current: { readonly revocations: readonly unknown[] } };
  readonly gate: { readonly rejectedCount: number };
}

export function registryMetrics({ service, gate }: RegistryView): MetricTable {
  return {
    gauge: {
      quorate_certificate_registry_synced: [
        "1 once the revocations of the voters have been fetched since the start; until then no client certificate is admitted.",
        service.isSynced,
      ],
      quorate_certificate_revocations: ["Entries in the list of revocations.", service.current.revocations.length],
    },
    counter: {
      quorate_revoked_connections_total: [
        "Connections that were rejected or closed because their certificate is revoked.",
        gate.rejectedCount,
      ],
    },
  };
}
