/**
 * Metrics about consensus: leadership, proposals, reads, applying entries, membership, alarms and the cluster version.
 */
import { AlarmType } from "@quorate/api";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { LabeledValues, MetricTable } from "./exposition.ts";

const ALARMS_HELP =
  "Alarms for every member in cluster. 1 for 'server_id' label with current ID. " +
  "2 for 'alarm_type' label with type of this alarm";

/** `versions` holds the cluster versions that earlier scrapes have seen, which keep their series. It gains the current one. */
export function consensusMetrics(member: MemberView, versions: Set<string>): MetricTable {
  const { consensus, counters } = member;
  const { membership } = member.state;
  const { clusterVersion } = membership;
  if (clusterVersion !== null) versions.add(clusterVersion);
  const Local = idText(member.id);
  const knownPeers: LabeledValues = [
    ...membership.members().map(({ id }) => [{ Local, Remote: idText(id) }, 1] as const),
    ...membership.removedIds().map((id) => [{ Local, Remote: idText(id) }, 0] as const),
  ];
  return {
    gauge: {
      etcd_server_has_leader: [
        "Whether or not a leader exists. 1 is existence, 0 is not.",
        consensus.leader !== NO_NODE,
      ],
      etcd_server_is_leader: ["Whether or not this member is a leader. 1 if is, 0 otherwise.", consensus.isLeader],
      etcd_server_is_learner: ["Whether or not this member is a learner. 1 if is, 0 otherwise.", member.isLearner],
      quorate_is_observer: ["1 if this process is an observer.", member.isObserver],
      etcd_server_proposals_committed_total: [
        "The total number of consensus proposals committed.",
        consensus.commitIndex,
      ],
      etcd_server_proposals_applied_total: ["The total number of consensus proposals applied.", consensus.appliedIndex],
      etcd_server_proposals_pending: ["The current number of pending proposals to commit.", member.proposals.count],
      etcd_server_snapshot_apply_in_progress_total: [
        "1 if the server is applying the incoming snapshot. 0 if none.",
        counters.isInstalling,
      ],
      etcd_network_known_peers: ["The current number of known peers.", knownPeers],
      etcd_debugging_server_alarms: [ALARMS_HELP, alarmSeries(member)],
      etcd_cluster_version: [
        "Which version is running. 1 for 'cluster_version' label with current cluster version",
        [...versions].map((each) => [{ cluster_version: each.replace(/\.0$/, "") }, each === clusterVersion]),
      ],
    },
    counter: {
      etcd_server_leader_changes_seen_total: ["The number of leader changes seen.", counters.leaderChanges],
      etcd_server_heartbeat_send_failures_total: [
        "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
        counters.heartbeatsLate,
      ],
      etcd_server_proposals_failed_total: ["The total number of failed proposals seen.", counters.proposalsFailed],
      etcd_server_read_indexes_failed_total: [
        "The total number of failed read indexes seen.",
        counters.readRoundsFailed,
      ],
      etcd_server_slow_read_indexes_total: [
        "The total number of pending read indexes not in sync with leader's or timed out read index requests.",
        counters.readRoundsSlow,
      ],
      quorate_requests_redirected_total: [
        "Requests refused so that their clients use another member.",
        counters.requestsRedirected,
      ],
      quorate_requests_shed_total: ["Requests refused because the member is overloaded.", counters.requestsShed],
      quorate_leaders_deposed_total: ["Slow leaders that this member has helped to replace.", counters.leadersDeposed],
      quorate_bounded_reads_waited_total: [
        "Reads and watches that waited until this member met their staleness or revision bound.",
        counters.boundWaits,
      ],
      quorate_bounded_reads_refused_total: [
        "Reads and watches rejected because this member lagged beyond their staleness or revision bound.",
        counters.boundRefusals,
      ],
      quorate_bounded_watches_ended_total: [
        "Watch streams closed because this member exceeded their staleness bound.",
        counters.boundWatchesEnded,
      ],
      etcd_server_slow_apply_total: [
        "The total number of slow apply requests (likely overloaded from slow disk).",
        counters.slowApplies,
      ],
      etcd_server_learner_promote_successes: [
        "The total number of successful learner promotions while this member is leader.",
        counters.learnersPromoted,
      ],
      etcd_server_learner_promote_failures: [
        "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
        [...counters.promotionsRefused].map(([Reason, count]) => [{ Reason }, count]),
      ],
    },
    histogram: {
      etcd_server_apply_duration_seconds: [
        "The latency distributions of v2 apply called by backend.",
        counters.applied.operations.map(({ name, isSuccess, seconds }) => [
          { version: "v3", op: name, success: String(isSuccess) },
          seconds,
        ]),
      ],
    },
  };
}

/** This member's alarms always have a series. Another member's alarm has a series only while the alarm is active. */
function alarmSeries(member: MemberView): LabeledValues {
  const types = Object.entries(AlarmType).filter(([, type]) => type !== AlarmType.NONE);
  const raised = member.state.alarms.list(AlarmType.NONE);
  const ids = new Set([member.id, ...raised.map(({ memberId }) => memberId)]);
  return [...ids].flatMap((id) =>
    types.flatMap(([alarm_type, type]) => {
      const isRaised = raised.some(({ memberId, alarm }) => memberId === id && alarm === type);
      return isRaised || id === member.id ? [[{ server_id: idText(id), alarm_type }, isRaised] as const] : [];
    }),
  );
}
