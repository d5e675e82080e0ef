/** Gives the members' own reports to the diagnosis of `quorate cluster status`. The faults stand in for its probes. */
import { type Diagnosis, diagnose, type Link, type ReportedMember } from "@quorate/health";
import { peerRequestsOf } from "@quorate/member/testing";
import { idText, type Member, VERSIONS } from "@quorate/membership";
import { lineWidth } from "@quorate/platform/terminal-text";
import { withRestarts } from "../../../packages/cli/src/status/restart-advice.ts";
import { diagnoseStatus } from "../../../packages/cli/src/status/status-collector.ts";
import type { StatusReport } from "../../../packages/cli/src/status/status-report.ts";
import { statusScreen } from "../../../packages/cli/src/status/status-text.ts";
import { reportedMemberOf } from "../../../packages/host/src/peers/cluster-report.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import type { MachineView, StatusView } from "../protocol.ts";
import { endpointOf } from "./cluster-setup.ts";
import type { Faults } from "./faults.ts";

const PROBLEMS: Readonly<Record<MachineView["state"], string>> = {
  running: "",
  starting: "connection refused",
  killed: "connection refused",
  "no power": "EHOSTUNREACH",
  paused: "no answer within the timeout",
};

/** What the command would learn from each member's Status call. */
const NO_STATUS_CALL = { errors: [], apiVersion: null, release: `Quorate ${VERSIONS.own}`, isStatusOnly: false };

export function statusOf(cluster: Cluster, faults: Faults): StatusView {
  const { health, leadership, findings } = diagnosisOf(cluster, faults).diagnosis;
  return {
    health,
    leadership,
    findings: findings.map(({ severity, title, advice = "", clusterCommand }) => ({
      severity,
      title,
      advice,
      command: clusterCommand === undefined ? "" : `quorate cluster ${clusterCommand}`,
    })),
  };
}

export function exitedNodes({ nodes }: Cluster, faults: Faults): SimNode[] {
  return nodes.filter(({ name }) => ["killed", "no power"].includes(faults.stateOf(name)));
}

/** Returns what the command prints on a terminal with this many columns. */
export function statusTextOf(cluster: Cluster, faults: Faults, columns: number | undefined): string {
  const { report, diagnosis } = diagnosisOf(cluster, faults);
  const commandOf = (words: string): string => `quorate ${words}`;
  const formatter = { own: commandOf, ctl: commandOf, cluster: (words: string) => commandOf(`cluster ${words}`) };
  return statusScreen(report, diagnosis, formatter, { width: lineWidth(columns), hasColor: false, hasShell: false });
}

function diagnosisOf(cluster: Cluster, faults: Faults): { report: StatusReport | null; diagnosis: Diagnosis } {
  const { nodes } = cluster;
  const nowMs = nodes[0]!.process.wallMs();
  const problemOf = ({ name }: SimNode): string => PROBLEMS[faults.stateOf(name)];
  const asked = nodes.find((node) => problemOf(node) === "");
  if (asked === undefined) {
    const unreachable = nodes.map((node) => ({ endpoint: endpointOf(node.name), problem: problemOf(node) }));
    return {
      report: null,
      diagnosis: diagnoseStatus({ report: null, unreachable, foreign: [], differing: [] }, nowMs),
    };
  }
  const ask = (member: Member): ReportedMember => {
    const node = nodes.find(({ id }) => id === member.id)!;
    const message = problemOf(node);
    if (message !== "") return reportedMemberOf(member, { kind: "unreachable", message }, null);
    const report = peerRequestsOf(node.member, () => ({ links: linksOf(cluster, node) })).selfReport();
    return reportedMemberOf(member, { kind: "reported", report }, null);
  };
  const { membership, store } = asked.member.state;
  const members = membership
    .members()
    .map(ask)
    .map((member) => ({ ...member, ...NO_STATUS_CALL, endpoint: endpointOf(member.name) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const exited = exitedNodes(cluster, faults).map(({ id }) => idText(id));
  const seen = { askedId: idText(asked.id), revision: store.revision, members, alarms: [] };
  return { report: { ...seen, clusterId: "", later: seen }, diagnosis: withRestarts(diagnose(seen, nowMs), exited) };
}

function linksOf({ nodes, network }: Cluster, node: SimNode): Link[] {
  const peers = nodes.filter((peer) => peer !== node);
  return peers.map(({ id }) => ({ id: idText(id), isCut: !network.isConnected(node.id, id) }));
}
