/**
 * Detects slow disks from the latencies of each member's recent WAL and database writes.
 *
 * `LIMITS` defines three latency thresholds, in ascending order: "noticeable", "slow" and "hangs". The first rule that
 * matches applies:
 *
 * 1. A pending write has reached "hangs": warn that the member is waiting for its disk.
 * 2. The last three writes, or four of the last five, were "slow": warn of a slow disk.
 * 3. The last five writes were all "noticeable": warn of a slow disk. Unless the other members are ten times as fast,
 *    the severity is lowered to "note". If they are slower, this member is not the one to look at, and gets no note.
 * 4. Several recent WAL writes stalled, but the last writes were faster: report that with the severity "note".
 *
 * One slow write that has completed is never reported. A latency is measured until the member's event loop sees the
 * completion, so CPU starvation also looks like a slow write. The member's fitness report tells the two apart.
 */
import { durationText } from "@quorate/platform/formats";
import { successorAmong } from "../fault-location.ts";
import { type ClusterReport, leaderOf, nameOf, type WriteTimes } from "../report.ts";
import {
  type Finding,
  finding,
  medianOf,
  moveLeaderCommand,
  type NamedReport,
  namedReportsOf,
  RECENT_LOAD,
  replaceCommand,
} from "./finding.ts";

type Part = "log" | "database";

/**
 * The latency thresholds for the WAL (`log`) and for the database. The WAL's thresholds are low, because every client
 * write waits for the WAL and times out after about five seconds. etcd's own alert fires from 500 ms on. The database's
 * thresholds are higher, because the database is written in the background, many megabytes at a time, by a thread that
 * might have to start first.
 */
const LIMITS: Readonly<Record<Part, Readonly<Record<"noticeableMs" | "slowMs" | "hangsMs", number>>>> = {
  log: { noticeableMs: 100, slowMs: 500, hangsMs: 5000 },
  database: { noticeableMs: 2000, slowMs: 10_000, hangsMs: 30_000 },
};
const WRITES_LEAST = 3;
const WRITES_OF_A_ROW = 5;
const STALLS_LEAST = 3;
const SLOWER_FACTOR = 10;
/**
 * Two thresholds for the time since a member's last disk write. After `IDLE_MS`, a slow-disk warning says how old its
 * measurements are. After `STALE_MS`, the warning's severity is lowered to "note", because the disk may have recovered.
 */
const IDLE_MS = 60_000;
const STALE_MS = 3_600_000;
export const SHORT_OF_CPU = "its process is short of CPU time";
export const CHECK_CPU = "Check its CPU limit, what else runs on its machine, and its load.";
const FASTER_DISK = " A faster disk helps, or a dedicated disk for the WAL (--wal-dir).";

/**
 * Returns at most one slow-disk warning per member, because the WAL and the database usually share a disk. If both are
 * slow, the more severe warning is returned, or the WAL's in a tie.
 */
export function slowDiskFindings(report: ClusterReport): Finding[] {
  const reported = namedReportsOf(report.members);
  return reported.flatMap((member) => {
    const found = (["log", "database"] as const).flatMap(
      (part) => slowDiskFinding(member, part, reported, report) ?? [],
    );
    return found.find(({ severity }) => severity !== "note") ?? found[0] ?? [];
  });
}

function slowDiskFinding(
  member: NamedReport,
  part: Part,
  all: readonly NamedReport[],
  report: ClusterReport,
): Finding | undefined {
  const times = member.writes?.[part];
  if (times === undefined) return undefined;
  const { lastMs, idleMs, pendingMs, stallsMs } = times;
  const { noticeableMs, slowMs, hangsMs } = LIMITS[part];
  const subject = `The ${part === "log" ? "WAL" : part} of ${member.name}${leaderOf(report)?.id === member.id && all.length > 1 ? ", the leader," : ""}`;
  const others = all.filter((each) => each !== member);
  const remedy = remedyFor(member, others, part, report);
  if (pendingMs >= hangsMs) {
    const title = `${subject} has been waiting for its disk for ${durationText(pendingMs)}.`;
    // Only a hanging WAL write is reported as a hanging disk. A hanging database write blocks clients only after much
    // unflushed data has accumulated, so it is reported as a slow disk.
    return finding(part === "log" ? "disk-hangs" : "slow-disk", title, remedy);
  }
  const ownMs = usualMs(times) ?? 0;
  const countSlow = (those: readonly number[]): number => those.filter((ms) => ms >= slowMs).length;
  const isSlow = countSlow(lastMs.slice(-WRITES_LEAST)) === WRITES_LEAST || countSlow(lastMs) > WRITES_LEAST;
  if (isSlow || (lastMs.length >= WRITES_OF_A_ROW && Math.min(...lastMs) >= noticeableMs)) {
    const othersMs = medianOf(others.flatMap(({ writes }) => usualMs(writes?.[part]) ?? []));
    const isSevere = isSlow || (othersMs !== undefined && ownMs >= SLOWER_FACTOR * othersMs);
    const takes =
      idleMs < IDLE_MS
        ? `takes ${durationText(ownMs)} for each write`
        : `took ${durationText(ownMs)} for each of its last writes, ${durationText(idleMs)} ago`;
    if (!isSlow && othersMs !== undefined && othersMs > ownMs) return undefined;
    const compared = othersMs === undefined ? "" : `; the other members take ${durationText(othersMs)}`;
    const isDegraded = isSevere && idleMs < STALE_MS;
    if (isDegraded && member.fitness?.cause === "cpu") {
      const { commands = [] } = remedy;
      const advice = commands.length === 0 ? CHECK_CPU : `${CHECK_CPU} Let another member lead meanwhile.`;
      const details = { advice, commands, memberId: member.id, ownCommands: [RECENT_LOAD] };
      return finding("slow", `${subject} ${takes}${compared}: ${SHORT_OF_CPU}.`, details);
    }

    const verdict = othersMs !== undefined && othersMs >= slowMs ? "their disks are slow too" : "its disk is slow";
    const title = `${subject} ${takes}${compared}${isDegraded ? `: ${verdict}` : ""}.`;
    if (isDegraded || idleMs >= STALE_MS)
      return finding("slow-disk", title, { ...remedy, severity: isDegraded ? "degraded" : "note" });
    const advice = `That is slow, but no danger yet. ${remedy.advice}`;
    return finding("slow-disk", title, {
      ...remedy,
      advice,
      brief: { advice: advice.replace(FASTER_DISK, "") },
      severity: "note",
    });
  }
  if (part === "database" || stallsMs.length < STALLS_LEAST) return undefined;
  const longest = durationText(Math.max(...stallsMs));
  const title = `${subject} has stalled in the last five minutes, for up to ${longest}; its last writes were faster.`;
  const advice = "If that recurs, check what else uses its disk at those times, and which clients write.";
  return finding("slow-disk", title, { severity: "note", advice, memberId: member.id, ownCommands: [RECENT_LOAD] });
}

/** Returns the median write latency; undefined if there are too few writes. */
function usualMs(times: WriteTimes | undefined): number | undefined {
  return times === undefined || times.lastMs.length < WRITES_LEAST ? undefined : medianOf(times.lastMs);
}

function remedyFor(
  { id: memberId }: NamedReport,
  others: readonly NamedReport[],
  part: Part,
  report: ClusterReport,
): Omit<Finding, "severity" | "kind" | "title"> {
  const member = report.members.find(({ id }) => id === memberId)!;
  const timeOf = ({ writes }: NamedReport): number =>
    Math.max(usualMs(writes?.[part]) ?? 0, writes?.[part].pendingMs ?? 0);
  const fastVoters = others
    .filter((each) => timeOf(each) < LIMITS[part].noticeableMs)
    .sort((a, b) => timeOf(a) - timeOf(b))
    .flatMap((each) => report.members.filter(({ id, isLearner }) => id === each.id && !isLearner));

  const look = "Check what else uses that disk";
  if (member !== leaderOf(report) && fastVoters.length > 0) {
    const advice = `${look}, or replace the member by one with a faster disk.`;
    return { memberId, advice, clusterCommand: replaceCommand(member, report) };
  }

  const successor = successorAmong(fastVoters, report);
  if (successor === undefined) {
    const advice = `${look}, and which clients write.${FASTER_DISK}`;
    return { memberId, advice, ownCommands: [RECENT_LOAD] };
  }

  const handOver = moveLeaderCommand(member, successor.id);
  return { memberId, advice: `${look}, and let ${nameOf(successor)} lead meanwhile.`, commands: [handOver] };
}
