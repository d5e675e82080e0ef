/**
 * Builds the parts of a health report (packages/health) that concern observers. A member reports on its observers, and
 * an observer on its connections to the members.
 */
import type { SeenObserver, SelfReport, UpstreamReport } from "@quorate/health";
import { idText } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { MemberView } from "../member-view.ts";
import type { ConnectedObserver } from "./replication-sender.ts";

/**
 * The maximum number of members that the health report lists as unreachable from one observer. The limit is needed
 * because the observer supplies that list, and the list is not validated. A real cluster has fewer members than this.
 */
const UNREACHED_MAX = 16;

export function observerReportOf(member: MemberView): Pick<SelfReport, "isObserver" | "observers" | "upstream"> {
  if (member.upstream !== null) return { isObserver: true, upstream: upstreamReportOf(member.upstream, member) };
  const { observers, disconnected } = member.replicationSender;
  const listed = [
    ...observers.map((each) => seenOf(each, "open")),
    ...disconnected.map((each) => seenOf(each, each.isLeaving ? "closed" : "broken")),
  ];
  return {
    ...(member.isObserver ? { isObserver: true } : {}),
    observers: { connectedCount: observers.length, listed },
  };
}

function seenOf(observer: ConnectedObserver, line: SeenObserver["line"]): SeenObserver {
  const { id, name, clientUrls, version, source, appliedIndex, entriesBehind, behindMs, isFetching, silentMs } =
    observer;
  return {
    id: idText(id),
    name,
    clientUrls,
    version,
    line,
    silentMs,
    source: source === NO_NODE ? null : idText(source),
    appliedIndex,
    entriesBehind,
    behindMs,
    isFetching,
    unreached: observer.unreached.slice(0, UNREACHED_MAX).map(idText),
  };
}

function upstreamReportOf(
  { sourceId, entriesBehind, behindMs, isFetching, connections }: NonNullable<MemberView["upstream"]>,
  { options, state }: MemberView,
): UpstreamReport {
  return {
    ...(options.identity?.historyId ? { historyId: idText(options.identity.historyId) } : {}),
    name: options.name,
    clientUrls: options.advertiseClientUrls,
    source: sourceId === NO_NODE ? null : idText(sourceId),
    entriesBehind,
    behindMs,
    isFetching,
    lines: connections
      .filter(({ memberId }) => memberId !== NO_NODE)
      .map(({ memberId, status, problem }) => ({
        id: idText(memberId),
        name: state.membership.member(memberId)?.name ?? "",
        problem: status === null ? problem || "no status received" : null,
      })),
  };
}
