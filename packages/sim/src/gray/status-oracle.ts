/**
 * Runs the real diagnosis of `cluster status` every second, and compares it with what the client has seen. Status must not
 * call a cluster healthy in which a member has long been failing its calls, and goes on doing so.
 *
 * The command's test reads and the server's link states are left out, so the members' own judgment has to suffice.
 */
import { type ClusterReport, type Diagnosis, diagnose, type ReportedMember, type SelfReport } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { NodeId } from "@quorate/raft";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { badShareOf, type Sample, samplesBetween } from "./round-robin-client.ts";

/** A member that does not report within this time counts as silent. */
const POLL_EVERY_MS = 1000;
/** The time that status has to notice a member's failures. */
const NOTICE_MS = 5000;
/** A member is failing if more than this share of its calls are bad. */
const FAILING_SHARE = 0.5;

export class StatusOracle extends Checker<Cluster> implements Actor {
  protected readonly oracle = "honest-status";
  readonly #attempts: readonly Sample[];
  /** The simulated times at which the cluster was called healthy. */
  readonly #healthyMs: number[] = [];
  #diagnosis: Diagnosis | null = null;

  constructor(cluster: Cluster, attempts: readonly Sample[]) {
    super(cluster);
    this.#attempts = attempts;
  }

  /** Polls until the run ends. */
  poll(earlier?: ClusterReport): void {
    const { time, trace } = this.sim;
    const askedMs = time.nowMs;
    const reports = new Map<NodeId, SelfReport>();
    for (const { id, process, requests } of this.cluster.nodes)
      process.deliver(() => reports.set(id, requests!.selfReport()));

    time.after(POLL_EVERY_MS, () => {
      const report = this.#clusterReportOf(reports);
      const diagnosis = diagnose(report, this.cluster.nodes[0]!.process.wallMs(), { earlier: earlier ?? report });
      trace.line("status", () => describe(diagnosis));
      for (const [id, { fitness }] of reports)
        trace.line(this.cluster.nameOf(id), () => `has reported ${JSON.stringify(fitness)}`);

      this.#diagnosis = diagnosis;
      if (diagnosis.health === "healthy") this.#healthyMs.push(askedMs);
      this.poll(report);
    });
  }

  /** Without this, a status that never says "healthy" would pass. */
  pendingForQuiescence(): PendingCondition | null {
    if (this.#diagnosis === null || this.#diagnosis.health === "healthy") return null;
    return this.pending("status calls the cluster healthy after the fault heals", describe(this.#diagnosis));
  }

  verify(): void {
    for (const node of this.cluster.nodes) {
      const attempts = this.#attempts.filter(({ at }) => at === node);
      const isFailing = (fromMs: number, forMs: number): boolean =>
        badShareOf(samplesBetween(attempts, fromMs, fromMs + forMs)) > FAILING_SHARE;

      for (const atMs of this.#healthyMs) {
        const fromMs = atMs - NOTICE_MS;
        const hasBeenFailing = isFailing(fromMs, POLL_EVERY_MS) && isFailing(fromMs, NOTICE_MS);
        if (!hasBeenFailing || !isFailing(atMs, POLL_EVERY_MS)) continue;

        const detail = `it does at ${atMs.toFixed(0)} ms, when most calls to ${node.name} fail or are slow`;
        this.fail("status calls a cluster healthy only if every member serves", detail);
      }
    }
  }

  #clusterReportOf(reports: ReadonlyMap<NodeId, SelfReport>): ClusterReport {
    const { id, state } = this.cluster.nodes[0]!.member;
    const members = state.membership.members().map((member): ReportedMember => {
      const report = reports.get(member.id) ?? null;
      const listed = { ...member, id: idText(member.id), report, etcdVersion: null, roundTripMs: null };
      if (report === null) return { ...listed, kind: "silent", problem: "no answer within the timeout" };
      return { ...listed, kind: "reported", problem: null };
    });
    return { askedId: idText(id), revision: state.store.revision, members, alarms: [] };
  }
}

function describe({ health, findings }: Diagnosis): string {
  return [health, ...findings.filter(({ severity }) => severity !== "note").map(({ title }) => title)].join("; ");
}
