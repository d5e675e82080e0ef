/** Makes the report of a whole cluster at one member, which asks the others at their peer ports: for its log, and for the console. */
import { AlarmType } from "@quorate/api";
import type { ClusterReport, ReportedMember, SelfReport } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import type { Clock } from "@quorate/world";
import type { ReportOutcome } from "../peers/peer-client.ts";

export interface ClusterReportSources {
  readonly member: Pick<MemberView, "id" | "state">;
  readonly selfReport: () => SelfReport;
  /** Asks another member for its report. */
  readonly askReport: (member: Member, limitMs: number) => Promise<ReportOutcome>;
}

/** A member that takes longer than `limitMs` counts as silent. The report has all that is for root. */
export async function askCluster(sources: ClusterReportSources, limitMs: number, clock: Clock): Promise<ClusterReport> {
  const { member } = sources;
  const members = await Promise.all(
    member.state.membership.members().map((each) => ask(each, sources, limitMs, clock)),
  );
  const { alarms, store } = member.state;
  return {
    askedId: idText(member.id),
    revision: store.revision,
    members,
    alarms: alarms.list(AlarmType.NONE).map(({ memberId, alarm }) => ({
      memberId: idText(memberId),
      type: alarm === AlarmType.CORRUPT ? "CORRUPT" : "NOSPACE",
    })),
  };
}

async function ask(
  member: Member,
  sources: ClusterReportSources,
  limitMs: number,
  clock: Clock,
): Promise<ReportedMember> {
  const { id, name, isLearner, peerUrls, clientUrls } = member;
  const known = { id: idText(id), name, isLearner, peerUrls, clientUrls };
  const nothing = { report: null, etcdVersion: null, roundTripMs: null, problem: null };
  if (id === sources.member.id) return { ...known, ...nothing, kind: "reported", report: sources.selfReport() };
  const askedMs = clock.monotonicMs();
  const outcome = await sources.askReport(member, limitMs);
  const roundTripMs = clock.monotonicMs() - askedMs;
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
