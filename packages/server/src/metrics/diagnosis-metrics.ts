/**
 * Exposes metrics for the values that `quorate cluster status` uses to diagnose problems, where etcd has no such
 * metric. Alerts (packaging/monitoring) can then track the same problems.
 */
import type { Finding, SelfReport, WitnessReport } from "@quorate/health";
import type { MetricsRegistry } from "./exposition.ts";

export interface DiagnosisSources {
  readonly selfReport: () => SelfReport;
  /** Returns the findings (diagnosed problems) that the member has logged and that are still present. */
  readonly findings: () => readonly Finding[];
}

type Series = readonly (readonly [labels: Readonly<Record<string, string>>, value: number])[];

const GAUGES: readonly (readonly [name: string, help: string, read: (report: SelfReport) => Series])[] = [
  [
    "quorate_certificate_expiry_timestamp_seconds",
    "Expiry time of a certificate of this member, or of the first of its CA certificates to expire.",
    ({ certificates }) =>
      certificates.map(({ shownTo, renewer, untilMs }) => [
        { shown_to: shownTo, of: renewer === "authority" ? "authority" : "member" },
        untilMs / 1000,
      ]),
  ],
  [
    "quorate_peer_clock_ahead_seconds",
    "How far another member's clock is ahead at least; negative if it is behind.",
    ({ links = [] }) =>
      links.flatMap(({ id, clockAheadMs: ms }) => (ms === undefined ? [] : [[{ To: id }, ms / 1000]])),
  ],
  [
    "quorate_write_pending_seconds",
    "How long the write in progress has waited for the disk; 0 if there is none.",
    ({ writes = {} }) =>
      Object.entries<{ pendingMs: number }>(writes).map(([to, { pendingMs }]) => [{ to }, pendingMs / 1000]),
  ],
  [
    "quorate_election_timeout_seconds",
    "The election timeout.",
    ({ electionTimeoutMs: ms }) => (ms === undefined ? [] : [[{}, ms / 1000]]),
  ],
  [
    "quorate_memory_limit_bytes",
    "The memory of the container, or else of the machine.",
    ({ memory }) => (memory === undefined ? [] : [[{}, memory.limit]]),
  ],
  [
    "quorate_witness_available",
    "1 if this member's last operation on the witness found a usable record.",
    ofWitness(({ problem }) => problem === null),
  ],
  [
    "quorate_witness_engaged",
    "1 while this member leads, and commits writes with the witness instead of a quorum of members.",
    ofWitness(({ isEngaged }) => isEngaged),
  ],
  [
    "quorate_witness_lacks_writes",
    "1 if the witness would not vote for this member, because another may have committed writes that it lacks.",
    ofWitness(({ lacksWritesOf }) => lacksWritesOf !== undefined),
  ],
];

/** Returns a reader that has no series without a witness, or on an observer, which never checks the witness. */
function ofWitness(holds: (witness: WitnessReport) => boolean): (report: SelfReport) => Series {
  return ({ witness, isObserver }) => (witness === undefined || isObserver ? [] : [[{}, Number(holds(witness))]]);
}

export function watchDiagnosis(registry: MetricsRegistry, { selfReport, findings }: DiagnosisSources): void {
  // A scrape reads all metric families synchronously, so the families can share one status report of this member.
  let report: SelfReport | null = null;
  const reportNow = (): SelfReport => {
    if (report === null) {
      report = selfReport();
      queueMicrotask(() => {
        report = null;
      });
    }
    return report;
  };
  for (const [name, help, read] of GAUGES) registry.sampledFamily("gauge", name, help, () => read(reportNow()));
  for (const severity of ["note", "degraded", "unknown", "down"] as const) {
    const count = (): number => findings().filter((each) => each.severity === severity).length;
    registry.sampled("gauge", "quorate_findings", "Findings of this member's diagnosis of the cluster.", count, {
      severity,
    });
  }
}
