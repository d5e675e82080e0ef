/**
 * Metrics about consensus: leadership, proposals, reads, applying entries, membership, alarms and the cluster version.
 */
import { AlarmType } from "@quorate/api";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { MetricsRegistry } from "./exposition.ts";

/** The parts of a member that this file uses. */
type ServedMember = Pick<MemberView, "consensus" | "counters" | "id" | "isLearner" | "proposals" | "state">;

const ALARMS_HELP =
  "Alarms for every member in cluster. 1 for 'server_id' label with current ID. " +
  "2 for 'alarm_type' label with type of this alarm";

type Row = readonly [kind: "counter" | "gauge", name: string, help: string, read: () => number];

export function watchConsensus(registry: MetricsRegistry, member: ServedMember): void {
  for (const row of [...leaderRows(member), ...proposalRows(member), ...readRows(member)]) registry.sampled(...row);
  watchApplying(registry, member);
  watchMembers(registry, member);
  watchAlarms(registry, member);
  watchClusterVersion(registry, member);
}

function leaderRows(member: ServedMember): Row[] {
  const { counters } = member;
  return [
    [
      "gauge",
      "etcd_server_has_leader",
      "Whether or not a leader exists. 1 is existence, 0 is not.",
      () => (member.consensus.leader === NO_NODE ? 0 : 1),
    ],
    [
      "gauge",
      "etcd_server_is_leader",
      "Whether or not this member is a leader. 1 if is, 0 otherwise.",
      () => (member.consensus.isLeader ? 1 : 0),
    ],
    [
      "gauge",
      "etcd_server_is_learner",
      "Whether or not this member is a learner. 1 if is, 0 otherwise.",
      () => (member.isLearner ? 1 : 0),
    ],
    [
      "counter",
      "etcd_server_leader_changes_seen_total",
      "The number of leader changes seen.",
      () => counters.leaderChanges,
    ],
    [
      "counter",
      "etcd_server_heartbeat_send_failures_total",
      "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
      () => counters.heartbeatsLate,
    ],
  ];
}

function proposalRows(member: ServedMember): Row[] {
  const { counters } = member;
  return [
    [
      "gauge",
      "etcd_server_proposals_committed_total",
      "The total number of consensus proposals committed.",
      () => member.consensus.commitIndex,
    ],
    [
      "gauge",
      "etcd_server_proposals_applied_total",
      "The total number of consensus proposals applied.",
      () => member.consensus.appliedIndex,
    ],
    [
      "gauge",
      "etcd_server_proposals_pending",
      "The current number of pending proposals to commit.",
      () => member.proposals.count,
    ],
    [
      "counter",
      "etcd_server_proposals_failed_total",
      "The total number of failed proposals seen.",
      () => counters.proposalsFailed,
    ],
  ];
}

function readRows({ counters }: ServedMember): Row[] {
  return [
    [
      "counter",
      "etcd_server_read_indexes_failed_total",
      "The total number of failed read indexes seen.",
      () => counters.readRoundsFailed,
    ],
    [
      "counter",
      "etcd_server_slow_read_indexes_total",
      "The total number of pending read indexes not in sync with leader's or timed out read index requests.",
      () => counters.readRoundsSlow,
    ],
    [
      "counter",
      "quorate_bounded_reads_waited_total",
      "Reads and watches that waited until this member met their staleness or revision bound.",
      () => counters.boundWaits,
    ],
    [
      "counter",
      "quorate_bounded_reads_refused_total",
      "Reads and watches rejected because this member lagged beyond their staleness or revision bound.",
      () => counters.boundRefusals,
    ],
    [
      "counter",
      "quorate_bounded_watches_ended_total",
      "Watch streams closed because this member exceeded their staleness bound.",
      () => counters.boundWatchesEnded,
    ],
  ];
}

function watchApplying(registry: MetricsRegistry, { counters }: ServedMember): void {
  registry.sampled(
    "counter",
    "etcd_server_slow_apply_total",
    "The total number of slow apply requests (likely overloaded from slow disk).",
    () => counters.slowApplies,
  );
  registry.sampled(
    "gauge",
    "etcd_server_snapshot_apply_in_progress_total",
    "1 if the server is applying the incoming snapshot. 0 if none.",
    () => (counters.isInstalling ? 1 : 0),
  );
  registry.sampledFamily(
    "histogram",
    "etcd_server_apply_duration_seconds",
    "The latency distributions of v2 apply called by backend.",
    () =>
      counters.applied.operations.map(({ name, isSuccess, seconds }) => [
        { version: "v3", op: name, success: String(isSuccess) },
        seconds,
      ]),
  );
}

function watchMembers(registry: MetricsRegistry, member: ServedMember): void {
  const { counters } = member;
  const local = idText(member.id);
  registry.sampledFamily("gauge", "etcd_network_known_peers", "The current number of known peers.", () => [
    ...member.state.membership.members().map(({ id }) => [{ Local: local, Remote: idText(id) }, 1] as const),
    ...member.state.membership.removedIds().map((id) => [{ Local: local, Remote: idText(id) }, 0] as const),
  ]);
  registry.sampled(
    "counter",
    "etcd_server_learner_promote_successes",
    "The total number of successful learner promotions while this member is leader.",
    () => counters.learnersPromoted,
  );
  registry.sampledFamily(
    "counter",
    "etcd_server_learner_promote_failures",
    "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
    () => [...counters.promotionsRefused].map(([Reason, count]) => [{ Reason }, count]),
  );
}

/**
 * Registers the alarm metrics. This member's alarms always have a series. Another member's alarm has a series only
 * while the alarm is active.
 */
function watchAlarms(registry: MetricsRegistry, member: ServedMember): void {
  const types = Object.entries(AlarmType).filter(([, type]) => type !== AlarmType.NONE);
  registry.sampledFamily("gauge", "etcd_debugging_server_alarms", ALARMS_HELP, () => {
    const raised = member.state.alarms.list(AlarmType.NONE);
    const ids = new Set([member.id, ...raised.map(({ memberId }) => memberId)]);
    return [...ids].flatMap((id) =>
      types.flatMap(([alarm_type, type]) => {
        const isRaised = raised.some(({ memberId, alarm }) => memberId === id && alarm === type);
        return isRaised || id === member.id ? [[{ server_id: idText(id), alarm_type }, isRaised ? 1 : 0] as const] : [];
      }),
    );
  });
}

/**
 * Registers the cluster version metric. Every cluster version seen since startup keeps its series, and the current
 * version has the value 1.
 */
function watchClusterVersion(registry: MetricsRegistry, member: ServedMember): void {
  const seen = new Set<string>();
  registry.sampledFamily(
    "gauge",
    "etcd_cluster_version",
    "Which version is running. 1 for 'cluster_version' label with current cluster version",
    () => {
      const { clusterVersion } = member.state.membership;
      if (clusterVersion !== null) seen.add(clusterVersion);
      return [...seen].map((version) => [
        { cluster_version: version.replace(/\.0$/, "") },
        version === clusterVersion ? 1 : 0,
      ]);
    },
  );
}
