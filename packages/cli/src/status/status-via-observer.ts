/**
 * Fetches the status of unreachable members through an observer, for status-collector.ts. An observer's clients often
 * cannot reach the members' client ports. But the observer can reach the members' peer ports, which serve the same
 * status reports. A member relays the status of an unfit peer in the same way.
 */
import {
  type ClusterReport,
  type Finding,
  finding,
  isObserverMember,
  nameOf,
  type ReportedMember,
  type SelfReport,
} from "@quorate/health";
import type { Endpoint } from "../connection/endpoint-client.ts";
import { REPORT } from "../session/own-methods.ts";
import { reportedRelease } from "./release-detection.ts";
import type { MemberStatus, StatusReport } from "./status-report.ts";

/** Calls the Report RPC, for the whole cluster or only for the server at the endpoint. Rejects if the RPC fails. */
export async function reportAt<Report>(endpoint: Endpoint, ofCluster: boolean): Promise<Report> {
  const { json, isWhole } = await endpoint.call(REPORT, { ofCluster });
  // 1.3.0 says only whether the reader is root.
  return { ...(!isWhole && { clearance: "none" }), ...JSON.parse(json) } as Report;
}

/**
 * Adds information from observers to the status report. If `relay` is given, that observer is asked for the status of
 * the members that returned no report.
 */
export async function withObservers(
  direct: StatusReport,
  askedObservers: readonly SelfReport[],
  relay: Endpoint | undefined,
): Promise<StatusReport> {
  if (askedObservers.length === 0 && relay === undefined) return direct;
  const isMissing = ({ report }: ReportedMember): boolean => report === null;
  // If the observer fails too, those members stay unreachable in the report.
  const relayed =
    relay !== undefined && direct.members.some(isMissing)
      ? await reportAt<ClusterReport>(relay, true).catch(() => null)
      : null;
  const members = direct.members.map((member) => {
    const reported = isMissing(member) ? relayed?.members.find(({ id }) => id === member.id) : undefined;
    return reported === undefined || reported.kind === "silent" ? member : withRelayed(member, reported);
  });
  const more = {
    askedObservers,
    isSeenByObserver:
      relay !== undefined && direct.members.every((member) => isMissing(member) || isObserverMember(member)),
    alarms: direct.members.every(isMissing) ? (relayed?.alarms ?? []) : direct.alarms,
    revision: Math.max(direct.revision, relayed?.revision ?? 0),
  };
  // `later` is a second status report, which confirms replication lag. If any member's status was fetched through an
  // observer, `later` reuses `members`, so lag is not confirmed.
  const isRelayed = members.some(({ relayedFor }) => relayedFor !== undefined);
  const later = { ...direct.later, ...more, members: isRelayed ? members : direct.later.members };
  return { ...direct, ...more, members, later };
}

/** Asks the member at `relay` for the reports of the unfit members, which refuse the login that their status needs. */
export async function withUnfitMembers(direct: StatusReport, relay: Endpoint): Promise<StatusReport> {
  if (!direct.members.some(({ hasRedirected }) => hasRedirected)) return direct;

  // Without its report, a member is still known to be unfit.
  const relayed = await reportAt<ClusterReport>(relay, true).catch(() => null);
  const members = direct.members.map((member) => {
    const reported = relayed?.members.find(({ id }) => id === member.id);
    return member.hasRedirected && reported?.kind === "reported" ? withRelayed(member, reported) : member;
  });
  return { ...direct, members, later: { ...direct.later, members } };
}

function withRelayed(member: MemberStatus, { kind, report, etcdVersion, readProblem }: ReportedMember): MemberStatus {
  return {
    ...member,
    kind,
    report,
    etcdVersion,
    apiVersion: etcdVersion,
    release: reportedRelease({ report, etcdVersion }),
    problem: null,
    ...(readProblem !== undefined && { readProblem }),
    relayedFor: member.problem ?? "",
  };
}

export function relayFindings({ members }: StatusReport): Finding[] {
  const relayed = members.filter(({ relayedFor, hasRedirected }) => relayedFor !== undefined && !hasRedirected);
  if (relayed.length === 0) return [];
  const locations = relayed.map((each) => `${nameOf(each)} at ${each.endpoint} (${each.relayedFor})`).join(", ");
  const title = `An observer has relayed the status of these members, which are unreachable from here: ${locations}.`;
  return [finding("relayed", title)];
}
