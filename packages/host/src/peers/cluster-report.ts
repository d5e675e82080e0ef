/**
 * Collects a status report on the whole cluster by querying the members at their peer ports. Members and observers use
 * the report for their periodic health diagnosis, and serve it to clients.
 */
import { AlarmType, areOtherHistories } from "@quorate/api";
import { type ClusterReport, OTHER_HISTORY_THERE, type ReportedMember, type SelfReport } from "@quorate/health";
import { fanOut, type MemberView, nameHistory } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import type { Clock } from "@quorate/platform";
import type { ReportOutcome } from "./peer-client.ts";

export interface ClusterReportSources {
  readonly member: Pick<MemberView, "id" | "isObserver" | "options" | "state" | "upstream">;
  readonly selfReport: () => SelfReport;
  /** Requests another member's report. */
  readonly askReport: (member: Member, limitMs: number) => Promise<ReportOutcome>;
  /** Makes another member serve a linearizable read. Resolves with the problem, or with null. */
  readonly testRead: (member: Member, limitMs: number) => Promise<string | null>;
}

/** A cached report is reused for this long. */
const FRESH_MS = 500;
/**
 * A member that takes longer than this to respond is reported as unreachable. The value is chosen so that a failed
 * member shows up within two seconds, including the time for which a report is cached.
 */
const RESPONSE_TIMEOUT_MS = 900;

/**
 * Returns a function that provides cluster reports for clients. Reports are collected on demand, and at most twice a
 * second.
 */
export function sharedReports(sources: ClusterReportSources, clock: Clock): () => Promise<ClusterReport> {
  let latest: { readonly askedMs: number; readonly report: Promise<ClusterReport> } | null = null;
  return () => {
    const nowMs = clock.monotonicMs();
    if (latest === null || nowMs - latest.askedMs >= FRESH_MS) {
      latest = { askedMs: nowMs, report: collectClusterReport(sources, RESPONSE_TIMEOUT_MS, clock) };
    }
    return latest.report;
  };
}

/**
 * Collects a report from every member. A member that takes longer than `limitMs` is reported as unreachable ("silent").
 * The result includes the details that not every user may see.
 */
export async function collectClusterReport(
  sources: ClusterReportSources,
  limitMs: number,
  clock: Clock,
): Promise<ClusterReport> {
  const { member } = sources;
  const { answers } = await fanOut(member.state.membership.members(), (each) => ask(each, sources, limitMs, clock));
  const { alarms, store } = member.state;
  return {
    askedId: idText(member.id),
    revision: store.revision,
    members: [...answers.values()],
    alarms: alarms.list(AlarmType.NONE).map(({ memberId, alarm }) => ({
      memberId: idText(memberId),
      type: alarm === AlarmType.CORRUPT ? "CORRUPT" : "NOSPACE",
    })),
    ...(member.upstream === null ? {} : { askedObservers: [sources.selfReport()] }),
    ...(member.isObserver ? { isSeenByObserver: true } : {}),
  };
}

async function ask(
  member: Member,
  sources: ClusterReportSources,
  limitMs: number,
  clock: Clock,
): Promise<ReportedMember> {
  if (member.id === sources.member.id)
    return reportedMemberOf(member, { kind: "reported", report: sources.selfReport() }, null);
  const askedMs = clock.monotonicMs();
  const outcome = await sources.askReport(member, limitMs);
  const roundTripMs = clock.monotonicMs() - askedMs;
  const ownHistory = nameHistory(sources.member.options.identity);
  if (outcome.kind === "reported" && areOtherHistories(outcome.report.history, ownHistory)) {
    return reportedMemberOf(member, { kind: "unreachable", message: OTHER_HISTORY_THERE }, null);
  }

  const reported = reportedMemberOf(member, outcome, roundTripMs);
  if (!needsTestRead(reported)) return reported;

  // The read takes two more round trips: to the leader, and from there to a quorum.
  const readProblem = await sources.testRead(member, limitMs + 2 * roundTripMs);
  return readProblem === null ? reported : { ...reported, readProblem };
}

/** True for a voter that seems well but does not judge its own fitness: etcd. */
function needsTestRead({ kind, isLearner, report }: ReportedMember): boolean {
  return kind !== "silent" && !isLearner && report?.fitness === undefined && report?.leader !== null;
}

export function reportedMemberOf(member: Member, outcome: ReportOutcome, roundTripMs: number | null): ReportedMember {
  const { id, name, isLearner, peerUrls, clientUrls } = member;
  const known = { id: idText(id), name, isLearner, peerUrls, clientUrls };
  const nothing = { report: null, etcdVersion: null, roundTripMs: null, problem: null };
  switch (outcome.kind) {
    case "reported":
      return { ...known, ...nothing, kind: "reported", report: outcome.report, roundTripMs };
    case "foreign":
      return { ...known, ...nothing, kind: "foreign", etcdVersion: outcome.etcdVersion, roundTripMs };
    case "unreachable":
      return { ...known, ...nothing, kind: "silent", problem: outcome.message };
    default:
      return outcome satisfies never;
  }
}
