/**
 * Determines the status of a cluster's observers. They are in no member list and are never dialed, so each member
 * reports the observers that are or recently were connected to it. {@link observersOf} merges these views with the
 * reports of observers that were queried directly.
 */
import type { ObserversReport, SeenObserver } from "./observer-reports.ts";
import { type ClusterReport, leaderOf, type SelfReport } from "./report.ts";

export type ObserverCondition = "gone" | "silent" | "sourceless" | "behind" | "fetching" | "well";

export interface Observer extends Omit<SeenObserver, "line"> {
  readonly condition: ObserverCondition;
}

/** The conditions in sort order, the most severe first. */
const CONDITIONS: readonly ObserverCondition[] = ["gone", "silent", "sourceless", "behind", "fetching", "well"];
/**
 * An observer sends four keepalives per election timeout. It counts as silent after three election timeouts without a
 * message, but never after less than this time.
 */
const SILENT_LEAST_MS = 3000;
const SILENT_ELECTIONS = 3;
/**
 * Replication lag that lasts less than this is ignored, because a restart, a switch to another source member or a burst
 * of writes can cause such lag.
 */
const LAGGING_MS = 3000;
/**
 * The tolerance for comparing times from different members. Members count time in heartbeats and are queried at
 * different moments, so their times for the same event differ by up to this much.
 */
const SAME_MOMENT_MS = 1000;
/**
 * The size limit for the observer list. Members of every release reject a report over 64 KiB, and the other fields take
 * a few KiB.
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
  // Count only the members that support observers and have sent a report. The observer is not at fault if it has no
  // stream to an etcd member, an earlier release or a member that is down.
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

/** Returns an observer's view of itself; empty if the report is from a member. */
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
 * Truncates the report's observer list to the size that peers accept. Unhealthy observers are kept first, and those
 * that shut down cleanly last.
 */
export function forPeerPort(report: SelfReport): SelfReport {
  const { observers } = report;
  if (observers === undefined || observers.listed.length === 0) return report;
  // Rank observers with a broken replication stream after all observers with an open stream. A broken stream does not
  // prove that the observer is gone, because another member may have omitted the observer's open stream from its own
  // truncated list.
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
 * Picks the authoritative view of one observer from the members' reports; null if the observer's last message announced
 * a clean shutdown.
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

function silenceLimitOf({ electionTimeoutMs = 0 }: SelfReport): number {
  return Math.max(SILENT_LEAST_MS, SILENT_ELECTIONS * electionTimeoutMs);
}

function rankOf({ condition, unreached }: Pick<Observer, "condition" | "unreached">): number {
  return 2 * CONDITIONS.indexOf(condition) + Number(unreached.length === 0);
}
