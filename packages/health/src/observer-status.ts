/**
 * Determines the status of a cluster's observers. Observers are in no member list, and members never dial them. So each
 * member reports the observers that are connected to it or recently were. {@link observersOf} combines those reports
 * with the reports of observers that were queried directly.
 */
import type { ObserversReport, SeenObserver } from "./observer-reports.ts";
import { type ClusterReport, leaderOf, type SelfReport } from "./report.ts";

export type ObserverCondition = "gone" | "silent" | "sourceless" | "behind" | "fetching" | "well";

export interface Observer extends Omit<SeenObserver, "line"> {
  readonly condition: ObserverCondition;
}

/** The states that an observer can be in, the most severe first. Observers are sorted in this order. */
const CONDITIONS: readonly ObserverCondition[] = ["gone", "silent", "sourceless", "behind", "fetching", "well"];
/**
 * An observer is reported as silent after it has sent no message for this long, or for three election timeouts if that
 * is longer. An observer sends four keepalives per election timeout.
 */
const SILENT_LEAST_MS = 3000;
const SILENT_ELECTIONS = 3;
/**
 * Replication lag that lasts less than this is ignored, because a restart, a switch to another source member or a burst
 * of writes can cause such lag.
 */
const LAGGING_MS = 3000;
/**
 * If two members report times for the same event that differ by at most this much, the times count as equal. Such times
 * differ because members measure time in heartbeats, and are queried at different moments.
 */
const SAME_MOMENT_MS = 1000;
/**
 * The size limit, in bytes, for the list of observers in a health report that is sent to another member. Members of
 * every release reject a report over 64 KiB, and the report's other fields take a few KiB.
 */
const PEER_LIST_BYTES = 40 * 1024;

/** Returns all observers except those that shut down cleanly: unhealthy observers first, then by name. */
export function observersOf(report: ClusterReport): Observer[] {
  const reports = report.members.flatMap((member) => member.report ?? []);
  const views = [
    ...(report.askedObservers ?? []).flatMap(selfViewOf),
    ...reports.flatMap(({ observers }) => observers?.listed ?? []),
  ];
  const limitMs = Math.max(SILENT_LEAST_MS, ...reports.map(silenceLimitOf));
  const committedIndex = leaderOf(report)?.report?.committedIndex ?? 0;
  // Collect the members that can serve observers: those whose health report has an `observers` section. An observer is
  // reported as unable to reach a member only for these. The remaining members are down, or run etcd or an older
  // Quorate release, which is not the observer's fault.
  const feeding = new Set(reports.flatMap(({ id, observers }) => (observers === undefined ? [] : id)));
  const byId = new Map<string, SeenObserver[]>();
  for (const view of views) byId.set(view.id, [...(byId.get(view.id) ?? []), view]);
  return [...byId.values()]
    .flatMap((those): Observer | [] => {
      const latest = latestOf(those, limitMs);
      if (latest === null) return [];
      const { line: _line, ...reported } = latest;
      const condition = conditionOf(latest, limitMs);
      if (condition !== "gone" && condition !== "silent") {
        return { ...reported, condition, unreached: reported.unreached.filter((id) => feeding.has(id)) };
      }
      const entriesBehind = Math.max(0, committedIndex - reported.appliedIndex);
      return { ...reported, condition, source: null, entriesBehind, unreached: [] };
    })
    .filter((each, _at, all) => each.condition !== "gone" || !all.some((other) => isSuccessor(other, each)))
    .sort(
      (a, b) =>
        rankOf(a) - rankOf(b) || a.name.localeCompare(b.name, "en", { numeric: true }) || (a.id < b.id ? -1 : 1),
    );
}

/** Returns the number of connected observers that were omitted from the members' truncated lists. */
export function unlistedCount({ members }: ClusterReport, observers: readonly Observer[]): number {
  const connected = Math.max(0, ...members.map(({ report }) => report?.observers?.connectedCount ?? 0));
  const isCut = ({ connectedCount, listed }: ObserversReport): boolean =>
    listed.filter(({ line }) => line === "open").length < connectedCount;
  if (!members.some(({ report }) => report?.observers !== undefined && isCut(report.observers))) return 0;
  return Math.max(0, connected - observers.filter(({ condition }) => condition !== "gone").length);
}

/**
 * Converts the health report of an observer outside the member list to a `SeenObserver`, the form in
 * which members report on observers. Returns a list with that one element, or an empty list if the report is a
 * member's.
 */
export function selfViewOf({ id, version, appliedIndex, upstream }: SelfReport): SeenObserver[] {
  if (upstream === undefined) return [];
  const { lines, ...state } = upstream;
  const unreached = lines.flatMap((line) => (line.problem === null ? [] : line.id));
  return [{ id, ...state, version, line: "open", silentMs: 0, appliedIndex, unreached }];
}

export function conditionOf(seen: SeenObserver, silenceLimitMs: number = SILENT_LEAST_MS): ObserverCondition {
  if (seen.line !== "open") return "gone";
  if (seen.silentMs >= silenceLimitMs) return "silent";
  if (seen.isFetching) return "fetching";
  if (seen.behindMs < LAGGING_MS) return "well";
  return seen.source === null ? "sourceless" : "behind";
}

/**
 * Truncates the list of observers in a health report to the size that peers accept. Unhealthy observers have the
 * highest priority to stay in the list, and observers that shut down cleanly have the lowest.
 */
export function forPeerPort(report: SelfReport): SelfReport {
  const { observers } = report;
  if (observers === undefined || observers.listed.length === 0) return report;
  // When truncating the list, drop disconnected observers before connected ones. Suppose that an observer lost its
  // connection to this member and is connected to member B, but B's truncated list omits it. If this member still
  // listed the lost connection, the observer would wrongly be reported as gone.
  const rank = (seen: SeenObserver): number =>
    seen.line === "open"
      ? rankOf({ ...seen, condition: conditionOf(seen, silenceLimitOf(report)) })
      : 2 * CONDITIONS.length + Number(seen.line === "closed");
  const encoder = new TextEncoder();
  let leftBytes = PEER_LIST_BYTES;
  const listed = [...observers.listed]
    .sort((a, b) => rank(a) - rank(b) || (a.id < b.id ? -1 : 1))
    .filter((seen) => {
      leftBytes -= encoder.encode(JSON.stringify(seen)).length + 1;
      return leftBytes >= 0;
    });
  return { ...report, observers: { ...observers, listed } };
}

/**
 * Chooses which report to trust when several members report on the same observer. Returns null if the observer's last
 * message announced a clean shutdown.
 */
function latestOf(views: readonly SeenObserver[], limitMs: number): SeenObserver | null {
  const byAge = [...views].sort((a, b) => a.silentMs - b.silentMs);
  const open = byAge.find(({ line }) => line === "open");
  if (open !== undefined && open.silentMs < limitMs) return open;
  const latest = byAge[0]!;
  const hasLeft = views.some(({ line, silentMs }) => line === "closed" && silentMs <= latest.silentMs + SAME_MOMENT_MS);
  if (hasLeft) return null;
  return open === undefined ? latest : { ...latest, line: "open", silentMs: Math.max(limitMs, latest.silentMs) };
}

/** True if `later` is the observer `gone` after a resync, which gives it a new ID. The default name identifies nobody. */
function isSuccessor(later: Observer, gone: Observer): boolean {
  const isSame = later.name === gone.name && String(later.clientUrls) === String(gone.clientUrls);
  return isSame && later.condition !== "gone" && gone.name !== "default";
}

function silenceLimitOf({ electionTimeoutMs = 0 }: SelfReport): number {
  return Math.max(SILENT_LEAST_MS, SILENT_ELECTIONS * electionTimeoutMs);
}

function rankOf({ condition, unreached }: Pick<Observer, "condition" | "unreached">): number {
  return 2 * CONDITIONS.indexOf(condition) + Number(unreached.length === 0);
}
