/**
 * Builds a member's health report for the diagnosis (packages/health). `quorate cluster status` gets it from
 * quorate.Diagnosis/Report, and other members from the peer port. The report is rebuilt for every request, so every
 * field must be cheap to compute.
 */

import { ReportRequest, ReportResponse } from "@quorate/api/messages";
import {
  type Clearance,
  type ClusterReport,
  type ConfigurationReport,
  corruptionIn,
  reportText,
  type SelfReport,
  type WitnessReport,
} from "@quorate/health";
import { idText, VERSIONS } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { Method, ServerCall } from "@quorate/rpc";
import { nameHistory } from "../../history-ids.ts";
import { callerOf, userOf } from "../../interceptors/caller-identity.ts";
import { headerOf, respond, scheduled, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { observerReportOf } from "../../observer/health-reports.ts";
import { limitsReportOf, ownLimitsOf } from "./limits-report.ts";

/** The report fields that only the server process knows, such as its certificates and memory use. */
export type ProcessReport = Partial<SelfReport>;

/** Collects the health reports of all members. Calls `done` once, asynchronously. */
export type CollectClusterReport = (done: (report: ClusterReport) => void) => void;

export function selfReportOf(member: MemberView, ofProcess: ProcessReport = {}): SelfReport {
  const { id, consensus, counters, options, state } = member;
  const { leader, term, commitIndex, appliedIndex } = consensus;
  const followers = consensus.isLeader ? consensus.progress.filter((each) => each.id !== id) : [];
  const witness = witnessReportOf(member);
  const damage = corruptionIn(state.corruption.text ?? "");
  return {
    id: idText(id),
    version: VERSIONS.own,
    history: nameHistory(options.identity),
    leader: leader === NO_NODE ? null : idText(leader),
    term,
    committedIndex: commitIndex,
    appliedIndex,
    revision: state.store.revision,
    lastEntry: consensus.lastEntry,
    configuration: configurationOf(state),
    databaseBytes: state.backend.sizeBytes(),
    databaseBytesInUse: state.backend.sizeInUseBytes(),
    quotaBytes: member.upstream === null ? options.quotaBytes : 0,
    space: { ...member.spaceQuota.usage, leases: leaseUsageOf(state), forRoot: member.largestPrefixes.found },
    volumes: member.volumes.reports,
    isDefragmenting: counters.defragmentationCount > 0,
    ...(damage === undefined ? {} : { damage }),
    certificates: [],
    followers: followers.map((each) => ({
      id: idText(each.id),
      matchedIndex: each.match,
      isActive: each.recentActive,
    })),
    writes: {
      log: counters.logWrites.times(consensus.savingSinceMs),
      database: counters.flushes.times(state.flushingSinceMs),
    },
    electionTimeoutMs: options.electionTicks * options.heartbeatMs,
    ...(options.zone === undefined ? {} : { zone: options.zone }),
    ...(options.leaderPriority === undefined ? {} : { leaderPriority: options.leaderPriority }),
    ...(witness === null ? {} : { witness }),
    ...(member.isObserver ? {} : { fitness: member.fitness.report }),
    greedyClients: options.traffic?.heavyHitters ?? [],
    limits: limitsReportOf(member),
    ...observerReportOf(member),
    ...ofProcess,
  };
}

/** A lease's row takes at most this much, besides the name of its user. */
const LEASE_ROW_BYTES_MAX = 128;

/** The database counts its tables together: those of leases, users and members. */
function leaseUsageOf({ lessor, backend }: MemberView["state"]): { count: number; bytes: number } {
  return { count: lessor.count, bytes: Math.min(backend.storage.tableBytes(), lessor.count * LEASE_ROW_BYTES_MAX) };
}

function configurationOf({ backend, confIndex, confState, membership }: MemberView["state"]): ConfigurationReport {
  const voters = confState.voters.map(idText).sort();
  const { witness } = membership;
  const listed = [...membership.voters(), ...(witness === null ? [] : [witness])].map(({ id }) => idText(id)).sort();
  return {
    voters,
    learners: confState.learners.map(idText).sort(),
    fromIndex: confIndex,
    toIndex: backend.appliedIndex,
    ...(listed.join() === voters.join() ? {} : { isListedOtherwise: true }),
  };
}

/** Returns null if the cluster has no witness. */
export function witnessReportOf({ consensus, state }: MemberView): WitnessReport | null {
  const { witness } = state.membership;
  if (witness === null) return null;
  const named = { id: idText(witness.id), location: witness.location };
  const status = consensus.witnessStatus;
  if (status === null) return { ...named, problem: "unchecked", isEngaged: false };
  const { problem, error, isSlow, isEngaged, lacksEntriesOf } = status;
  return {
    ...named,
    problem,
    ...(error === null ? {} : { error: error.message }),
    ...(isSlow && { isSlow }),
    isEngaged,
    ...(lacksEntriesOf === null ? {} : { lacksWritesOf: idText(lacksEntriesOf) }),
  };
}

/**
 * Implements Diagnosis/Report. It needs the same permission as Status, and works without a leader. Without
 * `collectClusterReport` it always returns this member's own report.
 */
export function reportMethod(
  member: MemberView,
  ofProcess: () => ProcessReport = () => ({}),
  collectClusterReport?: CollectClusterReport,
): [string, Method] {
  const [path, method] = unary("/quorate.Diagnosis/Report", ReportRequest, (call, { ofCluster }) => {
    const clearance = clearanceOf(member, call);
    const respondWithReport = (report: SelfReport | ClusterReport): void =>
      respond(call, ReportResponse, {
        header: headerOf(member),
        json: reportText(report, clearance),
        isWhole: clearance === "root",
      });
    if (!ofCluster || collectClusterReport === undefined) {
      const report = selfReportOf(member, ofProcess());
      if (clearance !== "none") return respondWithReport(report);

      return respondWithReport({
        ...report,
        limits: { ...report.limits!, ...ownLimitsOf(member, userOf(call) ?? "") },
      });
    }
    collectClusterReport((report) => {
      respondWithReport(report);
      member.flush();
    });
  });
  return [path, scheduled(member, method)];
}

function clearanceOf({ state: { auth } }: MemberView, call: ServerCall): Clearance {
  if (auth.authorizeAdmin(callerOf(call)) === null) return "root";
  return auth.authorizeObserving(callerOf(call)) === null ? "observe" : "none";
}
