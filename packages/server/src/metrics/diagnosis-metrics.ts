/**
 * Exposes metrics for the values that `quorate cluster status` uses to diagnose problems, where etcd has no such
 * metric. Alerts (packaging/monitoring) can then track the same problems.
 */
import type { Finding, FitnessVerdict, SelfReport, WitnessReport } from "@quorate/health";
import type { LabeledValues, MetricTable } from "./exposition.ts";

const SEVERITIES = ["note", "degraded", "unknown", "down"] as const;
const VERDICTS: readonly FitnessVerdict[] = ["fit", "impaired", "unfit"];

/** `findings` are the diagnosed problems that the member has logged and that are still present. */
export function diagnosisMetrics(report: SelfReport, findings: readonly Finding[]): MetricTable {
  const { certificates, fitness, links = [], writes = {} } = report;
  // An observer never checks the witness.
  const ofWitness = (holds: (witness: WitnessReport) => boolean): boolean | LabeledValues =>
    report.witness === undefined || report.isObserver ? [] : holds(report.witness);
  return {
    gauge: {
      quorate_certificate_expiry_timestamp_seconds: [
        "Expiry time of a certificate of this member, or of the first of its CA certificates to expire.",
        certificates.map(({ shownTo, renewer, untilMs }) => [
          { shown_to: shownTo, of: renewer === "authority" ? "authority" : "member" },
          untilMs / 1000,
        ]),
      ],
      quorate_peer_clock_ahead_seconds: [
        "How far another member's clock is ahead at least; negative if it is behind.",
        links.flatMap(({ id, clockAheadMs: ms }) => (ms === undefined ? [] : [[{ To: id }, ms / 1000]])),
      ],
      quorate_write_pending_seconds: [
        "How long the write in progress has waited for the disk; 0 if there is none.",
        Object.entries<{ pendingMs: number }>(writes).map(([to, { pendingMs }]) => [{ to }, pendingMs / 1000]),
      ],
      quorate_election_timeout_seconds: [
        "The election timeout.",
        report.electionTimeoutMs === undefined ? [] : report.electionTimeoutMs / 1000,
      ],
      quorate_memory_limit_bytes: ["The memory of the container, or else of the machine.", report.memory?.limit ?? []],
      quorate_witness_available: [
        "1 if this member's last operation on the witness found a usable record.",
        ofWitness(({ problem }) => problem === null),
      ],
      quorate_witness_engaged: [
        "1 while this member leads, and commits writes with the witness instead of a quorum of members.",
        ofWitness(({ isEngaged }) => isEngaged),
      ],
      quorate_witness_lacks_writes: [
        "1 if the witness would not vote for this member, because another may have committed writes that it lacks.",
        ofWitness(({ lacksWritesOf }) => lacksWritesOf !== undefined),
      ],
      quorate_fitness: [
        "1 for this member's judgment of how well it serves.",
        fitness === undefined ? [] : VERDICTS.map((verdict) => [{ verdict }, verdict === fitness.verdict]),
      ],
      quorate_delay_seconds: [
        "This member's longest wait of the last election timeout, for its disk, its CPU or the leader.",
        fitness === undefined ? [] : fitness.delayMs / 1000,
      ],
      quorate_delay_cause: [
        "1 for the chief cause of this member's recent waits, if they were long.",
        fitness?.cause === undefined ? [] : [[{ cause: fitness.cause }, 1]],
      ],
      quorate_replication_lag_seconds: [
        "For how long this member has known of an entry that it has not applied.",
        fitness === undefined ? [] : fitness.lagMs / 1000,
      ],
      quorate_peer_link_fault: [
        "1 for the fault that the probes of another member show, if any.",
        (fitness?.faultyLinks ?? []).map(({ id, fault }) => [{ To: id, fault }, 1]),
      ],
      quorate_findings: [
        "Findings of this member's diagnosis of the cluster.",
        SEVERITIES.map((severity) => [{ severity }, findings.filter((each) => each.severity === severity).length]),
      ],
    },
  };
}
