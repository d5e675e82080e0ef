/**
 * Implements the etcdserverpb.Maintenance service: status, alarms, hashes, defragmentation, leadership transfer and
 * downgrades. Snapshot is in snapshot.ts.
 */

import { AlarmType, DowngradeAction, type ErrorKind, HISTORY, RaftOp } from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  DefragmentRequest,
  DefragmentResponse,
  DowngradeInfoSetRequest,
  DowngradeRequest,
  DowngradeResponse,
  HashKVRequest,
  HashKVResponse,
  HashRequest,
  HashResponse,
  MoveLeaderRequest,
  MoveLeaderResponse,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { FILES_GONE } from "@quorate/health";
import {
  clusterVersionText,
  idText,
  isDowngradeOf,
  parseDowngradeTarget,
  parseVersion,
  VERSIONS,
  type Version,
} from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import { type Method, type ServerCall, StatusCode } from "@quorate/rpc";
import { hashKv, hashTables } from "../../corruption/hashes.ts";
import { nameHistory } from "../../history-ids.ts";
import { afterRead, headerOf, proposeFor, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import type { HashKv } from "../../peers/peer-requests.ts";
import { whenEnded } from "../../proposals/pending-proposals.ts";
import { failWith } from "../../responses/respond.ts";
import { operatorRequest } from "../../state-machine/alarms.ts";
import type { Health } from "./grpc-health.ts";
import { snapshotMethod } from "./snapshot.ts";

const ALARM_NAMES: ReadonlyMap<number, string> = new Map(Object.entries(AlarmType).map(([name, type]) => [type, name]));

export function maintenanceMethods(member: MemberView, health: Health): [string, Method][] {
  return [
    unary("/etcdserverpb.Maintenance/Status", StatusRequest, (call) => respondStatus(member, call)),
    unary("/etcdserverpb.Maintenance/Hash", HashRequest, (call) =>
      member.state.whenFlushed(() => respondHash(member, call)),
    ),
    unary("/etcdserverpb.Maintenance/HashKV", HashKVRequest, (call, { revision }) =>
      respondHashKv(member, call, revision),
    ),
    unary("/etcdserverpb.Maintenance/Defragment", DefragmentRequest, (call) => defragment(member, call, health)),
    snapshotMethod(member),
    unary("/etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, (call, { targetID }) => {
      moveLeader(member, call, targetID);
    }),
    downgradeMethod(member),
    unary("/etcdserverpb.Maintenance/Alarm", AlarmRequest, (call, request) => {
      proposeFor<AlarmRequest>(member, call, RaftOp.Alarm, { encode: operatorRequest }, request, (outcome) => {
        respond(call, AlarmResponse, {
          header: headerOf(member),
          alarms: outcome.alarms.map((each) => ({ memberID: each.memberId, alarm: each.alarm })),
        });
      });
    }),
  ];
}

function respondStatus(member: MemberView, call: ServerCall): void {
  const { downgradeTarget } = member.state.membership;
  const errors: string[] = member.consensus.leader === NO_NODE ? ["etcdserver: no leader"] : [];
  for (const { memberId, alarm } of member.state.alarms.list(AlarmType.NONE)) {
    // Leave out a member ID of 0, to match the protobuf text format, which omits zero values.
    const whose = memberId === 0n ? "" : `memberID:${memberId} `;
    errors.push(`${whose}alarm:${ALARM_NAMES.get(alarm) ?? alarm}`);
  }
  if (member.areFilesGone) errors.push(FILES_GONE);
  call.sendHeader(HISTORY, nameHistory(member.options.identity));
  if (member.state.corruption.text !== null) errors.push(`etcdserver: ${member.state.corruption.text}`);
  respond(call, StatusResponse, {
    header: headerOf(member),
    version: VERSIONS.etcd,
    dbSize: member.state.backend.sizeBytes(),
    dbSizeInUse: member.state.backend.sizeInUseBytes(),
    leader: member.consensus.leader,
    raftIndex: member.consensus.commitIndex,
    raftAppliedIndex: member.consensus.appliedIndex,
    raftTerm: member.state.appliedTerm,
    errors,
    isLearner: member.isLearner,
    storageVersion: member.state.storageVersion ?? "",
    dbSizeQuota: member.options.quotaBytes,
    downgradeInfo: { enabled: downgradeTarget !== null, targetVersion: downgradeTarget ?? "" },
  });
}

function respondHashKv(member: MemberView, call: ServerCall, revision: number): void {
  const hashedAll = (hashed: HashKv | null): void => {
    if (hashed === null) return failWith(call, "LeaderChanged");
    const { hash, compactRevision, hashRevision } = hashed;
    respond(call, HashKVResponse, { header: headerOf(member, hashed.revision), hash, compactRevision, hashRevision });
  };
  hashKv(member, revision, () => call.isOpen, hashedAll, call);
}

function respondHash(member: MemberView, call: ServerCall): void {
  hashTables(member, call, (hash) => {
    if (hash === null) failWith(call, "LeaderChanged");
    else respond(call, HashResponse, { header: headerOf(member), hash });
  });
}

/** Transfers leadership. Only the leader accepts the call. As in etcd, the response has no header. */
function moveLeader(member: MemberView, call: ServerCall, targetId: bigint): void {
  if (!member.consensus.isLeader) return failWith(call, "NotLeader");
  const target = member.state.membership.member(targetId);
  if (target === undefined || target.isLearner) return failWith(call, "BadLeaderTransferee");
  const { log, clock } = member.options;
  const fields = {
    "local-member-id": idText(member.id),
    "current-leader-member-id": idText(member.id),
    "transferee-member-id": idText(targetId),
  };
  log.info("leadership transfer starting", fields);
  // Limit the transfer by the request timeout as well as by the call's deadline. In contrast, etcd waits forever if the
  // call has no deadline.
  const limitMs = Math.min(member.requestTimeoutMs, call.deadlineMs - clock.monotonicMs());
  member.leadership.transfer(targetId, limitMs, (error) => {
    if (error === null) {
      log.info("leadership transfer finished", fields);
      respond(call, MoveLeaderResponse, {});
    } else {
      log.warn("leadership transfer failed", { ...fields, error });
      failWith(call, "TimeoutLeaderTransfer");
    }
  });
}

/** Defragments the database while reads and writes continue. As in etcd, the response has no header. */
function defragment(member: MemberView, call: ServerCall, health: Health): void {
  const { counters, options } = member;
  const startedMs = options.clock.monotonicMs();
  counters.defragmentationCount++;
  if (options.stopsServingOnDefrag) health.pause("defrag is active");
  member.volumes.defragment((error) => {
    counters.defragmentationCount--;
    health.pause(null);
    if (error === null) counters.defragmentSeconds.observe((options.clock.monotonicMs() - startedMs) / 1000);
    if (error === null) respond(call, DefragmentResponse, {});
    else if (call.isOpen) call.fail(StatusCode.Unknown, error.message);
  });
}

/**
 * Implements Maintenance.Downgrade: validates, enables or cancels a downgrade. The call only replicates the decision
 * through the Raft log. The leader then lowers the cluster version, every member's storage version follows, and the
 * operator restarts the members with the older server.
 *
 *   VALIDATE   well-formed? ─▶ cluster version known? ─▶ ReadIndex ─▶ one minor version lower? none in progress? ─▶ respond
 *   ENABLE     the same checks ─▶ Raft log ─▶ respond
 *   CANCEL     ReadIndex ─▶ one in progress? ─▶ Raft log ─▶ respond. As in etcd, it also succeeds if there was none
 */
function downgradeMethod(member: MemberView): [string, Method] {
  return unary("/etcdserverpb.Maintenance/Downgrade", DowngradeRequest, (call, { action, version }) => {
    switch (action) {
      case DowngradeAction.VALIDATE:
        return validate(member, call, version, () => respondDowngrade(member, call));
      case DowngradeAction.ENABLE:
        return validate(member, call, version, (target) => enable(member, call, target));
      case DowngradeAction.CANCEL:
        return cancel(member, call);
      default:
        failWith(call, "UnknownMethod");
    }
  });
}

/** Calls `valid` if the cluster can be downgraded to the version in `text`. Otherwise fails the call. */
function validate(member: MemberView, call: ServerCall, text: string, valid: (target: Version) => void): void {
  const target = parseDowngradeTarget(text);
  if (target === null) return failWith(call, "WrongDowngradeVersionFormat");
  if (clusterVersionOf(member) === null) return failWith(call, "ClusterVersionUnavailable");
  afterRead(member, call, () => {
    if (!isDowngradeOf(clusterVersionOf(member)!, target)) return failWith(call, "InvalidDowngradeTargetVersion");
    if (member.state.membership.downgradeTarget !== null) return failWith(call, "DowngradeInProgress");
    if (member.state.membership.witness !== null)
      return call.fail(
        StatusCode.FailedPrecondition,
        "cannot downgrade a cluster with a witness: remove the witness first",
      );
    valid(target);
  });
}

function enable(member: MemberView, call: ServerCall, target: Version): void {
  const request = { enabled: true, ver: clusterVersionText(target) };
  proposeFor(member, call, RaftOp.DowngradeInfoSet, DowngradeInfoSetRequest, request, () =>
    respondDowngrade(member, call),
  );
}

function cancel(member: MemberView, call: ServerCall): void {
  const ended = (error: ErrorKind | null): void => {
    if (error !== null) member.options.log.warn("failed to cancel downgrade", { error });
    respondDowngrade(member, call);
  };
  member.consensus.read({
    readReady: () => {
      if (!call.isOpen) return;
      if (member.state.membership.downgradeTarget === null) return ended("NoInflightDowngrade");
      const bytes = DowngradeInfoSetRequest.encode({ enabled: false });
      member.proposals.propose(RaftOp.DowngradeInfoSet, bytes, 0, bytes.length, whenEnded(ended), call, null);
    },
    readFailed: ended,
  });
}

/** Responds with the current cluster version, as "major.minor". */
function respondDowngrade(member: MemberView, call: ServerCall): void {
  const version = clusterVersionOf(member);
  const text = version === null ? "" : `${version.major}.${version.minor}`;
  respond(call, DowngradeResponse, { header: headerOf(member), version: text });
}

function clusterVersionOf(member: MemberView): Version | null {
  const { clusterVersion } = member.state.membership;
  return clusterVersion === null ? null : parseVersion(clusterVersion);
}
